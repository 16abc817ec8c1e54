"""The attributes that an update can change on a volume, a snapshot or a backup."""

from typing import TypedDict


class Labels(TypedDict, total=False):
    name: str | None
    description: str | None
    properties: dict[str, str]
