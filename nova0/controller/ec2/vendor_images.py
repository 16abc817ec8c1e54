"""The accounts and names under which Amazon, Canonical and Debian publish their images on AWS."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from itertools import product
from typing import NamedTuple

MAX_BUILDS = 4  # This limits the build numbers that are taken from one request.
_BUILD = re.compile(r"(?<![a-z0-9])(?:2\.0\.|20[0-9]{2})[0-9.]{0,20}(?:-[0-9]{3,4})?")
_UBUNTU = {
    "-gp3": "noble-24.04 resolute-26.04 questing-25.10 plucky-25.04 oracular-24.10 mantic-23.10",
    "": "jammy-22.04 lunar-23.04 focal-20.04 bionic-18.04 xenial-16.04 trusty-14.04",
}


class Family(NamedTuple):
    """A series of images. `word` is a part of their names that shows that a name filter asks for them."""

    distribution: str
    owner: str
    word: str
    x86: str
    build: str
    templates: list[str]

    def names(self, patterns: Collection[str]) -> Iterator[str]:
        """Yield the images' names, those for x86 first. Any build number that a name filter contains exists too."""
        builds = [self.build, *_BUILD.findall(" ".join(patterns))[:MAX_BUILDS]]
        for arch, build, template in product((self.x86, "arm64"), builds, self.templates):
            yield template.replace("ARCH", arch).replace("BUILD", build)


_AL2023 = [
    f"al2023-ami-{kind}BUILD-kernel-{kernel}-ARCH" for kind in ("", "minimal-") for kernel in ("6.1", "6.12", "6.18")
]
_AL2 = [
    f"amzn2-ami-{kind}hvm-BUILD-ARCH-{disk}" for kind in ("", "kernel-5.10-", "minimal-") for disk in ("gp2", "ebs")
]
_AL1 = ["amzn-ami-hvm-BUILD-ARCH-gp2", "amzn-ami-hvm-BUILD-ARCH-ebs", "amzn-ami-minimal-hvm-BUILD-ARCH-ebs"]
_CANONICAL = [
    f"{prefix}/images/hvm-ssd{disk}/ubuntu-{release}-ARCH-{kind}-BUILD"
    for prefix, kind in (("ubuntu", "server"), ("ubuntu-minimal", "minimal"))
    for disk, releases in _UBUNTU.items()
    for release in releases.split()
]
_DEBIAN = [f"debian-{release}-{kind}ARCH-BUILD" for kind in ("", "backports-") for release in (13, 12, 11, 10)]
_FAMILIES = (
    Family("amazonlinux", "137112412989", "al2023", "x86_64", "2023.10.20260101.0", _AL2023),
    Family("amazonlinux", "137112412989", "amzn", "x86_64", "2.0.20260101.0", _AL2),
    Family("amazonlinux", "137112412989", "amzn", "x86_64", "2018.03.0.20231218.0", _AL1),
    Family("ubuntu", "099720109477", "ubuntu", "amd64", "20260101", _CANONICAL),
    Family("debian", "136693071363", "debian-", "amd64", "20260101-2000", _DEBIAN),
)


def requested(owners: Collection[str], patterns: Collection[str]) -> list[Family]:
    """Return the families that a search asks for, by their account or in a name filter."""
    return [one for one in _FAMILIES if one.owner in owners or any(one.word in pattern for pattern in patterns)]


def volume_type(name: str) -> str:
    """Return the type of the root volume that AWS shows for an image."""
    return "standard" if name.endswith("-ebs") else "gp3" if re.search("gp3|^al2023|^debian-1[2-9]", name) else "gp2"
