"""Keeps point-in-time copies of disks in scratch files while a client reads them."""

from __future__ import annotations

import logging
import shutil
import time
from collections.abc import Callable
from pathlib import Path

import gevent
from gevent.event import Event

from nova0.host.backup.extents import ExtentReader
from nova0.host.disk import ownership
from nova0.host.disk.ownership import Owner
from nova0.host.volumes import storage_daemon
from nova0.mesh.errors import BadArguments, MeshError
from nova0.objects.backup import CapturedDisk, CaptureStatus, Chunk, DiskFormat
from nova0.objects.devices import FirmwareState
from nova0.objects.errors import CaptureInterrupted, DriverError, NoSpace
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
PREFIX = "capture-"
IDLE_TIMEOUT_S = 300.0
STATUS_WAIT_S = 1.0
MAX_CAPTURES = 64
MIN_FREE_BYTES = 512 << 20  # Guests write to the same file system.


class Capture:
    """The state that a copying greenlet shares with the client's calls."""

    def __init__(self, path: Path, owner: Owner) -> None:
        self._path, self._owner = path, owner
        self.files: dict[str, Path] = {}
        self.readers: dict[str, ExtentReader] = {}
        self.firmware = FirmwareState()
        self.started, self.resumed, self.finished = Event(), Event(), Event()
        self.error: MeshError | None = None
        self.used_at = time.monotonic()
        self.closed = Event()

    def new_file(self, device: str) -> Path:
        """Create the empty scratch file of a device."""
        path = self.files[device] = self._path.with_name(f"{self._path.name}-{device}")
        self._owner.file(path)
        return path

    def complete(self, disk_format: DiskFormat, incremental: bool) -> None:
        """Open the finished files for reading."""
        for device, path in self.files.items():
            self.readers[device] = ExtentReader(path, disk_format, incremental, self._owner)

    def is_abandoned(self) -> bool:
        """Return whether the client has ended the capture or stopped calling."""
        return self.closed.is_set() or time.monotonic() - self.used_at > IDLE_TIMEOUT_S

    def check(self) -> None:
        """Raise an error if the copy must stop."""
        if self.is_abandoned():
            raise CaptureInterrupted("the copy was cancelled")
        if shutil.disk_usage(self._path.parent).free < MIN_FREE_BYTES:
            raise NoSpace(
                f"{self._path.parent} has too little space for a temporary copy of the disk: free space there"
            )


class Captures:
    """Runs each capture in a greenlet, which deletes the files when the client has finished or disappeared."""

    def __init__(self, host: str, directory: Path, owner: Owner) -> None:
        self._host, self._directory, self._owner = host, directory, owner
        self._running: dict[str, tuple[Capture, gevent.Greenlet]] = {}

    def open(self) -> None:
        """Remove the storage daemons and files that a killed agent left behind."""
        try:
            for monitor in self._directory.glob(f"{PREFIX}*.qmp"):
                storage_daemon.StorageDaemon(monitor, storage_daemon.running()).stop(graceful_s=1)
            for path in self._directory.glob(f"{PREFIX}*"):
                offload(path.unlink)
        except (OSError, MeshError) as error:
            LOG.warning("%s: the scratch files of an interrupted backup cannot be removed: %s", self._host, error)

    def close(self) -> None:
        """Cancel all captures."""
        gevent.killall([greenlet for _, greenlet in self._running.values()])

    def begin(self, capture_id: str, copy: Callable[[Capture], None]) -> Capture:
        """Start `copy` unless it already runs, and return when it has fixed the point in time."""
        if capture_id not in self._running:
            if len(self._running) >= MAX_CAPTURES:
                raise CaptureInterrupted(f"{self._host} is already copying {MAX_CAPTURES} servers and volumes")
            capture = Capture(self._directory / f"{PREFIX}{capture_id}", self._owner)
            self._running[capture_id] = capture, gevent.spawn(self._run, capture_id, capture, copy)
        capture = self._get(capture_id)
        gevent.wait([capture.started, capture.finished], count=1)
        return self._get(capture_id)

    def resume(self, capture_id: str) -> None:
        """Let the guest of a capture continue."""
        self._get(capture_id).resumed.set()

    def status(self, capture_id: str) -> CaptureStatus:
        """Wait briefly for the end of the copy, and return its status."""
        self._get(capture_id).finished.wait(STATUS_WAIT_S)
        capture = self._get(capture_id)
        disks: dict[str, CapturedDisk] = {device: reader.disk for device, reader in capture.readers.items()}
        copied = sum(path.stat().st_size for path in capture.files.values())
        return CaptureStatus(copied=copied, disks=disks if capture.finished.is_set() else None)

    def read(self, capture_id: str, device: str, offset: int) -> Chunk:
        """Return the extents of a finished copy that start at `offset`."""
        reader = self._get(capture_id).readers.get(device)
        if reader is None or offset >= reader.disk.size:
            raise BadArguments(f"{self._host}: the capture has no data for {device} at offset {offset}")
        return reader.read(offset)

    def end(self, capture_id: str) -> None:
        """Stop a capture and delete its files. An unknown ID is ignored."""
        if capture_id in self._running:
            capture, greenlet = self._running[capture_id]
            capture.closed.set()
            capture.resumed.set()
            greenlet.join()

    def _get(self, capture_id: str) -> Capture:
        if capture_id not in self._running:
            raise CaptureInterrupted(f"{self._host} has lost the copy, because it restarted or the copy expired")
        capture = self._running[capture_id][0]
        capture.used_at = time.monotonic()
        if capture.error:
            raise capture.error
        return capture

    def _run(self, capture_id: str, capture: Capture, copy: Callable[[Capture], None]) -> None:
        try:
            try:
                ownership.passage(self._directory)
                capture.check()
                copy(capture)
            except MeshError as error:
                capture.error = error
            except Exception as error:
                LOG.exception("%s: copying a disk failed", self._host)
                capture.error = DriverError(f"{self._host}: copying the disk failed: {error}")
            if capture.error:
                _delete_files(capture)
            capture.finished.set()
            while not capture.is_abandoned():
                capture.closed.wait(IDLE_TIMEOUT_S / 10)
        finally:
            del self._running[capture_id]
            capture.finished.set()
            _delete_files(capture)


def _delete_files(capture: Capture) -> None:
    for path in capture.files.values():
        offload(path.unlink, missing_ok=True)
