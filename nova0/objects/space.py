"""Describes the disk space that a move takes on its destination."""

from __future__ import annotations

import msgspec

from nova0.objects.fields import Name, Size


class Transfer(msgspec.Struct, frozen=True, kw_only=True):
    """One disk, snapshot or volume. The sizes are estimates in bytes."""

    stored: Size  # These bytes remain afterwards.
    received: Size = 0  # This is a temporary copy below `state_path`, from which the stored data is made.
    scratch: Size = 0  # This is a temporary file beside the stored data.
    backend: Name = ""  # This is the destination pool of a volume.
