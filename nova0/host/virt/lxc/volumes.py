"""Attaches volumes to containers. `volume_mount.py` does the mounting."""

from __future__ import annotations

import fcntl
import os
import shutil
import signal
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial

import gevent
import msgspec
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.virt.lxc import counters, volume_mount
from nova0.host.virt.lxc.control import ContainerControl
from nova0.host.virt.lxc.setup import Setup, VolumeMount
from nova0.host.virt.supervised import machine
from nova0.host.virt.supervised.driver import Guest
from nova0.host.virt.volumes import GuestVolumes, Mirrors, VolumeSource
from nova0.host.volumes import storage_daemon
from nova0.objects.errors import DriverError, NotSupported
from nova0.objects.volume import AttachedVolume
from nova0.system.packages import install_hint

declare(
    [
        cfg.BoolOpt(
            "container_volumes",
            default=True,
            help="Let this host's kernel mount volumes for containers, after e2fsck has verified them. Disable this if "
            "tenants are not trusted, because a virtual machine can write any bytes to a volume.",
        )
    ]
)

DETACH_TIMEOUT_S = 60.0


def mount_of(volume: AttachedVolume, socket: VolumeSource) -> VolumeMount:
    """Describe a volume for the helper. Raise DriverError if a container cannot have it."""
    if not CONF.container_volumes:
        raise DriverError("volumes for containers are disabled on this host (container_volumes)")
    if volume.multiattach:
        raise DriverError("a container does not support multiattach volumes")
    if volume.boot_index == 0 and (volume.read_only or volume.mounts_read_only or volume.mount_id):
        raise DriverError("the root volume of a container can be neither read-only nor shared")
    if shutil.which(storage_daemon.PROGRAM) is None:
        raise DriverError(f"volumes need {storage_daemon.PROGRAM}: {install_hint(storage_daemon.PACKAGE)}")
    limits = {
        f"{'iops' if 'iops' in name else 'bps'}-{name.partition('_')[0]}": rate
        for name, rate in msgspec.structs.asdict(volume.limits).items()
    }
    path = "/" if volume.boot_index == 0 else volume.path or f"/mnt/{volume.device}"
    options = {"copies_files": volume.copies_files, "mounts_read_only": volume.mounts_read_only}
    return VolumeMount(str(socket), path, volume.read_only, CONF.volume_reconnect_delay_s, limits, **options)


def flush(driver: ContainerControl, guest: Guest) -> None:
    """Write the cached data of a container's volumes. Raise DriverError if its disks wait."""
    if Setup.of(guest).volumes:
        driver.if_running(guest, partial(flush_running, driver, guest))


def flush_running(driver: ContainerControl, guest: Guest) -> None:
    """Implement `flush` for a caller that is inside `if_running`."""
    setup = Setup.of(guest)
    paths = [f"/proc/{pid}/root{volume_mount.MOUNTED}" for id in setup.data_volumes if (pid := _mounted_by(guest, id))]
    if setup.root_volume:
        try:
            paths.append(counters.root_of(counters.script_of(guest)))
        except LookupError:
            raise DriverError("the container is between two starts: try again") from None
    for path in paths:
        driver.disk_faults.run_unless_waiting(guest, partial(machine.run, "sync", "--file-system", path))


def flush_neighbors(driver: ContainerControl, guest: Guest) -> None:
    """Write the data that other containers have cached for the volumes of a stopped container."""
    for one in Setup.of(guest).volumes.values():
        for other in driver.running_with(one.socket)[:1]:
            flush(driver, other)


def _mounted_by(guest: Guest, attachment_id: str) -> int:
    """Return the ID of the process that keeps a volume mounted, or 0."""
    with suppress(FileNotFoundError), open(guest.directory / volume_mount.lock_name(attachment_id), "rb") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            if not (pid := lock.read()):
                raise DriverError("a volume is still being checked: try again") from None
            return int(pid)
    return 0


class ContainerVolumes(GuestVolumes):
    """Reaches every volume through a connector, so no Ceph keys or changing sources are involved."""

    opens_rbd = False

    def __init__(self, driver: ContainerControl) -> None:
        self._driver = driver

    def attached(self, uuid: str) -> set[str]:
        return set(Setup.of(self._driver.guest(uuid)).volumes)

    def attach(self, uuid: str, volume: AttachedVolume, source: VolumeSource) -> None:
        guest = self._driver.guest(uuid)
        if volume.boot_index == 0:  # The root volume is a part of the container's definition.
            return
        with self._driver.step(f"attaching volume {volume.volume_id}"):
            setup = Setup.of(guest)
            setup.first_id = self._driver.first_id_of(guest)
            setup.volumes.setdefault(volume.attachment_id, mount_of(volume, source))
            setup.save(guest)
            self._driver.if_running(guest, partial(self._driver.run_helper, guest, "attach", volume.attachment_id))

    def detach(self, uuid: str, attachment_id: str, check: Callable[[], None]) -> None:
        guest, deadline = self._driver.guest(uuid), time.monotonic() + DETACH_TIMEOUT_S
        setup = Setup.of(guest)
        if attachment_id not in setup.volumes:
            return
        if attachment_id == setup.root_volume and guest.monitor:
            raise DriverError(f"{self._driver.host}: the root volume of a running container cannot be detached")

        def unmount() -> None:
            if pid := _mounted_by(guest, attachment_id):
                self._driver.run_helper(guest, "detach", attachment_id)
                os.kill(pid, signal.SIGTERM)

        with self._driver.step(f"unmounting {setup.volumes[attachment_id].path}"), ExitStack() as hold:
            self._driver.start_holds.take(guest, attachment_id)  # A start would mount the volume again.
            hold.callback(self._driver.start_holds.release, guest, attachment_id)
            self._driver.if_running(guest, unmount)
            while _mounted_by(guest, attachment_id):
                if time.monotonic() > deadline:
                    raise DriverError("the container still uses the volume under another path: stop it first")
                check()
                gevent.sleep(volume_mount.POLL_INTERVAL_S)
            del setup.volumes[attachment_id]
            setup.save(guest)
            (guest.directory / volume_mount.lock_name(attachment_id)).unlink(missing_ok=True)

    def abandon(self, uuid: str) -> None:
        """Kill the storage daemons, in which a mount or an unmount would wait for `volume_reconnect_delay_s`."""
        guest = self._driver.guest(uuid)
        for socket in (one.socket for one in Setup.of(guest).volumes.values()):
            if all(one is guest for one in self._driver.running_with(socket)):
                volume_mount.kill_daemons(socket)

    def mirrors(self) -> Mirrors:
        raise NotSupported(f"{self._driver.host}: the volume of a running container cannot be moved: stop it first")

    def grow(self, uuid: str, attachment_id: str, size_bytes: int) -> None:
        if self._driver.guest(uuid).monitor:
            raise NotSupported(f"{self._driver.host}: a container sees the new size after a restart")

    def set_source(self, uuid: str, attachment_id: str, source: VolumeSource) -> None:
        return

    def with_keys(self, uuid: str) -> set[str]:
        return set()

    def drop_key(self, attachment_id: str) -> None:
        return

    def freeze(self, uuid: str) -> bool:
        """Write the cached data, and return False because the container keeps writing."""
        flush(self._driver, self._driver.guest(uuid))
        return False

    def thaw(self, uuid: str) -> None:
        return
