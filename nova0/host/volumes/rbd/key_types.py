"""Checks that this host's Ceph client can read the keys that nova0 creates for attachments and copies."""

from __future__ import annotations

import re
import subprocess

from nova0.drivers.findings import WARNING, Finding, Look
from nova0.system import programs

VERSION_TIMEOUT_S = 20.0


def reads_aes256k(version: tuple[int, ...]) -> bool:
    """Return whether a release of Ceph knows the key type that fixes CVE-2025-30156."""
    return (19, 2, 6) <= version < (20,) or version >= (20, 2, 4)


def findings(key_type: str, look: Look) -> list[Finding]:
    """Return a warning if the client is too old for keys of this type, or its version is unknown."""
    if key_type == "aes":
        return []
    try:
        output = programs.run([look.program("rbd") or "rbd", "--version"], timeout_s=VERSION_TIMEOUT_S).stdout
    except (OSError, subprocess.TimeoutExpired):
        output = ""
    version = re.search(r"version (\d+)\.(\d+)\.(\d+)", output)
    if version and reads_aes256k(tuple(map(int, version.groups()))):
        return []
    client = version[0] if version else "of an unknown version"
    return [
        Finding(
            "volumes",
            WARNING,
            f"Ceph creates keys of the type {key_type}, which this host's Ceph client ({client}) cannot read",
            "install Ceph 19.2.6, 20.2.4 or later on every host. Or accept CVE-2025-30156, and end the pool's entry in "
            "volume_backends with :aes, as in ceph:rbd:volumes:::aes",
        )
    ]
