"""Defines the user and group IDs that exist inside a container."""

IDS = 65536
MAX_ID = IDS - 1
NOBODY = 65534  # This ID replaces the larger ones of an image.
