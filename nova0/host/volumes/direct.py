"""Lets a guest's QEMU open a local volume itself. DESIGN.md explains the switch and its recovery after a crash."""

from __future__ import annotations

import contextlib
import logging
import os
import secrets
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Protocol

import gevent
import msgspec
from gevent.lock import RLock
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.disk import ownership
from nova0.host.virt.volumes import GuestMonitor
from nova0.host.volumes import backup_job
from nova0.host.volumes.restarts import Restarts
from nova0.host.volumes.storage_daemon import Refused
from nova0.objects.errors import CaptureInterrupted, DriverError, InstanceNotFound, NoSpace, VolumeError
from nova0.objects.fields import Uuid
from nova0.system import atomic_file
from nova0.system.crashpoints import crash_point
from nova0.system.daemons import Handle

LOG = logging.getLogger(__name__)
DIRECTORY, PASSED_FILES = "volume-exports", "images/_passed"  # Both are below state_path.

declare(
    [
        cfg.BoolOpt(
            "volume_direct_access",
            default=True,
            help="Let a guest's QEMU open the file and lvm volumes of its own host. If false, all volumes use a "
            "storage daemon, which is slower but protects their snapshots from a compromised QEMU. A change applies to "
            "running guests when nova0 restarts.",
        ),
    ]
)


class State(msgspec.Struct, kw_only=True):
    """Is stored before the guest's QEMU is changed. It is not synced, because a power cut also ends that QEMU."""

    server: Uuid
    attachment_id: Uuid
    export_name: str
    device: str = ""
    relay_node: str = ""  # This is libvirt's block node, which is connected to the relay.
    options: dict[str, Any] = {}  # These are the options of the volume's own block node.


class Source(Protocol):
    """Hands a volume to a guest. `Serving` implements this."""

    def can_hand_over(self, export_name: str) -> bool: ...

    def hand_over(self, state: State, monitor: GuestMonitor, stand_by: Callable[[], bool]) -> None: ...


