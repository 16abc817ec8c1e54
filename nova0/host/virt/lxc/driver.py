"""Runs each server as an unprivileged LXC container.

The root disk is an ext4 file of the flavor's size. The host creates that file system and unpacks a tar archive into it,
because mounting a file system that a tenant has written would expose the host's kernel.
"""

from __future__ import annotations

import json
import re
import socket
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import ClassVar

from nova0.disk_image import layout
from nova0.drivers.findings import Look
from nova0.host.virt.driver import GuestDisks, disk_name
from nova0.host.virt.lxc import config
from nova0.host.virt.supervised import machine
from nova0.host.virt.supervised.driver import GIB, Guest, SupervisedDriver
from nova0.objects.capabilities import CONTAINER, VETH, Capabilities, Operation
from nova0.objects.errors import DriverError, ImageUnusable, NoSpace
from nova0.objects.host import HostState
from nova0.objects.instance import Instance
from nova0.objects.network.topology import Port
from nova0.system import atomic_file
from nova0.system.threads import offload

_HERE = Path(__file__).parent
_PRIVATE_MOUNTS = ("unshare", "--mount", "--propagation", "slave", "sh")
_PORTS = "ports"  # start.sh reads this file, with both ends of the veth, the MAC address and the MTU of each port.
_DECOMPRESS = {"tar": (), "gzip": ("--gzip",), "xz": ("--xz",)}
UNPACK_TIMEOUT_S = 3600.0


