"""Follows the shared directories of all containers of a host, and reports the helper processes that have failed."""

from __future__ import annotations

import fcntl
import os
import time
from collections.abc import Mapping
from contextlib import suppress

import gevent
import msgspec

from nova0.host.virt.lxc import counters, directories, directory_mounts
from nova0.host.virt.lxc.setup import Setup
from nova0.host.virt.supervised import machine
from nova0.host.virt.supervised.driver import Guest
from nova0.objects.errors import DriverError
from nova0.objects.host import Trouble

CHECK_INTERVAL_S, ANSWER_TIMEOUT_S = 15.0, 20.0


class HostShares:
    """`guests` is the driver's own mapping, so it is always current."""

    def __init__(self, guests: Mapping[str, Guest]) -> None:
        self._guests = guests
        self._faults: list[tuple[int, Trouble]] = []  # The number is the process ID of the container's monitor.
        self._checking, self._next_check = gevent.Greenlet(), 0.0

    def choose_mounts(self, guest: Guest, setup: Setup, *, scans: bool = True) -> None:
        """Record in `setup` how a container gets each directory. Raise DriverError."""
        running, stopped = (self._other_setups(guest, running=one) for one in (True, False))
        directories.choose(setup, running, stopped.values(), scans=scans)

    def warnings(self, guest: Guest, setup: Setup) -> list[str]:
        return directories.warnings(setup, self._other_setups(guest, running=True).values())

    def check(self) -> None:
        """Start a check in the background if one is due. A bindfs can hang together with its file system."""
        if not self._checking and time.monotonic() >= self._next_check:
            self._checking, self._next_check = gevent.spawn(self._check), time.monotonic() + CHECK_INTERVAL_S

    def close(self) -> None:
        self._checking.kill()

    def troubles(self) -> list[Trouble]:
        running = {guest.monitor for guest in self._guests.values()}
        return [trouble for monitor, trouble in self._faults if monitor in running]

    def _check(self) -> None:
        faults = []
        for guest in [one for one in self._guests.values() if one.monitor]:
            with suppress(OSError, LookupError, ValueError):  # The container is starting or stopping.
                if directories.shared_by(Setup.of(guest)):
                    monitor = guest.monitor
                    faults += [(monitor, one) for one in _faults_of(guest)]
        self._faults = faults

    def _other_setups(self, guest: Guest, *, running: bool) -> dict[str, Setup]:
        setups = {}
        for other in list(self._guests.values()) if directories.shared_by(Setup.of(guest)) else ():
            with suppress(OSError, msgspec.DecodeError):  # A damaged container must not keep the others from starting.
                if other is not guest and bool(other.monitor) == running:
                    setups[other.uuid] = Setup.of(other)
        return setups


def _faults_of(guest: Guest) -> list[Trouble]:
    """Return the faults of a running container's guard and bindfs. Raise OSError or LookupError if it stops."""
    script, restart, found = counters.script_of(guest), f"run `nova0 restart {guest.uuid}`", []
    if _has_lost_guard(guest):
        what = f"the guard of the shares of container {guest.uuid} has exited, so mount and some chmod calls fail"
        title = f"Server {guest.uuid} cannot fully use its shares: their guard has exited"
        found.append(Trouble(what=what, remedy=restart, server=guest.uuid, key="guard", title=title))
    if not _bindfs_answers(f"/proc/{script}/root{directory_mounts.SERVED}"):
        what = f"a shared directory of container {guest.uuid} does not answer, because bindfs has exited or hangs"
        remedy = f"check that the host can read the directory, and {restart}"
        title = f"Server {guest.uuid} has lost a shared directory"
        found.append(Trouble(what=what, remedy=remedy, server=guest.uuid, key="bindfs", title=title))
    return found if found and counters.script_of(guest) == script else []


def _has_lost_guard(guest: Guest) -> bool:
    with suppress(FileNotFoundError, BlockingIOError), open(guest.directory / directory_mounts.GUARD_LOCK) as lock:
        fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        return True
    return False


def _bindfs_answers(directory: str) -> bool:
    """Call each mount in a directory from a child process, because the call may never return."""
    with suppress(FileNotFoundError):
        mounts = [f"{directory}/{name}" for name in os.listdir(directory)]
        try:
            machine.run("stat", "--file-system", "--", *mounts, timeout_s=ANSWER_TIMEOUT_S)
        except DriverError:
            return False
    return True
