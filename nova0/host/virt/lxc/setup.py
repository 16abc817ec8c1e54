"""Stores the mounts and the application settings of a container for `helper.py`."""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from contextlib import suppress

import msgspec

from nova0.host.virt.lxc import helper
from nova0.host.virt.supervised.driver import Guest
from nova0.objects.errors import DriverError
from nova0.objects.oci import HealthCheck
from nova0.objects.share import Share
from nova0.system import atomic_file, programs
from nova0.system.threads import offload


class VolumeMount(msgspec.Struct):
    socket: str
    path: str
    read_only: bool
    delay_s: int  # I/O waits this long for a connector that has exited.
    limits: dict[str, int]  # The keys are QEMU's.
    copies_files: bool = True
    mounts_read_only: bool = False  # Only this container cannot write.


class Addressing(msgspec.Struct):
    addresses: list[str] = []  # These and the routes are arguments for `ip`.
    routes: list[str] = []
    dhcp: bool = False


class FileSystem(msgspec.Struct):
    """Describes the part of a shared directory that is on one mount of the host."""

    path: str
    mount_point: str
    reason: str  # It needs bindfs for this reason, if any.
    file: str  # The reason concerns this file, relative to `path`.
    is_writable: bool = False


class Setup(msgspec.Struct, kw_only=True):
    first_id: int = 0
    disk: str = ""
    volumes: dict[str, VolumeMount] = {}  # The keys are attachment IDs.
    root_volume: str = ""  # This key of `volumes` has the root file system. The file `disk` then does not exist.
    shares: list[Share] = []
    # The last start has served these parts of each share through bindfs. None means that an earlier release started it.
    bindfs: dict[str, list[FileSystem]] | None = None
    mapped: dict[str, list[FileSystem]] = {}  # These are the other parts.
    # The remaining fields are set only for an OCI image.
    user: str = ""
    uid: int = 0
    gid: int = 0
    directory: str = "/"
    volume_paths: list[str] = []  # These are the image's VOLUME directories.
    tmpfs: dict[str, list[str]] = {}  # The keys are paths, and the values are mount options.
    is_own_directory: bool = False  # The server's settings name the working directory, so the image may lack it.
    follows_mounts: bool = False  # A volume or a share can provide the working directory.
    enters_directory: bool = False  # The hook, and not LXC, takes the program to that directory.
    has_host_time_zone: bool = False
    stop_timeout_s: int | None = None
    health_check: HealthCheck | None = None
    files: dict[str, str] = {}
    network: dict[str, Addressing] = {}  # The keys are MAC addresses.

    @property
    def is_application(self) -> bool:
        return bool(self.files)

    @property
    def data_volumes(self) -> dict[str, VolumeMount]:
        """Return the volumes other than the root volume."""
        return {id: one for id, one in self.volumes.items() if id != self.root_volume}

    @classmethod
    def of(cls, guest: Guest) -> Setup:
        try:
            return msgspec.json.decode((guest.directory / helper.SETUP).read_bytes(), type=cls)
        except FileNotFoundError:  # An earlier release has defined the container.
            return cls()

    def save(self, guest: Guest) -> None:
        """Write the file, and the hook through which start.sh applies it."""
        paths = [one.path for one in self.volumes.values()] + [one.path for one in self.shares] + list(self.tmpfs)
        if repeated := [path for path in paths if paths.count(path) > 1]:
            raise DriverError(f"two volumes or shares would be mounted on {repeated[0]}: choose another path")
        command = shlex.join([*programs.python_module(helper.__name__), str(guest.directory), "start"])
        offload(atomic_file.write, guest.directory / helper.SETUP, msgspec.json.encode(self))
        if self.data_volumes or self.shares or self.is_application:
            offload(atomic_file.write, guest.directory / "hook", f"exec {command}\n")
        else:
            (guest.directory / "hook").unlink(missing_ok=True)


def sockets_of(guest: Guest) -> list[str]:
    """Return the connectors of a container's volumes, or nothing if its setup is damaged."""
    with suppress(OSError, msgspec.DecodeError):
        return [one.socket for one in Setup.of(guest).volumes.values()]
    return []


def running_with(guests: Iterable[Guest], socket: str) -> list[Guest]:
    """Return the running containers that have the volume of this connector."""
    return [one for one in list(guests) if one.monitor and socket in sockets_of(one)]
