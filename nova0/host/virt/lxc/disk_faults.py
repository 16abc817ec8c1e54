"""Pauses the containers whose disks wait, and reports the file systems that have failed.

No data depends on the pause, because `disk_server.py` holds the requests. The pause stops the container's timeouts and
its use of memory. All of its state is in /run, because the state directory may be full.
"""

from __future__ import annotations

import errno
import fcntl
import json
import logging
import os
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

import gevent
from gevent.util import wrap_errors

from nova0.drivers.findings import WARNING, Finding
from nova0.host.virt.driver import GuestEvent
from nova0.host.virt.lxc import counters, disk_server, volume_mount
from nova0.host.virt.lxc.setup import Setup, running_with, sockets_of
from nova0.host.virt.supervised.driver import COPYING, Definition, Guest, SupervisedDriver
from nova0.objects.errors import DriverError
from nova0.objects.fields import one_line
from nova0.objects.host import Trouble
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
DIRECTORY = Path(disk_server.WAITING)
POLL_INTERVAL_S = 0.5
MIN_FREE_BYTES = 64 << 20  # With less free space, a container that found none would be paused again at once.
SHARED_GRACE_S = 5.0  # A killed container has this long to exit before a volume fails for its other containers too.
STALL_S = 20.0  # The volumes of a killed container fail if one completes none of its requests for this long.
FULL_HOST = "there is no space for its root disk"


