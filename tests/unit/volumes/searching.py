"""Looks for secrets where a thief would."""

from __future__ import annotations

import base64
import contextlib
import subprocess
from pathlib import Path


def spellings(secret: bytes) -> set[bytes]:
    """Raw and in hex; each also in base64, wherever in a longer text it begins."""
    plain = {secret, secret.hex().encode(), secret.hex().upper().encode()}
    coded = {base64.b64encode(bytes(shift) + one)[4:-4] for one in plain for shift in range(3)}
    return plain | coded | {one.replace(b"+", b"-").replace(b"/", b"_") for one in coded}


def places_of(secret: bytes, *folders: Path) -> list[str]:
    """The files below these, and the command lines and environments of this machine, that have it."""
    listed = subprocess.run(["find", *folders, "-type", "f", "-size", "-300M"], capture_output=True, text=True).stdout
    processes = [one / name for one in Path("/proc").glob("[0-9]*") for name in ("cmdline", "environ")]
    wanted, found = spellings(secret), []
    for path in (*map(Path, listed.splitlines()), *processes):
        with contextlib.suppress(OSError):
            content = path.read_bytes()
            found += [str(path)] if any(one in content for one in wanted) else []
    return found