class LxcDriver(SupervisedDriver):
    name: ClassVar[str] = "lxc"
    formats: ClassVar[tuple[str, ...]] = (layout.ROOT_TAR,)
    export_format: ClassVar[str] = layout.ROOT_TAR
    capabilities: ClassVar[Capabilities] = Capabilities(
        vm_mode=CONTAINER,
        port_kind=VETH,
        operations=(
            Operation.PAUSE,
            Operation.REBUILD,
            Operation.SNAPSHOT,
            Operation.SHELVE,
            Operation.RESIZE,
            Operation.COLD_MIGRATION,
            Operation.EVACUATE,
            Operation.ATTACH_INTERFACE,
            Operation.CONSOLE_LOG,
            Operation.SERIAL_CONSOLE,
        ),
    )
    packages: ClassVar[dict[str, str]] = {
        "lxc-start": "lxc",
        "lxc-info": "lxc",
        "mke2fs": "e2fsprogs",
        "mount": "mount",
        "setpriv": "util-linux",
    }
    first_id: ClassVar[int] = 0x7000_0000  # Neither systemd nor useradd allocates IDs this high.
    ids_per_guest: ClassVar[int] = config.IDS
    _version = "0"

    def check(self) -> None:
        super().check()
        if missing := config.missing_controllers():
            raise DriverError(
                f"{self.host}: containers need the cgroup controllers {', '.join(missing)}: enable them in the kernel, "
                f"and mount them in {config.CGROUPS}"
            )
        if not Path("/dev/loop-control").exists():
            raise DriverError(f"{self.host}: the disks of containers need loop devices: run modprobe loop")
        if config.has_apparmor() and Look(self.state_dir).program("apparmor_parser") is None:
            raise DriverError(f"{self.host}: AppArmor is enabled, so LXC needs apparmor_parser: install apparmor")
        if not config.SECCOMP_PROFILE.exists():
            raise DriverError(f"{self.host}: {config.SECCOMP_PROFILE} is missing: install LXC's common configuration")
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "sample").mkdir()
            atomic_file.write(Path(directory, "sample/config"), config.confinement(), sync=False)
            try:
                machine.run("lxc-info", "--lxcpath", directory, "--name", "sample", "--config", "lxc.seccomp.profile")
            except DriverError as error:
                raise DriverError(
                    f"{self.host}: LXC rejects the confinement of containers ({error.message}): install an LXC that "
                    f"was built with seccomp{' and AppArmor' if config.has_apparmor() else ''}"
                ) from None

    def open(self) -> list[str]:
        notes = super().open()
        with self.step("reading the version of LXC"):
            found = re.match(r"\d+(\.\d+)*", machine.run("lxc-start", "--version"))
        self._version = found[0] if found else "0"
        return notes

    def host_state(self) -> HostState:
        return machine.state(self.host, self.state_dir, "LXC", self._version, CONTAINER)

    def build(self, guest: Guest, instance: Instance, disks: GuestDisks) -> list[str]:
        disk = guest.disk(disk_name(instance.disk))
        if not disk.exists():
            archive, is_received = self.source_of_root(instance, disks)
            self._unpack(guest, archive, disk, instance.flavor.root_gb)
            if is_received:
                offload(archive.unlink)
        offload(atomic_file.write, guest.directory / "config", config.text(instance, self.first_id_of(guest)))
        self._write_ports(guest, map(_port_line, instance.ports))
        return [*_PRIVATE_MOUNTS, str(_HERE / "start.sh"), disk.name, config.LXC_PATH]

    def _unpack(self, guest: Guest, archive: Path, disk: Path, size_gb: int) -> None:
        with open(archive, "rb") as file:
            packing = layout.packed(file.read(layout.HEAD_BYTES))
        if packing not in _DECOMPRESS:
            raise ImageUnusable("unpacking the root file system: the image is not a tar archive")
        owner, part = self.first_id_of(guest), disk.with_suffix(".part.img")
        size = size_gb * GIB or GIB + 4 * archive.stat().st_size
        features = f"root_owner={owner}:{owner},lazy_itable_init=1,lazy_journal_init=1,nodiscard"
        try:
            part.unlink(missing_ok=True)
            machine.run("mke2fs", "-q", "-t", "ext4", "-m", 0, "-E", features, part, f"{size >> 10}k")
            self._tar(guest, part, archive, "--extract", "--same-owner", "--same-permissions", *_DECOMPRESS[packing])
            offload(atomic_file.move, part, disk)
        except NoSpace:
            raise NoSpace(
                f"unpacking the root file system: it does not fit into {size / GIB:.0f} GiB, or the host's disk is full"
            ) from None
        except DriverError as error:
            raise ImageUnusable(f"unpacking the root file system: {error.message}") from None
        finally:
            part.unlink(missing_ok=True)

    def copy_disk(self, guest: Guest, disk: Path, target: Path) -> None:
        self._tar(guest, disk, target, "--create", "--sparse", ".")

    def grow_disk(self, copy: Path, size_gb: int) -> None:
        """Check a received archive. `build` unpacks it into a disk of the new size."""
        with open(copy, "rb") as file:
            if layout.packed(file.read(layout.HEAD_BYTES)) != "tar":
                raise ImageUnusable(f"{self.host}: importing a disk: the copy is not a tar archive")

    def _tar(self, guest: Guest, disk: Path, archive: Path, *options: str) -> None:
        arguments = disk, config.LXC_PATH, self.first_id_of(guest), archive.absolute()
        machine.run(*_PRIVATE_MOUNTS, _HERE / "tar.sh", *arguments, *options, timeout_s=UNPACK_TIMEOUT_S)

    def _lxc(self, command: str, guest: Guest, *options: str) -> str:
        container = "--lxcpath", config.LXC_PATH, "--name", guest.uuid, "--rcfile", guest.directory / "config"
        return machine.run(f"lxc-{command}", *container, *options)

    def has_started(self, guest: Guest) -> bool:
        with suppress(DriverError):  # LXC does not know the container until lxc-start listens for commands.
            return self._lxc("info", guest, "--state", "--no-humanize").strip() == "RUNNING"
        return False

    def request_shutdown(self, guest: Guest) -> None:
        self._lxc("stop", guest, "--nowait")

    def kill(self, guest: Guest) -> None:
        self._lxc("stop", guest, "--kill")

    def set_paused(self, guest: Guest, is_paused: bool) -> None:
        self._lxc("freeze" if is_paused else "unfreeze", guest)

    def attach_interface(self, instance: Instance, port: Port) -> None:
        guest = self.guest(instance.uuid)
        with self.step(f"attaching an interface to guest {guest.uuid}"):
            if not any(line.startswith(f"{port.peer} ") for line in self._ports(guest)):
                self._write_ports(guest, [*self._ports(guest), _port_line(port)])
            if not guest.monitor or not _exists(port.peer):
                return
            if not (pid := self._lxc("info", guest, "--pid", "--no-humanize").strip()).isdecimal():
                raise DriverError("the container is rebooting: try again")
            used = {one["ifname"] for one in json.loads(machine.run("nsenter", "-t", pid, "-n", "ip", "-j", "link"))}
            name = next(name for number in count() if (name := f"eth{number}") not in used)
            machine.run("ip", "link", "set", "dev", port.peer, "address", port.mac, "mtu", port.mtu)
            machine.run("ip", "link", "set", "dev", port.peer, "netns", pid, "name", name, "up")

    def detach_interface(self, uuid: str, port: Port) -> None:
        """Remove the port from the definition. The interface disappears when the host deletes its end of the pair."""
        guest = self.guest(uuid)
        with self.step(f"detaching an interface from guest {uuid}"):
            self._write_ports(guest, [line for line in self._ports(guest) if not line.startswith(f"{port.peer} ")])

    def _ports(self, guest: Guest) -> list[str]:
        return (guest.directory / _PORTS).read_text().splitlines()

    def _write_ports(self, guest: Guest, lines: Iterable[str]) -> None:
        offload(atomic_file.write, guest.directory / _PORTS, "".join(f"{line}\n" for line in lines))

    def stopped(self, guest: Guest) -> None:
        """Delete the pairs whose inner end did not return, because the kernel would do so only some time later."""
        for peer, tap, *_ in map(str.split, self._ports(guest)):
            if not _exists(peer):
                with suppress(DriverError):
                    machine.run("ip", "link", "delete", "dev", tap)


def _port_line(port: Port) -> str:
    return f"{port.peer} {port.tap} {port.mac} {port.mtu}"


def _exists(interface: str) -> bool:
    try:
        socket.if_nametoindex(interface)
    except OSError:
        return False
    return True
