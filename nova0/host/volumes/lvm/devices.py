"""Opens logical volumes for unprivileged QEMU processes."""

from __future__ import annotations

import contextlib
import errno
import os
import posix
import secrets
import stat
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from nova0.host.disk import ownership
from nova0.host.volumes.lvm.thin_pool import MARGIN_BYTES, LogicalVolume, ThinPool
from nova0.objects.errors import VolumeError

NODES = Path("/dev/.nova0")  # The state directory may be mounted with nodev.


@dataclass
class ThinDisk:
    """Implements `serving.Disk`. `find` returns the logical volume, or None if there is none."""

    pool: ThinPool
    owner: ownership.Owner
    find: Callable[[], LogicalVolume | None]

    @contextlib.contextmanager
    def opened(self, flags: int = 0) -> Iterator[tuple[dict[str, Any], int]]:
        if (volume := self.find()) is None:
            raise VolumeError(f"the volume group {self.pool.group} has no logical volume with this volume's tags")
        if not self._is_active(volume):
            self.pool.activate(volume)
        with self._claimed(volume, flags) as descriptor:
            self.owner.descriptor(descriptor)
            device = {"driver": "host_device", "filename": f"/proc/self/fd/{descriptor}", "cache": {"direct": True}}
            yield {"driver": "raw", "offset": MARGIN_BYTES, "size": volume.size, "file": device}, descriptor

    def refuse_other_writer(self) -> None:
        if (volume := self.find()) and self._is_active(volume):
            with self._claimed(volume):
                return

    def _is_active(self, volume: LogicalVolume) -> bool:
        return os.path.exists(f"/dev/{self.pool.path_of(volume)}")

    @contextlib.contextmanager
    def _claimed(self, volume: LogicalVolume, flags: int = 0) -> Iterator[int]:
        """Open the device exclusively, until the descriptor is closed here and in the process that inherits it.

        The descriptor belongs to a device node without a name. A change of the owner of LVM's own node would expose
        the volume to every guest's QEMU, and udev would undo it."""
        path = f"/dev/{self.pool.path_of(volume)}"
        number, node = os.stat(path).st_rdev, NODES / secrets.token_hex(16)
        NODES.mkdir(mode=ownership.FOLDER, exist_ok=True)
        os.mknod(node, stat.S_IFBLK | ownership.FILE, number)
        try:
            descriptor = os.open(node, flags | os.O_DIRECT | os.O_EXCL)
        except OSError as error:
            if error.errno == errno.EBUSY:
                raise VolumeError(f"another program is using {path}: stop that program") from None
            raise
        finally:
            node.unlink()
        try:
            uuid = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}/dm/uuid").read_text().strip()
            if uuid != volume.uuid:
                raise VolumeError(f"{path} refers to another device: run `vgmknodes --refresh`")
            yield descriptor
        finally:
            posix.close(descriptor)
