"""Builds the tiny guest without a kernel: a tar archive for containers, or an ext4 file for User-Mode Linux."""

from __future__ import annotations

import platform
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from nova0.drivers.findings import Look
from nova0.host.image.tiny import packages
from nova0.host.image.tiny.build import GUEST, userland
from nova0.host.image.tiny.packages import CannotBuild
from nova0.objects.architecture import DEBIAN_NAMES, canonical
from nova0.objects.capabilities import CONTAINER
from nova0.system import atomic_file

PROGRAMS = ("bin/busybox", "usr/sbin/dropbear", "usr/bin/dropbearkey")
EXT4_SIZE = "64M"
MIN_RAM_MB = 64
_INITTAB = (
    "::sysinit:/etc/configure.sh\n"
    "console::respawn:/bin/getty -L 0 - vt100\n"
    "::ctrlaltdel:/bin/reboot\n"
    "::shutdown:/bin/mount -o remount,ro /\n"
)


def properties(vm_mode: str) -> dict[str, str]:
    return {"os_distro": "nova0-tiny", "architecture": canonical(platform.machine()), "hw_vm_mode": vm_mode}


def build(output_dir: Path, vm_mode: str, progress: Callable[[str], None] = lambda line: None) -> Path:
    """Create the image for this machine's architecture and return its file. This needs no root. Raise CannotBuild."""
    if (arch := DEBIAN_NAMES.get(canonical(platform.machine()))) is None:
        raise CannotBuild(f"the tiny image cannot be built for {platform.machine()}, only for amd64 and arm64")
    packages.require_apt()
    output_dir.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".tiny-", dir=output_dir) as scratch:
        work, source = Path(scratch), packages.Archive(arch, Path(scratch))
        names = source.with_libraries(["busybox-static", "dropbear-bin"])
        progress(f"downloading {len(names)} packages")
        for archive in source.download(names, work / "archives"):
            packages.unpack(archive, work / "tree")
        guest = userland(work / "tree", PROGRAMS, "console")
        guest.file("etc/inittab", _INITTAB.encode())
        guest.file("lib/modules/late", b"")
        guest.file("sbin/init", (GUEST / "root-init.sh").read_bytes(), 0o755)
        guest.write_tar(made := work / "tiny.tar")
        if vm_mode != CONTAINER:
            made = _ext4(made, work)
        atomic_file.move(made, output_dir / made.name)
    return output_dir / made.name


def _ext4(archive: Path, work: Path) -> Path:
    if (mke2fs := shutil.which("mke2fs", path=Look(work).search_path)) is None:
        raise CannotBuild("mke2fs was not found: install e2fsprogs")
    (root := work / "root").mkdir()
    disk = work / "tiny.ext4"
    for command in (["tar", "-xpf", archive, "-C", root], [mke2fs, "-q", "-t", "ext4", "-d", root, disk, EXT4_SIZE]):
        done = subprocess.run(list(map(str, command)), capture_output=True, text=True, check=False)
        if done.returncode:
            raise CannotBuild(f"creating the file system failed: {done.stderr.strip()}")
    return disk
