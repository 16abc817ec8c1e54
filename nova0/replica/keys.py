"""Reads and installs the keys that controllers have in common. The cluster's root key is never among them."""

from __future__ import annotations

import hashlib
from contextlib import suppress
from pathlib import Path

import msgspec

from nova0.mesh.trust.keys import public_of_secret
from nova0.objects.redundancy import Inheritance, KeyFile
from nova0.system import atomic_file

_DIRECTORIES = ("", "secrets", "tls", "mesh", "mesh/operators")
LAST_FILE = "secrets/admin.password"  # It is installed last, so its presence shows that all keys have arrived.


def read(state_dir: Path) -> dict[str, bytes]:
    files = {}
    for path in (path for directory in _DIRECTORIES for path in (state_dir / directory).glob("*")):
        with suppress(msgspec.ValidationError, FileNotFoundError):
            name = msgspec.convert(str(path.relative_to(state_dir)), KeyFile)
            files[name] = path.read_bytes()
    return files


def install(state_dir: Path, files: dict[str, bytes]) -> None:
    """Write the files whose content differs. Their names must have been validated as KeyFile."""
    for name in sorted(files, key=lambda name: name == LAST_FILE):
        path = state_dir / name
        if not path.exists() or path.read_bytes() != files[name]:
            path.parent.mkdir(0o755 if name.startswith("tls/") else 0o700, exist_ok=True)
            atomic_file.write(path, files[name], 0o644 if name == "tls/ca.pem" else 0o600)


def signer(keys: Inheritance) -> bytes:
    """Return the public half of the signer among these keys."""
    return public_of_secret(keys.files.get("mesh/signer.key", b""))


def digest(keys: Inheritance) -> bytes:
    return hashlib.sha256(msgspec.msgpack.encode(keys, order="sorted")).digest()
