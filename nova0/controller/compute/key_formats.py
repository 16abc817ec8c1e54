"""Converts the forms in which users have an SSH public key to the one-line form of authorized_keys."""

from __future__ import annotations

import base64
import contextlib
import re

from nova0.controller.compute.keypairs import read_public
from nova0.controller.errors import BadRequest

_KEY_START = re.compile(r"(?<!\S)((?:ssh|ecdsa|sk)-\S{1,60})\s+(?=AAAA)")
MAX_LINES = 80  # A 16384-bit RSA key has 44 lines of 64 characters.


def to_openssh(text: str) -> str:
    """Return the key in OpenSSH's form. A key in that form, and text in no known form, is returned unchanged.

    Raises BadRequest for a private key, and for a key with options, which must not be dropped silently."""
    text = text.removeprefix("\ufeff")
    if _is_valid(text.strip().partition("\n")[0]):
        return text
    stripped = text.strip()
    if "PRIVATE KEY" in stripped[:60] or stripped.startswith("PuTTY-User-Key-File"):
        raise BadRequest(
            'Keypair data is invalid: this is a private key. Use the .pub file, or "Save public key" in PuTTYgen.'
        )
    if stripped.startswith("---- BEGIN SSH2 PUBLIC KEY ----"):
        return _from_rfc4716(stripped) or text
    start = _KEY_START.search(stripped)
    if start is None:
        return text
    if start.start():
        raise BadRequest(f"Keypair data is invalid: remove the options or other text before {start[1]}.")
    words = stripped[start.end() :].split(maxsplit=MAX_LINES)  # A mail program or a terminal has wrapped the key.
    for count in range(1, len(words) + 1):
        if _is_valid(key := f"{start[1]} {''.join(words[:count])}"):
            return " ".join([key, *words[count:]])
    return text


def _from_rfc4716(text: str) -> str | None:
    """Convert the format that PuTTYgen and `ssh-keygen -e` write. Returns None if the data is not a key."""
    lines = [line.strip() for line in re.sub(r"\\\r?\n", "", text).splitlines()]
    data = "".join(line for line in lines if ":" not in line and not line.startswith("----"))
    comments = [line.partition(":")[2].strip(' "') for line in lines if line.lower().startswith("comment:")]
    with contextlib.suppress(ValueError):
        blob = base64.b64decode(data, validate=True)
        key_type = blob[4 : 4 + int.from_bytes(blob[:4])].decode("ascii")
        if _KEY_START.match(key := " ".join([key_type, data, *comments])) and key_type.isprintable():
            return key
    return None


def _is_valid(key: str) -> bool:
    try:
        return bool(read_public(key, "ssh"))
    except BadRequest:
        return False
