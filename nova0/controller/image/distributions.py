"""Short names for the distributions' own cloud images: where each lies, and where its checksum.

One entry for each distribution; a new release is a word in `versions`.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

from nova0.objects.architecture import AARCH64, DEBIAN_NAMES, X86_64
from nova0.objects.nodes import VIRTUAL_ONLY_PROPERTY

MIN_RAM_MB = 256  # A guest with less memory cannot run cloud-init.
MAX_TEXT_BYTES = 4 << 20  # The limit for a directory listing or a checksum file.


class Unavailable(Exception):
    """A distribution has no such image, or no checksum for it. The message is meant for the user."""


@dataclass(frozen=True, kw_only=True)
class Release:
    """The newest build of one version of a distribution."""

    url: str
    checksum: str
    properties: dict[str, str]


@dataclass(frozen=True, kw_only=True)
class Distribution:
    """The location of a distribution's images. `filled` replaces the fields in `folder`, `image` and `sums`.

    A * matches the part that changes with each build, and the newest matching file in the directory is used.
    Alternative patterns are separated by spaces.
    """

    title: str
    versions: tuple[str, ...]  # the first is meant by the bare name
    site: str  # what a mirror stands in for
    folder: str
    image: str
    sums: str
    user: str  # who logs in by key
    size_mb: int  # about
    codes: dict[str, str] = field(default_factory=dict)  # version -> the release's other name
    architectures: tuple[str, ...] = (X86_64, AARCH64)
    properties: dict[str, str] = field(default_factory=dict)  # These add to the usual image properties or replace them.


_DEBIAN_CODES = {"13": "trixie", "12": "bookworm", "11": "bullseye"}
DISTRIBUTIONS = {
    "almalinux": Distribution(
        title="AlmaLinux",
        versions=("9", "10", "8"),  # 10 wants a processor of 2013 or later (x86-64-v3)
        site="https://repo.almalinux.org",
        folder="/almalinux/{version}/cloud/{arch}/images/",
        image="AlmaLinux-{version}-GenericCloud-latest.{arch}.qcow2",
        sums="CHECKSUM",
        user="almalinux",
        size_mb=560,
    ),
    "alpine": Distribution(
        title="Alpine",
        versions=("3.24", "3.23", "3.22"),
        site="https://dl-cdn.alpinelinux.org",
        folder="/alpine/v{version}/releases/cloud/",
        image="alpine-{version}.*-{arch}-cloudinit-r*.qcow2 alpine-{version}.*-{arch}-{firmware}-cloudinit-r*.qcow2 "
        "generic_alpine-{version}.*-{arch}-{firmware}-cloudinit-r*.qcow2",  # as they were called in turn
        sums="{image}.sha512",
        user="alpine",
        size_mb=180,
    ),
    "arch": Distribution(
        title="Arch Linux",
        versions=("latest",),
        site="https://geo.mirror.pkgbuild.com",
        folder="/images/{version}/",
        image="Arch-Linux-x86_64-cloudimg.qcow2",
        sums="{image}.SHA256",
        user="arch",
        size_mb=530,
        architectures=(X86_64,),
    ),
    "centos": Distribution(
        title="CentOS Stream",
        versions=("9", "10"),
        site="https://cloud.centos.org",
        folder="/centos/{version}-stream/{arch}/images/",
        image="CentOS-Stream-GenericCloud-{version}-latest.{arch}.qcow2",
        sums="{image}.SHA256SUM",
        user="cloud-user",
        size_mb=1000,
    ),
    "debian": Distribution(
        title="Debian",
        versions=tuple(_DEBIAN_CODES),
        site="https://cloud.debian.org",
        folder="/images/cloud/{code}/latest/",
        image="debian-{version}-genericcloud-{debian_arch}.qcow2",
        sums="SHA512SUMS",
        user="debian",
        size_mb=340,
        codes=_DEBIAN_CODES,
        properties={VIRTUAL_ONLY_PROPERTY: "true"},
    ),
    "debian-hw": Distribution(
        title="Debian for hardware",
        versions=tuple(_DEBIAN_CODES),
        site="https://cloud.debian.org",
        folder="/images/cloud/{code}/latest/",
        image="debian-{version}-generic-{debian_arch}.qcow2",
        sums="SHA512SUMS",
        user="debian",
        size_mb=430,
        codes=_DEBIAN_CODES,
        properties={"os_distro": "debian"},
    ),
    "fedora": Distribution(
        title="Fedora",
        versions=("45", "44", "43"),
        site="https://dl.fedoraproject.org",
        folder="/pub/fedora/linux/releases/{version}/Cloud/{arch}/images/",
        image="Fedora-Cloud-Base-Generic-{version}-*.{arch}.qcow2",
        sums="Fedora-Cloud-{version}-*-{arch}-CHECKSUM",
        user="fedora",
        size_mb=540,
    ),
    "rocky": Distribution(
        title="Rocky Linux",
        versions=("9", "10", "8"),
        site="https://dl.rockylinux.org",
        folder="/pub/rocky/{version}/images/{arch}/",
        image="Rocky-{version}-GenericCloud-Base.latest.{arch}.qcow2",
        sums="{image}.CHECKSUM",
        user="rocky",
        size_mb=560,
    ),
    "ubuntu": Distribution(
        title="Ubuntu",
        versions=("26.04", "24.04", "22.04"),
        site="https://cloud-images.ubuntu.com",
        folder="/releases/{version}/release/",
        image="ubuntu-{version}-server-cloudimg-{debian_arch}.img",
        sums="SHA256SUMS",
        user="ubuntu",
        size_mb=620,
        codes={"26.04": "resolute", "24.04": "noble", "22.04": "jammy"},
    ),
}

_LINES = (  # `sha256sum`, `sha256sum --tag`, the sum alone
    re.compile(r"(?P<sum>[0-9a-fA-F]{128}|[0-9a-fA-F]{64}) [ *](?P<name>[^\s]+)"),
    re.compile(r"SHA(?:256|512) \((?P<name>[^()\s]+)\) = (?P<sum>[0-9a-fA-F]{128}|[0-9a-fA-F]{64})"),
    re.compile(r"(?P<sum>[0-9a-fA-F]{128}|[0-9a-fA-F]{64})(?P<name>)"),
)
_LINK = re.compile(r'href="([^"<>?#]{1,300})"')


def find(name: str) -> tuple[Distribution, str] | None:
    """debian, debian/12 or debian/bookworm -> its entry and the version; None for what is no short name. Raises
    Unavailable for a version that the entry does not have."""
    word, slash, wanted = name.lower().partition("/")
    entry = DISTRIBUTIONS.get(word)
    if entry is None:
        return None
    if not slash:
        return entry, entry.versions[0]
    for version in entry.versions:
        if wanted in (version, entry.codes.get(version)):
            return entry, version
    raise Unavailable(f"unknown version {name}: choose from {', '.join(f'{word}/{known}' for known in entry.versions)}")


def locate(name: str, mirror: str | None, arch: str, read: Callable[[str], str]) -> Release:
    """Find the image and the checksum for a short name. `read` returns the text at a URL. Raise Unavailable."""
    if (known := find(name)) is None:
        raise Unavailable(f"unknown distribution {name}: choose from {', '.join(DISTRIBUTIONS)}")
    entry, version = known
    if arch not in entry.architectures:
        raise Unavailable(f"{name} publishes no cloud image for {arch}: choose another from `nova0 image add --list`")
    folder, image, sums = filled(entry, version, arch)
    base = (mirror or entry.site).rstrip("/") + folder
    listing = read(base) if "*" in image + sums else ""
    image = newest(image, listing) if "*" in image else image
    if not image:
        raise Unavailable(f"{base} lists no image of {name}: find the image on that site and add it by URL")
    sums = sums.replace("{image}", image)
    sums = newest(sums, listing) if "*" in sums else sums
    checksum = sum_of(image, read(base + sums)) if sums else ""
    if not checksum:
        raise Unavailable(f"{base}{sums} has no checksum of {image}: nothing was fetched")
    properties = {
        "os_distro": name.lower().partition("/")[0],
        "os_version": version,
        "os_admin_user": entry.user,
        "architecture": arch,
    }
    return Release(url=base + image, checksum=checksum, properties=properties | entry.properties)


def filled(entry: Distribution, version: str, arch: str = X86_64) -> tuple[str, str, str]:
    """(folder, image, sums) of that version; {image} is left standing in the last."""
    words = {"version": version, "code": entry.codes.get(version, version), "image": "{image}"}
    words |= {"arch": arch, "debian_arch": DEBIAN_NAMES[arch], "firmware": "bios" if arch == X86_64 else "uefi"}
    return entry.folder.format(**words), entry.image.format(**words), entry.sums.format(**words)


def newest(kinds: str, listing: str) -> str:
    """The file of these kinds with the highest numbers among the links of a folder's page; "" where there is none."""
    names = {link.removeprefix("./") for link in _LINK.findall(listing)}
    found = [name for name in names if "/" not in name and any(fnmatchcase(name, kind) for kind in kinds.split())]
    return max(found, key=_numbers, default="")


def _numbers(name: str) -> list[int]:
    return [int(number) for number in re.findall(r"[0-9]{1,18}", name)]


def sum_of(name: str, text: str) -> str:
    """The checksum (SHA-256 or SHA-512, in hex) that a file of checksums has of the file `name`, or its only one: some
    name the build and not the link to it. "" where there is none."""
    found: dict[str, str] = {}
    for line in text.splitlines():
        for form in _LINES:
            if match := form.fullmatch(line.strip()):
                found[match["name"].removeprefix("./").rpartition("/")[2]] = match["sum"].lower()
                break
    if name in found:
        return found[name]
    return next(iter(found.values())) if len(found) == 1 else ""
