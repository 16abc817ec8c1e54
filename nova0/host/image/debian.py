"""`nova0 image build debian`: a Debian cloud image made on this machine, of Debian's packages.

A root file system by mmdebstrap, with cloud-init, sshd and a login user by key, in one partition that grows with its
disk. GRUB is written into the gap before it; nothing is mounted. Only making the image; giving it to a cloud is the
caller's.
"""

from __future__ import annotations

import os
import platform
import shutil
import signal
import struct
import subprocess
import tempfile
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from nova0.host.image.tiny import reseed
from nova0.host.image.tiny.build import GUEST
from nova0.host.image.tiny.packages import RELEASE, CannotBuild, debian_keys
from nova0.objects import instant
from nova0.objects.architecture import canonical
from nova0.objects.capabilities import CONTAINER
from nova0.objects.nodes import VIRTUAL_ONLY_PROPERTY
from nova0.system import atomic_file
from nova0.system.packages import has_apt, install_hint, is_debian, os_release

USER = "debian"
PROPERTIES = {"os_distro": "debian", "os_admin_user": USER, "architecture": "x86_64"}
MACHINE_PROPERTIES = PROPERTIES | {instant.PROTOCOL_PROPERTY: instant.PROTOCOL, VIRTUAL_ONLY_PROPERTY: "true"}
PACKAGES = (
    "linux-image-cloud-amd64", "grub-pc-bin", "grub-common", "systemd-sysv", "dbus", "udev", "systemd-resolved",
    "netplan.io", "isc-dhcp-client", "cloud-init", "cloud-guest-utils", "fdisk", "openssh-server", "qemu-guest-agent",
    "sudo", "locales", "iproute2", "iputils-ping", "ca-certificates", "less", "vim-tiny",
)  # fmt: skip
# A container keeps udev, because cloud-init runs udevadm when it configures the network.
_ONLY_FOR_MACHINES = (
    "linux-image-cloud-amd64", "grub-pc-bin", "grub-common", "cloud-guest-utils", "fdisk", "qemu-guest-agent",
)  # fmt: skip
NEEDED = {"mmdebstrap": "mmdebstrap", "mke2fs": "e2fsprogs", "qemu-img": "qemu-utils", "chroot": "coreutils"}
FILES = {
    "etc/fstab": "LABEL=root / ext4 defaults,errors=remount-ro 0 1\n",
    "etc/hostname": "debian\n",
    "etc/machine-id": "",  # each guest makes its own
    "etc/default/locale": "LANG=C.UTF-8\n",
    "etc/cloud/cloud.cfg.d/90_nova0.cfg": (  # the locale that is there: another takes long to make
        "datasource_list: [ ConfigDrive, OpenStack, NoCloud, None ]\napt_preserve_sources_list: true\nlocale: C.UTF-8\n"
    ),
    "etc/systemd/system/systemd-resolved.service.d/nova0.conf": (
        "# cloud-init's local stage looks up an invalid name, for which a running resolver would wait on LLMNR.\n"
        "[Unit]\nAfter=cloud-init-local.service\nBefore=cloud-init.service cloud-init-network.service\n"
    ),
    "boot/grub/grub.cfg": (  # the links lead to the newest kernel, also after an upgrade
        "linux /vmlinuz root=LABEL=root ro init=/usr/lib/nova0/init console=tty0 console=ttyS0,115200\n"
        "initrd /initrd.img\nboot\n"
    ),
}
_SCRIPTS = Path(__file__).parent
_HIDE_BOOT_ID = """\
# The kernel chooses the boot ID when it is first read. udev must not do that in a template for instant servers.
if [ $$ = 1 ] && [ "$(cat /sys/class/dmi/id/product_sku 2>/dev/null)" = nova0-template ]; then
  mount -o bind /dev/null /proc/sys/kernel/random/boot_id
fi
"""
GRUB_MODULES = ("biosdisk", "part_msdos", "ext2", "linux", "normal", "configfile", "echo")
# what every GRUB of Debian's reads
EXT4 = "^metadata_csum_seed,^orphan_file,^64bit"
SECTOR, FIRST_SECTOR, GIB = 512, 2048, 1 << 30
SPARE_BYTES = 100 << 20  # for the first boot, before the partition has grown


def build(output_dir: Path, progress: Callable[[str], None] = lambda line: None) -> Path:
    """Make `output_dir`/debian.qcow2 (replaced only when all is well) of this machine's release, or of Debian 13 on
    another system. Needs root, and 3 GB for a while. Raises CannotBuild with a remedy."""
    if platform.machine() != "x86_64":
        raise CannotBuild("a Debian image can be built only on x86-64: use `nova0 image add debian`")
    with _work_directory(output_dir, NEEDED) as work:
        tree, disk = work / "tree", work / "disk.raw"
        _packages(tree, PACKAGES, progress)
        for name, text in FILES.items():
            atomic_file.write(tree / name, text, 0o644, sync=False)
            (tree / name).parent.chmod(0o755)
        _add_instant_support(tree)  # The guest takes a file that is newer than its first process for a modification.
        progress("building the boot loader")
        _run("chroot", str(tree), "grub-mkimage", "-O", "i386-pc", "-o", "/boot/grub/core.img",
             "-p", "(hd0,msdos1)/boot/grub", *GRUB_MODULES)  # fmt: skip
        progress("creating the disk")
        _disk(tree, disk)
        shutil.rmtree(tree)
        progress("compressing the disk")
        packed = work / "debian.qcow2"
        _run("qemu-img", "convert", "-c", "-O", "qcow2", str(disk), str(packed))
        packed.replace(output_dir / packed.name)
    made = output_dir / "debian.qcow2"
    progress(f"debian image ready: {made.stat().st_size / 1e6:.0f} MB in {output_dir}")
    return made


