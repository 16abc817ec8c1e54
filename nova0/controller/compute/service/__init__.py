"""The entry points of the compute service."""