class DiskFaults:
    def __init__(self, driver: SupervisedDriver, guests: Mapping[str, Guest]) -> None:
        self._driver, self._guests = driver, guests
        self._causes: dict[str, str] = {}  # These containers are paused here.
        self._watchers: dict[str, gevent.Greenlet] = {}
        self._stall_watchers: dict[str, gevent.Greenlet] = {}
        self._failed: dict[str, list[str]] = {}  # These are the paths of each container's failed file systems.

    def adopt(self, guest: Guest) -> None:
        """Continue a pause that an earlier agent has begun."""
        if _pause_marker(guest).exists():
            self._pause(guest, _cause(guest) or FULL_HOST)

    def close(self) -> None:
        gevent.killall([*self._watchers.values(), *self._stall_watchers.values()])

    def check(self, guests: list[Guest]) -> None:
        """Pause the containers whose disks have begun to wait, and examine the file systems of the others."""
        waiting = {path.name.partition(".")[0] for path in DIRECTORY.glob("*.E*")}
        self._failed = {one.uuid: self._failed.get(one.uuid, []) for one in guests if one.monitor}
        for guest in guests:
            if guest.uuid in waiting or (volume_mount.OWNER in waiting and guest.monitor and _cause(guest)):
                self.notice(guest)
            if guest.monitor:
                with suppress(OSError, LookupError, ValueError):  # The container is starting or stopping.
                    self._failed[guest.uuid] = counters.failed_file_systems(guest)

    def notice(self, guest: Guest) -> None:
        """Pause a container if one of its disks waits. If the container is being killed, end the wait instead."""
        if guest.is_killed or not guest.monitor:
            self.abandon(guest)
        elif guest.uuid not in self._causes and (cause := _cause(guest)):
            LOG.warning("%s: guest %s is paused because %s", self._driver.host, guest.uuid, cause)
            self._pause(guest, cause)
            self._driver.on_event(GuestEvent(uuid=guest.uuid, kind="paused"))

    def abandon(self, guest: Guest) -> None:
        """Fail the waiting disks of a container, whose processes could otherwise not exit. This is a power cut."""
        if watcher := self._watchers.get(guest.uuid):
            watcher.kill()
        for path in DIRECTORY.glob(f"{guest.uuid}.*"):
            path.unlink(missing_ok=True)
        for socket in filter(volume_mount.waits_of, sockets_of(guest)):
            if all(one is guest or one.is_killed for one in running_with(self._guests.values(), socket)):
                _end_wait(socket)
            elif guest.monitor:
                gevent.spawn_later(SHARED_GRACE_S, _end_wait_unless_exited, socket, guest, guest.monitor)
        if self._causes.pop(guest.uuid, None):
            del self._watchers[guest.uuid]
            set_frozen(guest, False)

    def abandon_if_stalled(self, guest: Guest) -> None:
        """Watch the volumes of a killed container until it exits, and fail them if one of them hangs.

        Ceph waits instead of reporting an error, so the disk server does not know that such a volume has a fault.
        """
        if guest.uuid not in self._stall_watchers and (sockets := sockets_of(guest)):
            watcher = self._stall_watchers[guest.uuid] = gevent.spawn(self._watch_stalls, guest, sockets)
            watcher.link(lambda _: self._stall_watchers.pop(guest.uuid))

    def _watch_stalls(self, guest: Guest, sockets: list[str]) -> None:
        progress: dict[str, tuple[int | None, float]] = {}  # Each volume has had this count since this time.
        while guest.is_killed and not guest.off.wait(POLL_INTERVAL_S):
            own = [one for one in sockets if all(user.is_killed for user in running_with(self._guests.values(), one))]
            for socket in own:
                count, now = offload(volume_mount.completed_while_busy, socket), time.monotonic()
                if count is None or socket not in progress or progress[socket][0] != count:
                    progress[socket] = count, now
            if any(time.monotonic() - progress[socket][1] > STALL_S for socket in own):
                LOG.warning(
                    "%s: a volume of guest %s hangs, so its unwritten data is lost", self._driver.host, guest.uuid
                )
                for socket in own:
                    volume_mount.kill_daemons(socket)
                return

    def reason(self, uuid: str) -> str:
        """Return why a container is paused here, or nothing."""
        if not (cause := self._causes.get(uuid)):
            return ""
        return f"paused because {cause}: {_remedy(cause)}"

    def is_host_full(self, uuid: str) -> bool:
        """Return whether a container is paused because its root disk finds no space."""
        return self._causes.get(uuid) == FULL_HOST

    def refuse_if_waiting(self, guest: Guest) -> None:
        """Raise DriverError before an operation that would wait for a container's disks."""
        self.notice(guest)
        if reason := self.reason(guest.uuid):
            raise DriverError(f"the container is {reason}")

    def run_unless_waiting(self, guest: Guest, work: Callable[[], object]) -> None:
        """Do work that needs a container's disks. If they wait, raise DriverError and leave the work running."""
        self.refuse_if_waiting(guest)
        working = gevent.spawn(wrap_errors(Exception, work))
        while not gevent.wait([working], POLL_INTERVAL_S):
            self.refuse_if_waiting(guest)
        if isinstance(working.value, Exception):
            raise working.value

    def troubles(self) -> list[Trouble]:
        paused = [
            Trouble(
                what=_issue(self._driver.directory, uuid, cause),
                remedy=_remedy(cause),
                server=uuid,
                key=one_line(f"disk waits {cause}"),
                title=one_line(f"Server {uuid} is paused: {cause}"),
            )
            for uuid, cause in self._causes.items()
        ]
        return paused + [
            Trouble(
                what=f"the file system {path} of container {uuid} is read-only or damaged after a disk error",
                remedy=f"fix the cause in the host's kernel log, and run `nova0 restart {uuid}` to repair it; recent "
                "writes may be lost",
                server=uuid,
                key=one_line(f"file system {path}"),
                title=one_line(f"Server {uuid} cannot write: its file system {path} is damaged"),
            )
            for uuid, paths in self._failed.items()
            for path in paths
        ]

    def _pause(self, guest: Guest, cause: str) -> None:
        with suppress(OSError):
            _pause_marker(guest).touch()
        self._causes[guest.uuid] = cause
        set_frozen(guest, True)
        self._watchers[guest.uuid] = gevent.spawn(self._resume_later, guest)

    def _resume_later(self, guest: Guest) -> None:
        while cause := _cause(guest) or (FULL_HOST if self._is_still_full(guest) else ""):
            self._causes[guest.uuid] = cause
            set_frozen(guest, True)  # The container may have started again, in a new cgroup.
            gevent.sleep(POLL_INTERVAL_S)
        if not (guest.is_paused or (guest.directory / COPYING).exists()):
            set_frozen(guest, False)
        del self._causes[guest.uuid], self._watchers[guest.uuid]
        _pause_marker(guest).unlink(missing_ok=True)
        LOG.info("%s: the disks of guest %s work again", self._driver.host, guest.uuid)
        if guest.monitor and not guest.is_paused:
            self._driver.on_event(GuestEvent(uuid=guest.uuid, kind="resumed"))

    def _is_still_full(self, guest: Guest) -> bool:
        space = os.statvfs(self._driver.directory)  # The disk server can use the blocks that are reserved for root.
        return self._causes[guest.uuid] == FULL_HOST and space.f_bfree * space.f_frsize < MIN_FREE_BYTES


