"""Serves the requests of the parent, if this cloud is a cell."""
