"""Runs LXC's commands and the helper for a container."""

from __future__ import annotations

from pathlib import Path

from nova0.host.virt.lxc import disks as files
from nova0.host.virt.lxc import helper
from nova0.host.virt.lxc.disk_faults import DiskFaults
from nova0.host.virt.lxc.setup import Setup
from nova0.host.virt.supervised import machine
from nova0.host.virt.supervised.driver import Guest, SupervisedDriver
from nova0.objects.errors import DriverError
from nova0.system import programs
from nova0.system.container_ids import COMMON_ID

DIRECTORIES_CONFIG = "config-directories"  # A container runs with this configuration, unless it is missing or empty.


class ContainerControl(SupervisedDriver):
    """This is the part of the driver that its volumes, snapshots and sessions use."""

    def __init__(self, host: str, cluster_id: str, state_dir: Path, **addresses: str) -> None:
        super().__init__(host, cluster_id, state_dir, **addresses)
        self.disk_faults = DiskFaults(self)

    def lxc_command(self, command: str, guest: Guest) -> list[str]:
        special = guest.directory / DIRECTORIES_CONFIG
        return [
            f"lxc-{command}",
            "--lxcpath",
            helper.LXC_PATH,
            "--name",
            guest.uuid,
            "--rcfile",
            str(special if special.exists() and special.stat().st_size else guest.directory / "config"),
        ]

    def _lxc(self, command: str, guest: Guest, *options: str) -> str:
        return machine.run(*self.lxc_command(command, guest), *options)

    def running_id_of(self, guest: Guest) -> int:
        """Return the host's ID of the root user of a running container. Its disk has the IDs of `first_id_of`."""
        return COMMON_ID if Setup.of(guest).bindfs else self.first_id_of(guest)

    def init_pid(self, guest: Guest) -> str:
        """Return the host's process ID of the container's first process. Raise DriverError."""
        if not (pid := self._lxc("info", guest, "--pid", "--no-humanize").strip()).isdecimal():
            raise DriverError("the container is rebooting: try again")
        return pid

    def run_helper(self, guest: Guest, action: str, subject: str = "", timeout_s: float = files.TIMEOUT_S) -> None:
        """Apply a part of a running container's setup. `helper.main` lists the actions."""
        if action in ("attach", "detach"):
            self.disk_faults.refuse_if_waiting(guest)
        command = programs.python_module(helper.__name__)
        machine.run(*command, guest.directory, action, self.init_pid(guest), subject, timeout_s=timeout_s)
