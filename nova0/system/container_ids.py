"""Defines the user and group IDs that exist inside a container."""

IDS = 65536
MAX_ID = IDS - 1
NOBODY = 65534  # This ID replaces the larger ones of an image.
COMMON_ID = 0x7FB0_0000  # The containers that have a directory through bindfs run with the host's IDs from here.
