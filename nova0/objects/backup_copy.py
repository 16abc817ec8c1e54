"""Values for restoring a copy from a backup, either to keep it or to test that it boots."""

from __future__ import annotations

from typing import Literal

import msgspec

from nova0.objects.backup import DiskFormat, SavedServer, SavedVolume
from nova0.objects.devices import FirmwareState
from nova0.objects.fields import Free, Name, Seconds, Uuid

TEST_PROJECT = "backup-test"  # This ID replaces the project and the user of the copies that boot tests create.


class CopiedServer(msgspec.Struct, frozen=True, kw_only=True):
    new_id: Uuid
    saved: SavedServer
    disk_format: DiskFormat
    firmware: FirmwareState


class CopyOrder(msgspec.Struct, frozen=True, kw_only=True):
    """Requests a server with its volumes, or a single volume. The files are staged under the new IDs."""

    name: Name
    server: CopiedServer | None = None
    volumes: dict[Uuid, SavedVolume] = {}  # The keys are the new IDs.
    test_timeout_s: Seconds | None = None  # If this is set, the server is booted in isolation and then deleted.

    def __post_init__(self) -> None:
        if self.server is None and (len(self.volumes) != 1 or self.is_test):
            raise ValueError("an order without a server must have exactly one volume, and cannot be a test")

    @property
    def is_test(self) -> bool:
        return self.test_timeout_s is not None


class Outcome(msgspec.Struct, frozen=True):
    """The result of a boot test. `detail` is a short sentence, and never contains text from the guest."""

    result: Literal["passed", "failed", "not tested"]
    detail: str


class CopyStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Reports the progress of a copy, or how it ended."""

    stage: Name
    needs_files: bool  # The controller may still read the staged files.
    finished: bool
    error: Free = ""
    outcome: Outcome | None = None
