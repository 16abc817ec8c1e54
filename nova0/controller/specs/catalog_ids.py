"""Derives the stable IDs of the built-in catalog entries."""

import uuid
from functools import cache

_SPACE = uuid.UUID("6ff6ac4c-9b7a-4d77-9d2c-6f6a6e6f7661")


@cache
def id_of(*parts: str) -> str:
    """Return the ID of a service, given its type, or of one of its endpoints."""
    return uuid.uuid5(_SPACE, "/".join(parts)).hex
