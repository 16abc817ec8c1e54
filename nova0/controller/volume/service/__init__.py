"""The entry points of the volume service."""