class DirectDisk:
    """Represents a volume that a guest's QEMU may have open. The methods raise VolumeError, NoSpace or OSError."""

    def __init__(self, disks: DirectDisks, volume_id: str, state: State, monitor: GuestMonitor, lock: RLock) -> None:
        self._disks, self.volume_id, self.state, self._monitor, self.lock = disks, volume_id, state, monitor, lock
        self._file = disks.state_dir / DIRECTORY / f"{volume_id}.direct"
        self._pause_marker = self._file.with_suffix(".paused")
        self._node = f"nova0-{volume_id.replace('-', '')[-20:]}"  # QEMU allows 31 characters.
        self.volume = backup_job.OpenVolume(self._execute_if_open, self._node, f"{self._node}-job", self._lend)
        self.retries = Restarts(f"server {state.server} has not released volume {volume_id}", self.release)
        self._process: Handle | None = None
        self._watcher: gevent.Greenlet | None = None

    def switch(self, size: int, take_over: Callable[[contextlib.ExitStack], tuple[dict[str, Any], int] | None]) -> None:
        """Move the guest's disk from the relay to the volume, unless the guest sees another size than `size`.

        `take_over` runs in the pause. It returns the volume's block node and descriptor, or None to cancel."""
        with self.lock, _errors():
            device_id = self._monitor.device_id(self.state.attachment_id)
            found = [one for one in self._execute("query-block", {}) if device_id in one.get("qdev", "").split("/")]
            if not found or found[0]["inserted"]["image"]["virtual-size"] != size:
                return
            self.state.device, self.state.relay_node = found[0]["qdev"], found[0]["inserted"]["node-name"]
            self._save()
            self._track()
            is_complete = False
            try:
                if not self._is_alive():
                    raise VolumeError("the guest's QEMU process is not visible to nova0")
                with self._monitor.paused(self._pause_marker), contextlib.ExitStack() as stack:
                    if opened := take_over(stack):
                        self._open_node(*opened)
                self.close_descriptors()
                is_complete = opened is not None
            finally:
                if not is_complete:
                    self.release()

    def adopt(self) -> None:
        """Resume the supervision after a restart, and undo a switch that was interrupted."""
        self._track(verify=True)

    def _verify(self) -> None:
        with self.lock, contextlib.suppress(VolumeError), _errors():
            is_wanted = CONF.volume_direct_access and not self._pause_marker.exists()
            if is_wanted and self._is_alive() and self._is_in_use():
                self.close_descriptors()
                return
        self.retries.begin()

    def release(self) -> None:
        """Return the guest's disk to the relay, and close the volume. A failure is also retried in the background."""
        with self.lock:
            if not self.is_tracked():
                return
            try:
                with _errors():
                    if self._is_alive():
                        self._switch_back()
            except (VolumeError, NoSpace, OSError):
                if self._is_alive():
                    self.retries.begin()
                    raise
            self._pause_marker.unlink(missing_ok=True)
            self._file.unlink(missing_ok=True)
            del self._disks.by_attachment[self.state.attachment_id]
            self.close()

    def close_descriptors(self) -> None:
        """Make QEMU drop the passed descriptors. Before version 9.1, it keeps them if the guest is paused."""
        for one in self._execute("query-fdsets", {}):
            if any(descriptor.get("opaque") == self._node for descriptor in one["fds"]):
                self._execute("remove-fd", {"fdset-id": one["fdset-id"]})

    def close(self) -> None:
        """Stop watching the guest's process."""
        if self._watcher and self._watcher is not gevent.getcurrent():
            self._watcher.kill()
        if self._process is not None:
            self._process.close()
            self._process = None

    def _open_node(self, node: dict[str, Any], descriptor: int) -> None:
        """Add the file as a separate node, which `blockdev-reopen` leaves alone. QEMU could not open it again."""
        file = node["file"] | {"node-name": f"{self._node}-file", "discard": "unmap"}
        self.state.options = node | {"node-name": self._node, "discard": "unmap", "file": file["node-name"]}
        self._save()
        try:
            self._execute("blockdev-add", file | {"filename": self._pass(descriptor)})
            self._execute("blockdev-add", self.state.options)
            crash_point("host.volume.direct_opened")
            self._use(self._node)
        except Refused:
            self._close_node()
            raise

    def _switch_back(self) -> None:
        backup_job.cancel(self._execute, self.volume.job_id)
        # The guest must be paused: since version 8, QEMU deletes no node while a request waits in the relay.
        must_pause = self._is_in_use() or self._pause_marker.exists()
        with self._monitor.paused(self._pause_marker) if must_pause else contextlib.nullcontext():
            if self._is_in_use():
                self._execute("blockdev-reopen", {"options": [self.state.options]})  # Only this reports a failed flush.
                self._use(self.state.relay_node)
                crash_point("host.volume.direct_left")
            self._close_node()
        self.close_descriptors()

    def _close_node(self) -> None:
        existing = {one["node-name"] for one in self._execute("query-named-block-nodes", {"flat": True})}
        for name in (self._node, f"{self._node}-file"):
            if name in existing:
                self._execute("blockdev-del", {"node-name": name})

    def _use(self, node: str) -> None:
        self._execute("qom-set", {"path": self.state.device, "property": "drive", "value": node})

    def _is_in_use(self) -> bool:
        return any(one.get("inserted", {}).get("node-name") == self._node for one in self._execute("query-block", {}))

    def _pass(self, descriptor: int) -> str:
        """Send a descriptor to QEMU, and return its name there. libvirt's own descriptor sets have low numbers."""
        number = (1 << 30) + secrets.randbits(30)
        self._monitor.execute("add-fd", {"fdset-id": number, "opaque": self._node}, descriptor)
        return f"/dev/fdset/{number}"

    @contextlib.contextmanager
    def _lend(self, path: Path, owner: ownership.Owner) -> Iterator[str]:
        """Pass a scratch file under a temporary name that AppArmor allows, and that no guest can open."""
        link = self._disks.state_dir / PASSED_FILES / self.volume_id
        link.parent.mkdir(mode=ownership.FOLDER, exist_ok=True)
        link.unlink(missing_ok=True)
        link.hardlink_to(path)
        try:
            with self.lock, _errors(), ownership.opened(link, os.O_RDWR) as descriptor:
                self._execute_if_open("query-version", {})
                yield self._pass(descriptor)
        finally:
            link.unlink()

    def _execute(self, command: str, arguments: dict[str, Any]) -> Any:
        with _errors():
            return self._monitor.execute(command, arguments)

    def _execute_if_open(self, command: str, arguments: dict[str, Any]) -> Any:
        with self.lock:
            if not self.is_tracked():
                raise CaptureInterrupted("the volume's server has stopped, moved or detached it: try again")
            try:
                return self._execute(command, arguments)
            except Refused:
                raise
            except VolumeError as error:
                raise CaptureInterrupted(f"{error.message}: try again") from error

    def _save(self) -> None:
        atomic_file.write(self._file, msgspec.json.encode(self.state), sync=False)

    def _track(self, verify: bool = False) -> None:
        """Register the disk, and release it when the guest's process exits."""
        if pid := self._monitor.pid():
            with contextlib.suppress(ProcessLookupError):
                self._process = Handle(pid)
        self._disks.by_attachment[self.state.attachment_id] = self
        self._watcher = gevent.spawn(self._watch, verify)

    def _watch(self, verify: bool) -> None:
        if verify:
            self._verify()
        if self._process is not None:
            self._process.wait()
        self.release()

    def is_tracked(self) -> bool:
        """Return False once the disk has been released."""
        return self._disks.by_attachment.get(self.state.attachment_id) is self

    def _is_alive(self) -> bool:
        return self._process is not None and not self._process.has_exited()


