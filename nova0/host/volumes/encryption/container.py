"""What an encrypted volume begins with, as an image that any driver takes: no driver sees a key, or a byte in clear."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Iterator
from pathlib import Path

from nova0.host.disk.copies import QemuImg
from nova0.host.disk.ownership import Owner
from nova0.host.volumes import storage_daemon
from nova0.host.volumes.driver import GIB, Check, Image
from nova0.host.volumes.encryption import luks, luks2
from nova0.objects.errors import DriverError, VolumeError
from nova0.objects.image import ImageRef
from nova0.objects.volume import LUKS_HEADER_BYTES, Volume, VolumeKey
from nova0.system import free_space, memfd
from nova0.system.threads import offload


@contextlib.contextmanager
def of(
    volume: Volume, key: VolumeKey, image: Image | None, scratch: Path, owner: Owner, check: Check
) -> Iterator[Image]:
    """The header, and after it the ciphertext of `image`. It is made at `scratch` when it is fetched."""

    def fetch() -> Path:
        scratch.parent.mkdir(mode=0o700, exist_ok=True)
        scratch.unlink(missing_ok=True)
        owner.file(scratch)
        try:
            with QemuImg(storage_daemon.apart(owner)) as qemu_img:
                _write(qemu_img, volume, key, image, scratch, check)
        except DriverError as error:
            raise VolumeError(error.message) from error
        return scratch

    name, size = (image.ref.name, image.ref.size) if image else ("(LUKS header)", 0)
    try:
        yield Image(ImageRef(id=volume.id, name=name, size=size, sha512="0" * 128, disk_format="qcow2"), fetch)
    finally:
        offload(scratch.unlink, missing_ok=True)


def _write(qemu_img: QemuImg, volume: Volume, key: VolumeKey, image: Image | None, target: Path, check: Check) -> None:
    source, size = image.open(qemu_img, volume.size_gb * GIB) if image else ("", 0)
    free_space.require("the encrypted image", (target, size))
    with memfd.holding(offload(luks.header, key)) as header, memfd.holding(luks.passphrase(key).encode()) as secret:
        os.ftruncate(header, LUKS_HEADER_BYTES + -(-size // luks.SECTOR) * luks.SECTOR)
        from_header, unlock = qemu_img.passed(header), f"secret,id=key,file={qemu_img.passed(secret)}"
        qemu_img.run(["convert", "-f", "raw", "-O", "qcow2", from_header, qemu_img.name(target)], check)
        if source:
            clear = {"driver": "luks", "key-secret": "key", "file": qemu_img.node(target, "qcow2")}
            qemu_img.run(
                ["convert", "--object", unlock, "-n", "-O", "luks", source, f"json:{json.dumps(clear)}"], check
            )
        if key.luks_version == 2:
            with memfd.holding(offload(luks2.header, key)) as header2:
                source = qemu_img.passed(header2)
                qemu_img.run(["convert", "-n", "-f", "raw", "-O", "qcow2", source, qemu_img.name(target)], check)
