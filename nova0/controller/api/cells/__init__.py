"""Passes API requests on to cells."""