class DirectDisks:
    """Lists the volumes that this host's guests have open. It does not depend on a pool being available."""

    def __init__(self) -> None:
        self.state_dir = Path()
        self.pools: list[Mapping[str, Source]] = []  # Each pool adds its volumes, by ID.
        self.by_attachment: dict[str, DirectDisk] = {}

    def open(self, state_dir: Path, monitor_of: Callable[[str], GuestMonitor | None]) -> None:
        """Adopt the disks of the previous run. A volume's lock still protects it if its state file is unreadable."""
        self.state_dir = state_dir
        for link in (state_dir / PASSED_FILES).glob("*"):  # A crash would otherwise keep a scratch file allocated.
            link.unlink()
        for path in (state_dir / DIRECTORY).glob("*.direct"):
            try:
                state = msgspec.json.decode(path.read_bytes(), type=State)
            except (OSError, msgspec.DecodeError) as error:
                LOG.warning("%s is ignored, because it cannot be read: %s", path, error)
                continue
            if monitor := monitor_of(state.server):
                DirectDisk(self, path.stem, state, monitor, RLock()).adopt()

    def close(self) -> None:
        """End the supervision. The guests keep their volumes."""
        for disk in list(self.by_attachment.values()):
            disk.retries.close()
            disk.close()

    def __contains__(self, attachment_id: str) -> bool:
        return attachment_id in self.by_attachment

    def source_of(self, export_name: str) -> Source | None:
        """Return the volume that the guest with this export could open now."""
        return next((one for pool in self.pools for one in pool.values() if one.can_hand_over(export_name)), None)

    def of_volume(self, volume_id: str) -> DirectDisk | None:
        """Return the disk of a volume, by the volume's ID in its pool."""
        return next((disk for disk in self.by_attachment.values() if disk.volume_id == volume_id), None)

    def release(self, attachment_id: str) -> None:
        """Return an attachment to its relay, if its guest has the volume open."""
        if disk := self.by_attachment.get(attachment_id):
            disk.release()


@contextlib.contextmanager
def _errors() -> Iterator[None]:
    """Translate the monitor's errors to those of a storage daemon."""
    try:
        yield
    except (DriverError, InstanceNotFound) as error:
        if "No space left" in error.message:
            raise NoSpace(f"{error.message}: free space there") from error
        raise (Refused if error.data.get("refused") else VolumeError)(error.message) from error
    except (KeyError, TypeError, AttributeError) as error:
        raise VolumeError("the guest's QEMU sent an invalid reply: stop the server") from error