def findings(directory: Path) -> list[Finding]:
    """Name the paused containers of a driver's directory. This works while the controller cannot record their state."""
    guests = (Guest(path.stem, directory / path.stem, Definition("", 0, 0)) for path in DIRECTORY.glob("*.paused"))
    return [
        Finding("container disks", WARNING, _issue(directory, guest.uuid, cause), _remedy(cause))
        for guest in guests
        if guest.directory.exists() and (cause := _cause(guest))
    ]


def _issue(directory: Path, uuid: str, cause: str) -> str:
    """Describe a pause. The server's name is in the host's record, beside the driver's directory."""
    label = uuid
    with suppress(OSError, ValueError, LookupError, TypeError):
        record = json.loads((directory.parent / "instances-records" / f"{uuid}.json").read_bytes())
        label = f"{one_line(record['instance']['name'])[:64]} ({uuid})"
    return f"container {label} is paused because {cause}"


def _end_wait(socket: str) -> None:
    for path in volume_mount.waits_of(socket):
        Path(path).unlink(missing_ok=True)


def _end_wait_unless_exited(socket: str, guest: Guest, monitor: int) -> None:
    if guest.monitor == monitor:
        _end_wait(socket)


def _pause_marker(guest: Guest) -> Path:
    return DIRECTORY / f"{guest.uuid}.paused"


def _cause(guest: Guest) -> str:
    """Return why a disk of the container waits, or nothing. The file of a killed server is not locked."""
    waits = {path: path.name.split(".")[1] for path in sorted(DIRECTORY.glob(f"{guest.uuid}.*.E*"), reverse=True)}
    if any(DIRECTORY.glob(f"{volume_mount.OWNER}.*")):  # A server of an earlier release uses the container's ID.
        with suppress(OSError, ValueError):
            volumes = Setup.of(guest).volumes.items()
            waits |= {Path(path): id for id, one in volumes for path in volume_mount.waits_of(one.socket)}
    for path, disk in waits.items():
        with suppress(OSError), open(path, "rb") as marker:
            try:
                fcntl.flock(marker, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                error = path.suffix.removeprefix(".")
                if disk == disk_server.ROOT:
                    return FULL_HOST
                volume, is_full = Setup.of(guest).volumes.get(disk), getattr(errno, error) in disk_server.NO_SPACE
                fault = "ran out of space" if is_full else "failed or is unreachable"
                return f"its volume on {volume.path if volume else disk} {fault}"
    return ""


def _remedy(cause: str) -> str:
    action = (
        "free space on this host" if cause == FULL_HOST else "check the volume's host and the free space of its pool"
    )
    return f"{action}, and the container resumes automatically"


def set_frozen(guest: Guest, is_frozen: bool) -> None:
    """Change the freezer without LXC, which would wait for the processes that wait for the disk."""
    with suppress(OSError, LookupError):  # The container has no processes.
        if (file := counters.freezer_of(guest)).name == counters.FREEZER_V1:
            file.write_text("FROZEN" if is_frozen else "THAWED")
        else:
            file.write_text(str(int(is_frozen)))
