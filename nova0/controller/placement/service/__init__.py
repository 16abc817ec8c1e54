"""The entry points of the placement service."""
