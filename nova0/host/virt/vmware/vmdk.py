"""Validates VMDK files from tenants and other hosts, and converts between them and raw files with qemu-img."""

from __future__ import annotations

import subprocess
from pathlib import Path

from nova0.disk_image import bounded
from nova0.host.disk import overlay
from nova0.host.virt.vmware.session import Failure
from nova0.objects.errors import DriverError, ImageUnusable
from nova0.system import programs

CONVERSION_TIMEOUT_S = 6 * 3600.0


def check(host: str, path: Path, size_gb: int) -> None:
    """Raise ImageUnusable unless the file is a self-contained VMDK of at most `size_gb` GiB. 0 allows any size."""
    with open(path, "rb") as file:
        header = file.read(20)
    # QEMU opens the files that a descriptor names if there is no sparse header, or if the header's capacity is zero.
    if header[:4] != b"KDMV" or not any(header[12:20]):
        raise ImageUnusable(
            f"{host}: checking the image failed: it is not a monolithicSparse or streamOptimized VMDK: convert it with "
            "`qemu-img convert -O vmdk`"
        )
    try:
        size = overlay.stands_alone(path, "vmdk")
    except (ImageUnusable, DriverError) as error:
        raise ImageUnusable(f"{host}: checking the image failed: {error.message}") from None
    if size_gb and size > size_gb * overlay.GIB:
        raise ImageUnusable(
            f"{host}: checking the image failed: it needs {size / overlay.GIB:.1f} GiB, but the flavor allows "
            f"{size_gb} GiB: use a larger flavor"
        )


def to_raw(source: Path, target: Path) -> None:
    """Convert a file that has passed `check`."""
    _convert("-f", "vmdk", "-O", "raw", str(source), str(target))


def from_raw(source: Path, target: Path) -> None:
    _convert("-f", "raw", "-O", "vmdk", "-o", "subformat=streamOptimized", str(source), str(target))


def _convert(*arguments: str) -> None:
    limits = ["prlimit", f"--as={bounded.MOST_MEMORY_BYTES}", "--core=0", "--", "setpriv", "--no-new-privs", "--"]
    try:
        done = programs.run([*limits, "qemu-img", "convert", *arguments], timeout_s=CONVERSION_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        raise Failure(f"qemu-img did not finish within {CONVERSION_TIMEOUT_S:.0f} s") from None
    if done.returncode:
        raise Failure(done.stderr.strip()[-500:] or f"qemu-img exited with status {done.returncode}")
