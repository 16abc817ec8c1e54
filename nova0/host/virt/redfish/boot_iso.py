"""Builds the UEFI boot CD of the deploy ramdisk, and copies it for a job with that job's kernel options."""

from __future__ import annotations

import errno
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from nova0.system import atomic_file

NAME = "ramdisk.iso"
OPTIONS = "console=ttyS0,115200 console=tty0 loglevel=5 printk.devkmsg=on no_timer_check scsi_mod.scan=sync"
# The boot entry ends with this text, which a copy replaces in place. An agent therefore needs no ISO or FAT tools.
PLACEHOLDER = b"nova0_options=".ljust(400, b"x")


def customize(template: Path, options: str, target: Path) -> None:
    """Write a copy of the CD that passes `options` to the kernel. Raise OSError."""
    content = template.read_bytes()
    if content.count(PLACEHOLDER) != 1 or len(options) > len(PLACEHOLDER):
        raise OSError(errno.EINVAL, f"{NAME} is damaged: run `nova0 node build`")
    atomic_file.write(target, content.replace(PLACEHOLDER, options.encode().ljust(len(PLACEHOLDER))), sync=False)


def build(target: Path, progress: Callable[[str], None] = lambda line: None) -> None:
    """Build the CD from Debian packages. It needs apt's package lists and mtools, but not root. Raise CannotBuild."""
    import pycdlib

    from nova0.host.image.tiny import CannotBuild
    from nova0.host.virt.redfish import ramdisk

    if shutil.which("mcopy") is None:
        raise CannotBuild("mcopy was not found: install mtools")
    try:
        target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=target.parent) as work:
            parts, partition = ramdisk.build(Path(work), progress), Path(work, "efi.img")
            write_efi_partition(
                partition, parts.loader, parts.kernel, parts.initrd, f"{OPTIONS} {PLACEHOLDER.decode()}"
            )
            iso = pycdlib.PyCdlib()
            iso.new(vol_ident="NOVA0_DEPLOY")
            iso.add_file(str(partition), "/EFI.IMG;1")
            iso.add_eltorito("/EFI.IMG;1", platform_id=0xEF, efi=True)
            with atomic_file.writing(target) as file:
                iso.write_fp(file)
            iso.close()
    except subprocess.CalledProcessError as error:
        raise CannotBuild(f"{error.cmd[0]} failed: {error.stderr.strip()}") from None
    except OSError as error:
        raise CannotBuild(f"building {target} failed: {error}") from None


def write_efi_partition(path: Path, loader: Path, kernel: Path, initrd: Path, options: str) -> None:
    """Write a FAT image in which systemd-boot starts this kernel."""
    entry = path.with_suffix(".conf")
    atomic_file.write(entry, f"linux /vmlinuz\ninitrd /initrd\noptions {options}\n", sync=False)
    files = {"EFI/BOOT/BOOTX64.EFI": loader, "vmlinuz": kernel, "initrd": initrd, "loader/entries/nova0.conf": entry}
    size_mb = (sum(one.stat().st_size for one in files.values()) >> 20) + 2

    def mtools(program: str, *arguments: str) -> None:
        subprocess.run([program, "-i", str(path), *arguments], check=True, capture_output=True, text=True)

    mtools("mformat", "-C", "-t", str(size_mb), "-h", "64", "-s", "32", "::")
    mtools("mmd", "::EFI", "::EFI/BOOT", "::loader", "::loader/entries")
    for name, source in files.items():
        mtools("mcopy", str(source), f"::{name}")
