"""Copies a container's disk as of one instant. A running container is paused only for its latest changes."""

from __future__ import annotations

import logging
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import gevent
import msgspec
from gevent import socket

from nova0.host.virt.lxc import disks as files
from nova0.host.virt.lxc import live_copy
from nova0.host.virt.lxc.control import ContainerControl
from nova0.host.virt.lxc.volumes import flush
from nova0.host.virt.supervised import machine
from nova0.host.virt.supervised.driver import Guest
from nova0.objects.errors import DriverError
from nova0.system import free_space, programs
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
SCRATCH = "backup.img"
MIN_FREE_BYTES = free_space.RESERVE_BYTES  # The container keeps writing to the same file system.
CHECK_INTERVAL_S, EXIT_TIMEOUT_S = 0.5, 30.0


class Answer(msgspec.Struct):
    copied_bytes: int = 0
    fallback: str = ""  # This is the reason why the whole disk was copied during the pause.
    error: str = ""
    errno: int = 0


class LiveCopy:
    """Controls the program in `live_copy.py`."""

    def __init__(self, disk: Path, target: Path, check: Callable[[], None]) -> None:
        self._check, self._is_complete = check, False
        self._socket, theirs = socket.socketpair()
        with theirs:
            command = [*programs.python_module(live_copy.__name__), str(disk), str(target), str(MIN_FREE_BYTES)]
            self._process = subprocess.Popen(command, stdin=theirs, stdout=theirs, env=machine.ENVIRONMENT)
        self._socket.settimeout(CHECK_INTERVAL_S)

    def wait(self, timeout_s: float = float("inf")) -> Answer:
        """Return the program's next answer. Raise OSError, DriverError, or the error of `check`."""
        line, deadline = b"", time.monotonic() + timeout_s
        while not line.endswith(b"\n"):
            try:
                if not (data := self._socket.recv(4096)):
                    raise DriverError("the program that copies the disk has exited: try again")
                line += data
            except TimeoutError:
                self._check()
                if time.monotonic() > deadline:
                    raise DriverError(f"the copy did not finish within {timeout_s:g} s") from None
        if (answer := msgspec.json.decode(line, type=Answer)).error:
            raise OSError(answer.errno, answer.error) if answer.errno else DriverError(answer.error)
        return answer

    def finish(self) -> Answer:
        """Copy the remaining changes. The container must be paused."""
        self._socket.sendall(b"\n")
        answer, self._is_complete = self.wait(files.TIMEOUT_S), True
        return answer

    def close(self) -> None:
        """End the program. Do not wait for that after a complete copy, because the container may still be paused."""
        self._socket.close()
        exiting = gevent.spawn(self._process.wait)
        if not self._is_complete:
            exiting.join(EXIT_TIMEOUT_S)  # The program cannot exit while it flushes a disk that waits for space.


class DiskCopies:
    """Keeps at most one scratch copy for each container. The caller holds the server's lock."""

    def __init__(self, driver: ContainerControl) -> None:
        self._driver = driver
        self._prepared: dict[str, LiveCopy] = {}

    @contextmanager
    def prepared(self, guest: Guest, disk: Path, check: Callable[[], None]) -> Iterator[None]:
        """Copy the disk of a running container, and track its later changes for one call of `copy` in the block."""
        if not guest.monitor or guest.uuid in self._prepared:
            yield
            return
        scratch, step = guest.directory / SCRATCH, f"preparing a copy of the disk of guest {guest.uuid}"

        def check_disks() -> None:
            check()
            self._driver.disk_faults.refuse_if_waiting(guest)

        with self._driver.step(step):
            self._driver.disk_faults.refuse_if_waiting(guest)
            offload(scratch.unlink, missing_ok=True)
            free_space.require("a copy of the disk", free_space.need_of_clone(disk))
        running = None
        try:
            with self._driver.step(step):
                # A start during the copy would get the copy's loop device, which has no disk server.
                if self._driver.hold_start(guest, SCRATCH):
                    self._driver.start_holds.release(guest, SCRATCH)
                running = self._prepared[guest.uuid] = LiveCopy(disk, scratch, check_disks)
                _log(guest, running.wait(), guest.is_paused)
            guest.is_being_copied = True
            yield
        finally:
            guest.is_being_copied = False
            self._driver.start_holds.release(guest, SCRATCH)
            if running:
                del self._prepared[guest.uuid]
                running.close()
            offload(scratch.unlink, missing_ok=True)

    @contextmanager
    def copy(self, guest: Guest, disk: Path, check: Callable[[], None]) -> Iterator[Path]:
        """Yield a copy of the disk as of this moment. The copy is deleted afterwards, unless the block moves it."""
        scratch = guest.directory / SCRATCH
        try:
            with self.prepared(guest, disk, check):
                if running := self._prepared.get(guest.uuid):
                    self._finish(guest, running)
                else:
                    files.clone(disk, scratch)
                yield scratch
        finally:
            offload(scratch.unlink, missing_ok=True)

    def _finish(self, guest: Guest, running: LiveCopy) -> None:
        self._driver.disk_faults.refuse_if_waiting(guest)
        if not guest.is_paused:
            flush(self._driver, guest)  # The pause flushes the volumes too, and now finds little to write.
        with self._driver.paused_for_copy(guest):
            answer = running.finish()
        self._driver.start_holds.release(guest, SCRATCH)
        _log(guest, answer, was_paused=True)


def _log(guest: Guest, answer: Answer, was_paused: bool) -> None:
    state = "paused" if was_paused else "running"
    LOG.info("guest %s was %s while %d bytes of its disk were copied", guest.uuid, state, answer.copied_bytes)
    if answer.fallback:
        LOG.warning("guest %s was paused while its whole disk was copied, because %s", guest.uuid, answer.fallback)


def remove_scratch_files(guest: Guest) -> None:
    """Delete the incomplete disks that a killed agent has left."""
    for path in (guest.directory / SCRATCH, guest.directory / files.REPACKED, *guest.directory.glob("*.part.img")):
        offload(path.unlink, missing_ok=True)
    files.release_images(guest.directory)


def can_trace() -> bool:
    """Return whether the kernel has tracefs."""
    return "tracefs" in Path("/proc/filesystems").read_text().split()
