"""Builds the deploy ramdisk from Debian's generic kernel, busybox and sfdisk."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from nova0.host.image.tiny import drivers, elf, packages
from nova0.host.image.tiny.packages import CannotBuild
from nova0.host.image.tiny.ramdisk import Ramdisk

# USB, Fibre Channel and iSCSI drivers are left out, so that a wipe reaches only the machine's own disks.
STORAGE = ("ahci", "nvme", "megaraid_sas", "mpt3sas", "smartpqi", "hpsa", "sd_mod", "virtio_pci", "virtio_blk")
NETWORK = ("e1000e", "igb", "igc", "ixgbe", "i40e", "ice", "bnxt_en", "tg3", "mlx5_core", "virtio_net")


@dataclass(frozen=True)
class Parts:
    loader: Path
    kernel: Path
    initrd: Path


def build(work: Path, progress: Callable[[str], None]) -> Parts:
    """Download the packages and write the files into `work`. Raise CannotBuild or OSError."""
    packages.require_apt()
    archive, tree, kernel = packages.Archive("amd64", work), work / "tree", _kernel_package()
    names = [kernel, "systemd-boot-efi", *archive.with_libraries(["busybox", "fdisk"])]
    progress(f"downloading {len(names)} packages")
    for package in archive.download(names, work / "archives"):
        packages.unpack(package, tree)
    version = kernel.removeprefix("linux-image-")
    progress(f"building the ramdisk for Linux {version}")
    ramdisk = Ramdisk()
    for directory in ("proc", "sys", "dev", "tmp"):
        ramdisk.directory(directory)
    ramdisk.device("dev/console", 5, 1)
    ramdisk.file("init", (Path(__file__).parent / "init.sh").read_bytes(), 0o755)
    for program in ("bin/busybox", "sbin/sfdisk"):
        _add_program(ramdisk, tree, program, _find(tree, program))
    _add_modules(ramdisk, _find(tree, f"modules/{version}/modules.builtin").parent)
    ramdisk.write(work / "initrd")
    return Parts(_find(tree, "systemd-bootx64.efi"), _find(tree, f"vmlinuz-{version}"), work / "initrd")


def _kernel_package() -> str:
    listing = subprocess.run(["apt-cache", "depends", "linux-image-amd64"], capture_output=True, text=True, check=False)
    if found := re.search(r"\blinux-image-[0-9]\S+", listing.stdout):
        return found[0]
    raise CannotBuild("apt does not know the package linux-image-amd64: run apt-get update on Debian for amd64")


def _find(tree: Path, name: str) -> Path:
    for path in sorted(tree.rglob(name)):
        if path.is_file() and path.resolve().is_relative_to(tree.resolve()):
            return path
    raise CannotBuild(f"the downloaded packages do not contain {name}")


def _add_program(ramdisk: Ramdisk, tree: Path, target: str, source: Path) -> None:
    """Add a program or library with the libraries that it needs."""
    ramdisk.file(target, source.read_bytes(), 0o755)
    for name in elf.needs(source):
        if (library := name if name.startswith("/") else f"lib/{name}") not in ramdisk:
            _add_program(ramdisk, tree, library, _find(tree, Path(name).name))


def _add_modules(ramdisk: Ramdisk, modules: Path) -> None:
    """Add the drivers, and a shell function that lists the module files for a device's modalias."""
    cases = []
    for driver in (*STORAGE, *NETWORK):
        order = {f"/lib/modules/{path.name.split('.')[0]}.ko": path for path in drivers.load_order(modules, (driver,))}
        content = b""
        for name, path in order.items():
            content = drivers.content(path)
            ramdisk.file(name, content)
        # The driver itself is last. It is absent if it is built into the kernel.
        if aliases := re.findall(rb"(?<=\0)alias=((?:pci|virtio|scsi):[\w*-]+)(?=\0)", content):
            cases.append(f"case $1 in {b'|'.join(aliases).decode()}) echo {' '.join(order)} ;; esac\n")
    ramdisk.file("lib/modules/match.sh", f"modules_for() {{\n{''.join(cases)}}}\n".encode())
