"""Builds the command that installs a missing package with this machine's package manager."""

from __future__ import annotations

from pathlib import Path

# The code names packages as Debian does. These packages have other names on Fedora and its relatives.
_DNF_NAMES = {
    "conntrack": "conntrack-tools",
    "dnsmasq-base": "dnsmasq",
    "iproute2": "iproute iproute-tc",
    "ipxe-qemu": "ipxe-roms-qemu",
    "libguestfs0": "libguestfs libguestfs-xfs",
    "libvirt-daemon": "libvirt-daemon-kvm",
    "libvirt-daemon-system": "libvirt-daemon-kvm",
    "mount": "util-linux",
    "openssh-client": "openssh-clients",
    "ovmf": "edk2-ovmf",
    "python3-venv": "python3",
    "qemu-efi-aarch64": "edk2-aarch64",
    "qemu-system-arm": "qemu-kvm",
    "qemu-system-common": "qemu-img",
    "qemu-system-x86": "qemu-kvm",
    "qemu-utils": "qemu-img",
}


def install_hint(package: str, root: Path = Path("/")) -> str:
    """Return the command that installs the package that Debian calls `package`, or advice on an unknown system."""
    if _family(root) & {"fedora", "rhel"}:
        return f"dnf install {local_name(package, root)}"
    if has_apt(root):
        return f"apt-get install --no-install-recommends {package}"
    return f"install your distribution's equivalent of the Debian package {package}"


def local_name(package: str, root: Path = Path("/")) -> str:
    """Return this distribution's names for Debian packages, which are separated by spaces."""
    names = _DNF_NAMES if _family(root) & {"fedora", "rhel"} else {}
    return " ".join(names.get(name, name) for name in package.split())


def qemu_protocol_hint(protocol: str, root: Path = Path("/")) -> str:
    """Return how to add the block driver "rbd" or "iscsi" to QEMU. Only Debian has one package for both."""
    family = _family(root)
    if "rhel" not in family:
        return install_hint(f"qemu-block-{protocol}" if "fedora" in family else "qemu-block-extra", root)
    if protocol == "iscsi":
        return "Red Hat's QEMU has no iSCSI driver, so use another volume driver on this host, such as lvm"
    return install_hint(f"qemu-kvm-block-{protocol}", root)


def has_apt(root: Path = Path("/")) -> bool:
    """Return whether the distribution is Debian or one of its derivatives."""
    return bool(_family(root) & {"debian", "ubuntu"})


def is_debian() -> bool:
    """Return whether this machine runs Debian itself, and not a derivative such as Ubuntu."""
    return os_release().get("ID") == "debian"


def os_release(root: Path = Path("/")) -> dict[str, str]:
    """Return the variables of os-release(5), or nothing if the machine has no such file."""
    for name in ("etc/os-release", "usr/lib/os-release"):
        try:
            lines = (root / name).read_text(errors="replace").splitlines()
        except OSError:
            continue
        return {key: value.strip().strip("\"'") for key, _, value in (line.partition("=") for line in lines)}
    return {}


def _family(root: Path) -> set[str]:
    """Return the words of ID and ID_LIKE in os-release(5)."""
    release = os_release(root)
    return {word for key in ("ID", "ID_LIKE") for word in release.get(key, "").split()}
