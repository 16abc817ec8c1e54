"""Copies of a guest's disk that stand alone, made and grown by qemu-img.

A hypervisor that its guest broke out of may have written the disk's header. So qemu-img runs as the hypervisor's user,
on files that are that user's, and gets them as open descriptors. All raise DriverError, NoSpace, OSError.
"""

from __future__ import annotations

import json
import os
import stat
import subprocess
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from nova0.host.disk import file_server, overlay, ownership
from nova0.host.disk.ownership import Owner
from nova0.objects.errors import DriverError, NoSpace

LOOK_S = 0.5  # between two calls of `check`


def flatten(disk: Path, target: Path, owner: Owner, check: Callable[[], None]) -> None:
    """Write a disk that is not in use, with its base image, into `target`, which is there. What `check` raises ends
    it."""
    with QemuImg(owner) as qemu_img:
        source = qemu_img.chain(disk)
        qemu_img.copy_to_file([f"json:{json.dumps(source)}"], "qcow2", target, check)


def make_empty(target: Path, size_bytes: int, owner: Owner) -> None:
    """Make a disk of zeroes of `target`, which is there."""
    with QemuImg(owner) as qemu_img:
        qemu_img.run(["create", "-q", "-f", "qcow2", qemu_img.name(target), str(size_bytes)])


def grow(disk: Path, size_gb: int, owner: Owner) -> None:
    """Look into a copy that came from elsewhere, and make it `size_gb` GiB (0: as it is). Raises also ImageUnusable."""
    size, wanted = overlay.stands_alone(disk, "qcow2"), size_gb * overlay.GIB
    if 0 < wanted < size:
        raise DriverError(
            f"the disk is {size / overlay.GIB:.1f} GiB, but the flavor allows {size_gb} GiB: use a larger flavor"
        )
    if wanted > size:
        with QemuImg(owner) as qemu_img:
            qemu_img.run(["resize", "-q", "-f", "qcow2", qemu_img.name(disk), str(wanted)])


def extend(disk: Path, size_gb: int, owner: Owner) -> None:
    """Enlarge a guest's disk that is not in use, unless it is already that large."""
    if header_size(disk) < size_gb * overlay.GIB:
        with QemuImg(owner) as qemu_img:
            remove_bitmaps(qemu_img, disk)  # A bitmap that a crash has left inconsistent would prevent the resize.
            qemu_img.run(["resize", "-q", f"json:{json.dumps(qemu_img.chain(disk))}", f"{size_gb}G"])


def header_size(disk: Path) -> int:
    """Return the virtual size of a qcow2 file in bytes."""
    return int.from_bytes(ownership.read_at(disk, 24, 8))


def remove_bitmaps(qemu_img: QemuImg, disk: Path) -> None:
    """Remove all dirty bitmaps from a qcow2 file that is not in use."""
    if not int.from_bytes(ownership.read_at(disk, 88, 8)) & 1:  # This autoclear feature bit marks bitmaps.
        return
    name = "json:" + json.dumps({**qemu_img.node(disk, "qcow2"), "backing": None})
    for bitmap in json.loads(qemu_img.run(["info", "--output=json", name]))["format-specific"]["data"].get(
        "bitmaps", []
    ):
        qemu_img.run(["bitmap", "--remove", "--", name, bitmap["name"]])


def supports(qemu_img: str, driver: str) -> bool:
    """Return whether the program `qemu_img` has a block driver, which may be in a separate package."""
    try:
        return driver in subprocess.run([qemu_img, "--help"], capture_output=True, text=True, timeout=20).stdout.split()
    except (OSError, subprocess.TimeoutExpired):
        return False


class QemuImg(ExitStack):
    """Runs qemu-img as `owner`, on the files that were named to it."""

    def __init__(self, owner: Owner) -> None:
        super().__init__()
        self._owner, self.descriptors = owner, list[int]()

    def name(self, path: Path) -> str:
        descriptor = file_server.call(os.open, path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        self.callback(os.close, descriptor)
        status = file_server.call(lambda _: os.fstat(descriptor), path)
        if not stat.S_ISREG(status.st_mode) or status.st_uid != self._owner.uid:
            raise DriverError(f"{path} is not a file owned by the hypervisor's user: check who changed it")
        return self.passed(descriptor)

    def passed(self, descriptor: int) -> str:
        """The name of a file that the caller keeps open."""
        self.descriptors.append(descriptor)
        return f"/proc/self/fd/{descriptor}"

    def node(self, path: Path, disk_format: str) -> dict[str, Any]:
        return {"driver": disk_format, "file": {"driver": "file", "filename": self.name(path)}}

    def chain(self, disk: Path) -> dict[str, Any]:
        """Return the block node of a guest's disk together with its base image."""
        info = overlay.info(disk, "qcow2")
        source: dict[str, Any] = {**self.node(disk, "qcow2"), "backing": None}
        if base := info.get("full-backing-filename"):
            source["backing"] = self.node(Path(base), info.get("backing-filename-format", "raw"))
        return source

    def measure(self, source: list[str], check: Callable[[], None] = lambda: None) -> int:
        """Return the bytes of a copy of the disk that the arguments in `source` name."""
        return int(json.loads(self.run(["measure", "--output=json", "-O", "qcow2", *source], check))["required"])

    def copy_to_file(
        self, source: list[str], disk_format: str, target: Path, check: Callable[[], None], bypasses_cache: bool = False
    ) -> None:
        """Copy the disk that the arguments in `source` name into a file. Raise NotEnoughSpace at the reserve.

        A large copy that `bypasses_cache` needs less CPU time, and does not evict the cached data of running guests.
        """
        file_server.require_space("a copy of the disk", target, self.measure(source, check))

        def check_with_space() -> None:
            check()
            file_server.require_space("a copy of the disk", target)

        cache = ["-t", "none"] if bypasses_cache and file_server.supports_direct_io(target) else []
        self.run(["convert", *cache, "-O", disk_format, *source, self.name(target)], check_with_space)

    def run(self, words: list[str], check: Callable[[], None] = lambda: None, program: str = "qemu-img") -> bytes:
        """Run qemu-img or qemu-io and return its standard output. An error that `check` raises ends the program."""
        user = [f"--reuid={self._owner.uid}", f"--regid={self._owner.gid}", "--clear-groups"]
        command = ["setpriv", *([] if os.geteuid() else user), "--no-new-privs", "--pdeathsig=KILL", "--", program]
        with subprocess.Popen(
            [*command, *words],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            pass_fds=self.descriptors,
            cwd="/",
        ) as process:
            try:
                while process.poll() is None:
                    check()
                    with suppress(subprocess.TimeoutExpired):
                        process.communicate(timeout=LOOK_S)
                output, complaint = process.communicate()
                complaint += output if program == "qemu-io" else b""  # qemu-io prints its I/O errors there.
                why = complaint.decode(errors="replace").strip()[-300:]
            finally:
                process.kill()
        if "No space left" in why:
            raise NoSpace(f"{why}: a copy of the disk does not fit: free space on that host")
        if process.returncode:
            raise DriverError(why or f"{program} exited with status {process.returncode}")
        return output
