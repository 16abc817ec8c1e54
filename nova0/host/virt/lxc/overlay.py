"""Mounts a container's disk over its shared image. It is a program, and imports only the standard library.

It must run in a private mount namespace. DESIGN.md describes the two layouts of a disk.
"""

from __future__ import annotations

import os
import sys

from nova0.host.virt.lxc import root_disk
from nova0.host.virt.lxc.namespaces import run
from nova0.system import mounts
from nova0.system.container_ids import IDS

IMAGE_OWNER = 0x7FA0_0000  # The files of all shared images have the IDs from here, which follow those of the last slot.
DEVICE_SUFFIX = ".device"  # The file with this suffix beside the mount point has the number of the disk's loop device.
# An index would keep the image's hard links together, but a copy of the disk could then not be read as a lower layer.
_OPTIONS = "nodev,index=off,redirect_dir=on,metacopy=on,xino=on"


def main(disk: str, image: str, first_id: str, mode: str, target: str) -> None:
    """Mount the merged files on `target`. The mode is `read`, `write`, or the bytes that a new disk must reserve."""
    try:
        _mount(disk, image, int(first_id), mode, target)
    except OSError as error:
        sys.exit(str(error))


def _mount(disk: str, image: str, first_id: int, mode: str, target: str) -> None:
    own, unmapped, lower = (f"{target}.{name}" for name in ("disk", "unmapped", "image"))
    for path in (own, unmapped, lower):
        os.mkdir(path, 0o700)
    root_disk.mount(disk, own, for_container=mode == "write")
    run("mount", "-t", "ext4", "-o", "loop,nodev,ro", image, unmapped)  # All containers get the same loop device.
    root = os.open(f"{unmapped}/root", os.O_PATH)
    mounts.attach(mounts.clone(root, user_namespace=_id_mapping(first_id)), lower)
    os.close(root)
    if mode.isdecimal():
        _initialize(own, os.stat(lower), int(mode))
    layers = f"lowerdir={lower},upperdir={own}/changes,workdir={own}/work"
    if mode == "read":  # A running container may have the directory as its upper layer.
        layers = f"ro,nosuid,lowerdir={own}/changes:{lower}"
    run("mount", "-t", "overlay", "-o", f"{_OPTIONS},{layers}", "overlay", target)
    with open(target + DEVICE_SUFFIX, "w") as file:
        file.write(str(os.stat(own).st_dev))
    for path in (own, unmapped, lower):  # The overlay has its own references.
        mounts.unmount(path)


def _initialize(own: str, root: os.stat_result, reserved_bytes: int) -> None:
    """Prepare a new disk. The image's size is reserved, so that the merged files fit into a disk of this size."""
    os.mkdir(f"{own}/work", 0o700)
    os.mkdir(changes := f"{own}/changes")
    os.chown(changes, root.st_uid, root.st_gid)
    os.chmod(changes, root.st_mode)
    with open(f"{own}/reserved", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, reserved_bytes)  # This writes no data, so it uses no space on the host.


def _id_mapping(first_id: int) -> int:
    """Return the descriptor of a user namespace that maps the IDs of a shared image to those of a container."""
    (is_ready, ready), (is_done, done) = os.pipe(), os.pipe()
    if not (pid := os.fork()):
        try:
            os.close(done)
            mounts.unshare(mounts.NEW_USERS)
            os.close(ready)
            os.read(is_done, 1)
        finally:
            os._exit(0)
    os.close(ready)
    os.read(is_ready, 1)
    for name in ("uid_map", "gid_map"):
        with open(f"/proc/{pid}/{name}", "w") as file:
            file.write(f"{IMAGE_OWNER} {first_id} {IDS}")
    namespace = os.open(f"/proc/{pid}/ns/user", os.O_RDONLY)
    os.close(done)
    os.waitpid(pid, 0)
    return namespace
