"""Mounts a container's disk over its shared image. It is a program, and imports only the standard library.

It must run in a private mount namespace. DESIGN.md describes the two layouts of a disk.
"""

from __future__ import annotations

import os
import sys

from nova0.host.virt.lxc import root_disk
from nova0.host.virt.lxc.namespaces import run
from nova0.system import mounts
from nova0.system.container_ids import COMMON_ID, IDS

IMAGE_OWNER = 0x7FA0_0000  # The files of all shared images have the IDs from here, which follow those of the last slot.
DEVICE_SUFFIX = ".device"  # The file with this suffix beside the mount point has the number of the disk's loop device.
# An index would keep the image's hard links together, but a copy of the disk could then not be read as a lower layer.
_OPTIONS = "nodev,index=off,redirect_dir=on,metacopy=on,xino=on"


def main(disk: str, image: str, first_id: str, mode: str, target: str) -> None:
    """Mount the merged files on `target`. The mode is `read`, `write`, or the bytes that a new disk must reserve.

    With the mode `common`, the container writes too, but runs with COMMON_ID in place of the IDs on its disk.
    """
    try:
        if mode == "common":
            _mount(disk, image, int(first_id), COMMON_ID, "write", target)
        else:
            _mount(disk, image, int(first_id), int(first_id), mode, target)
    except OSError as error:
        sys.exit(str(error))


def _mount(disk: str, image: str, first_id: int, shown_id: int, mode: str, target: str) -> None:
    own, unmapped, lower = (f"{target}.{name}" for name in ("disk", "unmapped", "image"))
    for path in (own, unmapped, lower):
        os.mkdir(path, 0o700)
    root_disk.mount(disk, own, for_container=mode == "write")
    run("mount", "-t", "ext4", "-o", "loop,nodev,ro", image, unmapped)  # All containers get the same loop device.
    root = os.open(f"{unmapped}/root", os.O_PATH)
    mounts.attach(mounts.clone(root, user_namespace=mounts.id_mapping(f"{IMAGE_OWNER} {shown_id} {IDS}")), lower)
    os.close(root)
    if shown_id != first_id:  # The kernel works in the upper layer as the host's root.
        mounts.remap(own, f"0 0 1\n{first_id} {shown_id} {IDS}")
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
