"""Runs each server as a User-Mode Linux kernel, which needs neither KVM nor libvirt.

The kernel is the host's `linux.uml`. The image is a raw file system without a partition table, which the host copies
and never mounts.
"""

from __future__ import annotations

import os
import re
import signal
import sys
from contextlib import suppress
from pathlib import Path
from typing import ClassVar

from nova0.host.disk import blank
from nova0.host.virt.driver import GuestDisks, disk_name
from nova0.host.virt.supervised import machine
from nova0.host.virt.supervised.driver import GIB, Guest, SupervisedDriver
from nova0.host.virt.uml import start
from nova0.objects.capabilities import UML, Capabilities, Operation
from nova0.objects.errors import DriverError, ImageUnusable
from nova0.objects.host import HostState
from nova0.objects.instance import Instance, blank_prefix
from nova0.objects.network.topology import Port
from nova0.system import atomic_file, sandbox
from nova0.system.threads import offload

MCONSOLE_TIMEOUT_S = 30.0
# The console is the monitor's terminal. cloud-init selects its data source by the variable product_name.
_ARGUMENTS = (
    "root=/dev/ubda",
    "rw",
    "quiet",
    "con=null",
    "ssl=null",
    "con0=fd:0,fd:1",
    'product_name="OpenStack Nova"',
)