def _add_instant_support(tree: Path) -> None:
    """Install the first process, which lets the image stop as a template for instant servers."""
    atomic_file.write(tree / "etc/initramfs-tools/conf.d/nova0", _HIDE_BOOT_ID, 0o644, sync=False)
    _run("chroot", str(tree), "update-initramfs", "-u")
    (directory := tree / "usr/lib/nova0").mkdir()
    directory.chmod(0o755)
    atomic_file.write(directory / "init", _SCRIPTS.joinpath("debian_init.sh").read_bytes(), 0o755, sync=False)
    atomic_file.write(directory / "login.sh", _SCRIPTS.joinpath("debian_login.sh").read_bytes(), 0o644, sync=False)
    atomic_file.write(directory / "instant.sh", (GUEST / "instant.sh").read_bytes(), 0o644, sync=False)
    atomic_file.write(directory / "reseed", reseed.program(), 0o755, sync=False)


def container_properties() -> dict[str, str]:
    return PROPERTIES | {"architecture": canonical(platform.machine()), "hw_vm_mode": CONTAINER}


def build_container(output_dir: Path, progress: Callable[[str], None] = lambda line: None) -> Path:
    """Create debian.tar, the root file system of a container, and return it. This needs root. Raise CannotBuild."""
    with _work_directory(output_dir, {"mmdebstrap": "mmdebstrap"}) as work:
        tree, archive = work / "tree", work / "debian.tar"
        _packages(tree, [name for name in PACKAGES if name not in _ONLY_FOR_MACHINES], progress)
        for name, text in FILES.items():
            if not name.startswith(("boot/", "etc/fstab", "etc/systemd/")):
                atomic_file.write(tree / name, text, 0o644, sync=False)
        progress("creating the archive")
        _run("tar", "-cf", str(archive), "-C", str(tree), "--numeric-owner", "--xattrs", "--acls", ".")
        atomic_file.move(archive, output_dir / archive.name)
    return output_dir / archive.name


@contextmanager
def _work_directory(output_dir: Path, programs: dict[str, str]) -> Iterator[Path]:
    if os.geteuid() != 0:
        raise CannotBuild("building a Debian image requires root: use sudo")
    missing = [package for program, package in programs.items() if shutil.which(program) is None]
    if "mmdebstrap" in missing and not has_apt():
        raise CannotBuild(
            "mmdebstrap is missing, and this distribution does not use apt: build the image on Debian or Ubuntu with "
            "`nova0 image build debian --output DIR` (a container also needs --container), "
            "and add it here with `nova0 image add FILE`"
        )
    if missing:
        raise CannotBuild(f"required packages are missing: {install_hint(' '.join(missing))}")
    output_dir.mkdir(parents=True, exist_ok=True)
    work = Path(tempfile.mkdtemp(prefix=".debian-", dir=output_dir))
    work.chmod(0o755)  # apt downloads as a user of its own.
    try:
        yield work
    finally:
        shutil.rmtree(work, ignore_errors=True)


def _packages(tree: Path, packages: Sequence[str], progress: Callable[[str], None]) -> None:
    release = (os_release().get("VERSION_CODENAME") or "stable") if is_debian() else RELEASE
    progress(f"installing Debian {release}: {len(packages)} packages and their dependencies")
    keyring = [f"--keyring={debian_keys(tree.parent)}"] if has_apt() and not is_debian() else []
    command = ["mmdebstrap", "--mode=root", "--variant=minbase", *keyring,
               f"--include={','.join(packages)}", release, str(tree)]  # fmt: skip
    _run(*command, on_line=lambda line: progress(line[3:]) if line.startswith("I: ") else None)


def _run(*command: str, on_line: Callable[[str], None] = lambda line: None) -> None:
    """Run to its end; however this ends, so does the program, with all its children. Raises CannotBuild with its last
    words."""
    environment = {**os.environ, "LC_ALL": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"}
    process = subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        errors="replace", env=environment, start_new_session=True,
    )  # fmt: skip
    last: deque[str] = deque(maxlen=5)
    try:
        assert process.stdout is not None
        for line in process.stdout:
            last.append(line.strip())
            on_line(line.strip())
        process.wait()
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGTERM)
            process.wait()
    if process.returncode:
        raise CannotBuild(f"{command[0]} failed: {' / '.join(last) or process.returncode}")


def _disk(tree: Path, disk: Path) -> None:
    """One bootable partition with the tree's files, as many GiB as they need; GRUB before it."""
    used = sum(path.lstat().st_blocks * 512 for path in tree.rglob("*"))
    size = -(-(used + used // 8 + SPARE_BYTES) // GIB) * GIB
    sectors = size // SECTOR - FIRST_SECTOR
    boot = (tree / "usr/lib/grub/i386-pc/boot.img").read_bytes()
    core = (tree / "boot/grub/core.img").read_bytes()
    if len(core) > (FIRST_SECTOR - 1) * SECTOR:
        raise CannotBuild(f"GRUB's core image ({len(core)} bytes) is too large for the gap before the partition")
    with open(disk, "wb") as file:
        file.truncate(size)
    _run("mke2fs", "-q", "-t", "ext4", "-L", "root", "-O", EXT4, "-E", f"offset={FIRST_SECTOR * SECTOR}",
         "-d", str(tree), str(disk), f"{sectors // 2}k")  # fmt: skip
    partition = struct.pack("<B3sB3sII", 0x80, b"\xfe\xff\xff", 0x83, b"\xfe\xff\xff", FIRST_SECTOR, sectors)
    with open(disk, "r+b") as file:
        file.write(boot[:440] + os.urandom(4) + bytes(2) + partition + bytes(48) + b"\x55\xaa" + core)
