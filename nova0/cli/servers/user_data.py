"""Reads a user data file, and converts Windows encodings and line endings, which a Linux guest cannot run."""

from __future__ import annotations

import codecs
from pathlib import Path

from nova0.cli.failure import Failure
from nova0.deprecation import warn_user
from nova0.system import user_text

_SCRIPTS = ("#!", "#cloud-boothook")
_DOCUMENTS = ("#cloud-config", "#include", "## template:")


def read(path: Path) -> bytes:
    """Return the bytes for the guest. Other formats, such as PowerShell, are unchanged. Raises Failure."""
    try:
        raw = path.read_bytes()
        converted = _for_linux(raw)
    except (OSError, user_text.TextError) as error:
        raise Failure(f"--user-data {path}: {getattr(error, 'strerror', error)}") from error
    if converted != raw:
        warn_user(f"{path} has a Windows encoding or line endings, so the guest gets a converted copy")
    return converted


def _for_linux(raw: bytes) -> bytes:
    encoding = user_text.detect(raw) or "utf-8"
    start = raw[:128].decode(encoding, "replace").lstrip("\ufeff")
    if start.startswith(_SCRIPTS) and encoding == "utf-8":  # A script is not decoded, because it can embed an archive.
        script = raw.removeprefix(codecs.BOM_UTF8)
        return script.replace(b"\r\n", b"\n") if script.partition(b"\n")[0].endswith(b"\r") else script
    return user_text.decode(raw).checked().encode() if start.startswith(_SCRIPTS + _DOCUMENTS) else raw