class UmlDriver(SupervisedDriver):
    name: ClassVar[str] = "uml"
    formats: ClassVar[tuple[str, ...]] = ("raw",)
    export_format: ClassVar[str] = "raw"
    capabilities: ClassVar[Capabilities] = Capabilities(
        vm_mode=UML,
        operations=(
            Operation.PAUSE,
            Operation.REBUILD,
            Operation.SNAPSHOT,
            Operation.COLD_MIGRATION,
            Operation.CONSOLE_LOG,
            Operation.SERIAL_CONSOLE,
            Operation.SWAP_AND_EPHEMERAL_DISKS,
        ),
    )
    packages: ClassVar[dict[str, str]] = {
        "linux.uml": "user-mode-linux",
        "uml_mconsole": "uml-utilities",
        "bwrap": "bubblewrap",
        "setpriv": "util-linux",
    }
    first_id: ClassVar[int] = 0x7FF0_0000  # This is above the range of the lxc driver.
    ids_per_guest: ClassVar[int] = 1
    failure: ClassVar[str] = "its kernel panicked or was killed, and ended"
    _version = "0"

    def check(self) -> None:
        super().check()
        try:
            machine.run(*sandbox.command(self.first_id, [], ["true"]))
        except DriverError as error:
            raise DriverError(
                f"{self.host}: the sandbox of guests cannot start ({error.message}): {sandbox.namespace_remedy()}"
            ) from None

    def open(self) -> list[str]:
        notes = super().open()
        with self.step("reading the version of User-Mode Linux"):
            found = re.search(r"\d{1,4}\.\d{1,4}(\.\d{1,4})?", machine.run("linux.uml", "--version"))
        self._version = found[0] if found else "0"
        return notes

    def host_state(self) -> HostState:
        return machine.state(self.host, self.state_dir, "UML", self._version, UML)

    def build(self, guest: Guest, instance: Instance, disks: GuestDisks) -> list[str]:
        if instance.flavor.vcpus > 1:
            raise DriverError("User-Mode Linux has only one CPU: use a flavor with 1 vCPU")
        root = guest.disk(disk_name(instance.disk))
        if not root.exists():
            source, is_received = self.source_of_root(instance, disks)
            if source.stat().st_size > (size := instance.flavor.root_gb * GIB or source.stat().st_size):
                raise ImageUnusable(f"the disk is larger than {instance.flavor.root_gb} GiB: use a larger flavor")
            self._import(source, root, size, is_received)
        arguments = [f"mem={instance.flavor.memory_mb}M", f"ubda={root.name}", *_ARGUMENTS]
        for one in instance.blank_disks:
            received = disks.of(instance, one)
            disk = guest.disk(received.name)
            if not disk.exists() and received.exists():
                self._import(received, disk, one.size_mb << 20, True)
            elif not disk.exists():
                blank.make_raw(part := disk.with_suffix(".part.img"), one, blank.label_of(instance, one))
                offload(atomic_file.move, part, disk)
            arguments.append(f"ubd{one.device[-1]}={disk.name}")
        arguments += [f"vec{n}:{port.tap},mac={port.mac},mtu={port.mtu}" for n, port in enumerate(instance.ports)]
        return [sys.executable, "-I", "-S", start.__file__, str(self.first_id_of(guest)), *arguments]

    def _import(self, source: Path, disk: Path, size: int, is_received: bool) -> None:
        _copy(source, part := disk.with_suffix(".part.img"))
        os.truncate(part, size)
        offload(atomic_file.move, part, disk)
        if is_received:
            offload(source.unlink)

    def copy_disk(self, guest: Guest, disk: Path, target: Path) -> None:
        _copy(disk, target)

    def grow_disk(self, copy: Path, size_gb: int) -> None:
        """Check the size of a received disk. `build` extends it."""
        if size_gb and copy.stat().st_size > size_gb * GIB:
            raise ImageUnusable(f"{self.host}: importing a disk: the copy is larger than {size_gb} GiB")

    def drop_disk(self, uuid: str, disk: str) -> None:
        super().drop_disk(uuid, disk)
        for path in (self.directory / uuid).glob(f"disk-{blank_prefix(disk)}??.img"):
            offload(path.unlink)

    def mend(self, uuid: str, taps: list[str]) -> list[str]:
        return [f"the guest has no network, because its tap {tap} was deleted" for tap in taps]

    def attach_interface(self, instance: Instance, port: Port) -> None:
        """Refuse new ports. Accept an existing port, because the host attaches it again after recreating its tap."""
        if not any(f":{port.tap}," in word for word in self.guest(instance.uuid).definition.command):
            super().attach_interface(instance, port)

    def _sandbox(self, guest: Guest) -> int:
        """Return the ID of the first process of the guest's PID namespace."""
        pid, own = guest.monitor, os.readlink("/proc/self/ns/pid")
        with suppress(OSError):
            while pid := machine.child_of(pid):  # The depth is smaller for a guest that an earlier release started.
                if os.readlink(f"/proc/{pid}/ns/pid") != own:
                    return pid
        raise DriverError("the guest is not running")

    def _mconsole(self, guest: Guest, request: str) -> None:
        """Send a request from inside the sandbox, because the guest controls the socket and its directory."""
        user = self.first_id_of(guest)
        enter = ("nsenter", "-t", self._sandbox(guest), "-m", "-n", "-p", "-S", user, "-G", user)
        answer = machine.run(*enter, "uml_mconsole", start.MCONSOLE, request, timeout_s=MCONSOLE_TIMEOUT_S)
        if not answer.startswith("OK"):
            raise DriverError(f"the kernel refused the request {request!r}: {machine.summary(answer)}")

    def has_started(self, guest: Guest) -> bool:
        try:
            if not os.path.lexists(f"/proc/{self._sandbox(guest)}/root{start.MCONSOLE}"):
                return False
            self._mconsole(guest, "version")
        except DriverError:
            return False
        return True

    def request_shutdown(self, guest: Guest) -> None:
        """Press Ctrl-Alt-Del, since there is no power button. The monitor turns the reboot into a stop."""
        self._mconsole(guest, "cad")

    def kill(self, guest: Guest) -> None:
        os.kill(self._sandbox(guest), signal.SIGKILL)

    def set_paused(self, guest: Guest, is_paused: bool) -> None:
        self._mconsole(guest, "stop" if is_paused else "go")


def _copy(source: Path, target: Path) -> None:
    machine.run("cp", "--reflink=auto", "--sparse=always", "--", source, target, timeout_s=None)
