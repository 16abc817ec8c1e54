"""Mounts the root file system of a container from a volume. It is a program, and imports only the standard library.

The files on the volume have the IDs from 0, and an ID-mapped mount shows them with the IDs that the container has on
this host. The program must run in a private mount namespace.
"""

from __future__ import annotations

import fcntl
import json
import os
import signal
import sys
from typing import Any

from nova0.host.virt.lxc import loop_devices, volume_locks, volume_mount
from nova0.host.virt.lxc.namespaces import SETUP, run
from nova0.system import mounts
from nova0.system.container_ids import IDS

VOLUME, FILE = "volume", "file"


def main(kind: str, source: str, first_id: str, target: str) -> None:
    """Mount a root file system on `target`, with the host's IDs from `first_id`.

    For the kind VOLUME, `source` is a container's directory. For FILE, it is a new disk from which a volume is filled.
    """
    try:
        if kind == FILE:
            run("mount", "-t", "ext4", "-o", f"loop,nosuid,{volume_mount.OPTIONS}", source, target)
        else:
            os.chdir(source)
            with open(SETUP) as file:
                device = _open_device(json.load(file))
            run("mount", "-t", "ext4", "-o", f"rw,{volume_mount.OPTIONS}", loop_devices.path_of(device), target)
        mounts.remap(target, f"0 {first_id} {IDS}")
    except OSError as error:
        sys.exit(f"the root volume cannot be mounted: {error}")


def _open_device(setup: dict[str, Any]) -> int:
    """Return a descriptor of the volume's loop device. Its helper processes get mount namespaces of their own."""
    volume = setup["volumes"][setup["root_volume"]]
    key, namespace = volume_locks.key_of(volume["socket"]), os.open("/proc/self/ns/mnt", os.O_RDONLY)
    mounts.enter_private_namespace()
    try:
        device = volume_mount.find_or_serve(key, volume, setup, may_format=False)
    except OSError:
        if (server := volume_locks.take(key, volume_locks.SERVER, waits=False)) is not None:  # Nothing has it mounted.
            volume_mount.stop_daemons(volume["socket"], signal.SIGKILL)
            os.close(server)
        raise
    _stop_daemon_after_unmount(key, volume["socket"], volume_mount.lock_name(setup["root_volume"]))
    mounts.join(namespace)
    return device


def _stop_daemon_after_unmount(key: str, socket: str, lock_name: str) -> None:
    """Start a process that holds the attachment's lock until the volume has all data, unless that process exists."""
    lock = os.open(lock_name, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return
    if os.fork():
        return
    try:
        os.setsid()
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        os.closerange(0, lock)
        os.closerange(lock + 1, os.sysconf("SC_OPEN_MAX"))
        volume_locks.wait_for(key, volume_locks.SERVER)  # The disk server exits after the last unmount.
        volume_mount.stop_daemons(socket, signal.SIGTERM)
        os.close(lock)  # The next mount can begin only after this, and so starts a process of its own.
    finally:
        os._exit(0)
