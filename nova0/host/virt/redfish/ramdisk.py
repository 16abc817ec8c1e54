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
# Modules that are joined by + are loaded together, in that order.
STORAGE = (
    "ahci", "ata_piix", "pata_atiixp", "pata_jmicron", "pata_marvell", "nvme", "vmd", "megaraid_sas", "mpt3sas",
    "mpi3mr", "mptsas", "smartpqi", "hpsa", "aacraid", "isci", "mvsas", "pm80xx", "arcmsr", "sd_mod",
    "mmc_block+sdhci_pci", "mmc_block+sdhci_acpi", "virtio_pci", "virtio_blk", "virtio_scsi",
)  # fmt: skip
NETWORK = (
    "e1000", "e1000e", "igb", "igc", "ixgbe", "i40e", "ice", "bnxt_en", "tg3", "bnx2", "crc32c_generic+bnx2x", "qede",
    "mlx4_core+mlx4_en", "mlx5_core", "realtek+r8169", "atlantic", "virtio_net",
)  # fmt: skip
# These NICs do not work without firmware, which is in Debian's component non-free-firmware.
FIRMWARE = {"bnx2": "firmware-bnx2", "bnx2x": "firmware-bnx2x", "qed": "firmware-qlogic"}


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
    for module, firmware in FIRMWARE.items():
        if _is_available(firmware):
            names.append(firmware)
        else:
            progress(f"apt does not know {firmware}, so {module} NICs will not work: enable non-free-firmware for them")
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
    _add_modules(ramdisk, tree, _find(tree, f"modules/{version}/modules.builtin").parent)
    ramdisk.write(work / "initrd")
    return Parts(_find(tree, "systemd-bootx64.efi"), _find(tree, f"vmlinuz-{version}"), work / "initrd")


def _kernel_package() -> str:
    listing = subprocess.run(["apt-cache", "depends", "linux-image-amd64"], capture_output=True, text=True, check=False)
    if found := re.search(r"\blinux-image-[0-9]\S+", listing.stdout):
        return found[0]
    raise CannotBuild("apt does not know the package linux-image-amd64: run apt-get update on Debian for amd64")


def _is_available(package: str) -> bool:
    listing = subprocess.run(["apt-cache", "show", package], capture_output=True, text=True, check=False)
    return "Filename:" in listing.stdout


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


def _add_modules(ramdisk: Ramdisk, tree: Path, modules: Path) -> None:
    """Add the drivers, and a shell function that lists the module files for a device's modalias."""
    cases = []
    for entry in (*STORAGE, *NETWORK):
        names, aliases, files = tuple(entry.split("+")), [], []
        for path in drivers.load_order(modules, names):  # This leaves out what is built into the kernel.
            name, content = path.name.split(".")[0], drivers.content(path)
            files.append(f"/lib/modules/{name}.ko")
            ramdisk.file(files[-1], content)
            if name.replace("-", "_") in names:
                aliases += re.findall(rb"(?<=\0)alias=((?:pci|virtio|scsi|acpi\*):[\w*:-]+)(?=\0)", content)
            for firmware in re.findall(rb"(?<=\0)firmware=([\w/.-]+)(?=\0)", content) if name in FIRMWARE else ():
                for found in tree.glob(f"**/lib/firmware/{firmware.decode()}"):
                    ramdisk.file(f"lib/firmware/{firmware.decode()}", found.read_bytes())
        if aliases:
            cases.append(f"case $1 in {b'|'.join(aliases).decode()}) echo {' '.join(files)} ;; esac\n")
    ramdisk.file("lib/modules/match.sh", f"modules_for() {{\n{''.join(cases)}}}\n".encode())
