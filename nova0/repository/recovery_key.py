"""Creates and reads recovery keys: 256 random bits and a checksum in Base32, in groups of four characters."""

from __future__ import annotations

import base64
import hashlib
import re
import secrets

KEY_BYTES, CHECKSUM_BYTES, CHARACTERS = 32, 3, 56
_LOOKALIKES = str.maketrans("018", "OIB")


def new() -> str:
    return _text(secrets.token_bytes(KEY_BYTES))


def find(text: str) -> str | None:
    """Return the key in a text in its usual form, or None. Case, spacing and other text around it do not matter."""
    letters = re.sub(r"[^A-Z2-7]", "", text.upper().translate(_LOOKALIKES))
    for start in range(len(letters) - CHARACTERS + 1):
        candidate = letters[start : start + CHARACTERS]
        if (key := _text(secret(candidate))).replace("-", "") == candidate:
            return key
    return None


def secret(key: str) -> bytes:
    """Return the random bits of a key that `new` or `find` has returned."""
    return base64.b32decode(key.replace("-", ""))[:KEY_BYTES]


def _text(bits: bytes) -> str:
    letters = base64.b32encode(bits + hashlib.sha256(bits).digest()[:CHECKSUM_BYTES]).decode()
    return "-".join(re.findall("....", letters))
