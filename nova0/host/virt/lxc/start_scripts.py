"""Writes the commands that start.sh runs for a container."""

from __future__ import annotations

import shlex
from pathlib import Path

from nova0.host.virt.lxc import config, directories, out_of_memory
from nova0.host.virt.lxc import disks as files
from nova0.host.virt.lxc.control import DIRECTORIES_CONFIG, START_SCRIPT
from nova0.host.virt.lxc.setup import Setup
from nova0.host.virt.supervised.driver import Guest
from nova0.system import atomic_file, programs
from nova0.system.container_ids import COMMON_ID


def write(guest: Guest, setup: Setup, first_id: int) -> None:
    """Update the scripts before each start, because a restored snapshot may have changed the layout of the disk."""
    if setup.root_volume:  # Like an overlay, the mount has the IDs with which the container runs.
        has_overlay, mount = True, files.volume_mount_command(guest.directory, COMMON_ID if setup.bindfs else first_id)
    else:
        has_overlay = bool(files.image_of(disk := root_disk_of(guest)))
        mount = files.root_mount_command(disk, first_id, "common" if setup.bindfs and has_overlay else "write")
    stop = f"exec {shlex.join(programs.python_module(out_of_memory.__name__))}\n"
    launcher = directories.launcher(setup, has_overlay=has_overlay)
    plain = (guest.directory / "config").read_text()
    special = config.for_directories(plain, has_common_ids=bool(setup.bindfs)) if launcher else ""
    scripts = {"overlay": mount, "stop-hook": stop, DIRECTORIES_CONFIG: special, "launcher": launcher}
    for name, text in scripts.items():
        if not (path := guest.directory / name).exists() or path.read_text() != text:
            atomic_file.write(path, text, sync=False)


def current_command(guest: Guest) -> list[str]:
    """Return the container's command with the start.sh of this installation."""
    command = list(guest.definition.command)
    command[len(files.PRIVATE_MOUNTS)] = START_SCRIPT
    return command


def has_program(guest: Guest) -> bool:
    """Return whether start.sh gets the command of an OCI image."""
    return len(guest.definition.command) > len(files.PRIVATE_MOUNTS) + 3


def root_disk_of(guest: Guest) -> Path:
    """Return the disk that start.sh gets as its first argument."""
    return guest.directory / guest.definition.command[len(files.PRIVATE_MOUNTS) + 1]
