"""Derives the LUKS2 header of a volume from its key.

QEMU cannot parse LUKS2. This header has the same master key, cipher, sector size and data offset as the LUKS1 header of
the same key, so QEMU decrypts the volume with that header in memory. The bytes that a key yields must never change.
"""

from __future__ import annotations

import base64
import hashlib
import json
import struct

from nova0.host.volumes.encryption import luks
from nova0.objects.volume import LUKS_HEADER_BYTES, VolumeKey

COPY_BYTES = 16384  # LUKS2 stores two copies of a binary header that is followed by JSON metadata.
SLOT_BYTES = 258048
CHECKSUM_OFFSET = 448
CIPHER = "aes-xts-plain64"


def fields(key: VolumeKey) -> bytes:
    """Return the first binary header, whose checksum covers the metadata."""
    return _copy(key, b"LUKS", 0)[: luks.FIELDS_BYTES]


def header(key: VolumeKey) -> bytes:
    """Return both header copies and the key slot, which has the same format as in LUKS1."""
    return _copy(key, b"LUKS", 0) + _copy(key, b"SKUL", COPY_BYTES) + luks.header(key)[luks.FIELDS_BYTES :]


def _copy(key: VolumeKey, magic: bytes, offset: int) -> bytes:
    salt = luks.derived(key, f"header salt {offset}", 64)
    binary = struct.pack(">6sHQQ48x32s64s", magic + b"\xba\xbe", 2, COPY_BYTES, 1, b"sha256", salt)
    binary += struct.pack(">40s48xQ", luks.header_uuid(key), offset)
    copy = bytearray((binary.ljust(luks.FIELDS_BYTES, b"\0") + _metadata(key)).ljust(COPY_BYTES, b"\0"))
    copy[CHECKSUM_OFFSET : CHECKSUM_OFFSET + 32] = hashlib.sha256(copy).digest()
    return bytes(copy)


def _metadata(key: VolumeKey) -> bytes:
    def pbkdf2(salt: bytes) -> dict[str, object]:
        encoded = base64.b64encode(salt).decode()
        return {"type": "pbkdf2", "hash": "sha256", "iterations": luks.ITERATIONS, "salt": encoded}

    salt = luks.derived(key, "digest salt", 32)
    digest = hashlib.pbkdf2_hmac("sha256", luks.derived(key, "master key", luks.KEY_BYTES), salt, luks.ITERATIONS)
    area = {"type": "raw", "offset": str(2 * COPY_BYTES), "size": str(SLOT_BYTES), "encryption": CIPHER}
    slot = {
        "type": "luks2",
        "key_size": luks.KEY_BYTES,
        "af": {"type": "luks1", "stripes": luks.STRIPES, "hash": "sha256"},
        "area": area | {"key_size": luks.KEY_BYTES},
        "kdf": pbkdf2(luks.derived(key, "slot salt", 32)),
    }
    segment = {"type": "crypt", "offset": str(LUKS_HEADER_BYTES), "size": "dynamic", "iv_tweak": "0"}
    verified = {"keyslots": ["0"], "segments": ["0"], "digest": base64.b64encode(digest).decode()}
    sizes = {"json_size": COPY_BYTES - luks.FIELDS_BYTES, "keyslots_size": LUKS_HEADER_BYTES - 2 * COPY_BYTES}
    metadata = {
        "keyslots": {"0": slot},
        "tokens": {},
        "segments": {"0": segment | {"encryption": CIPHER, "sector_size": luks.SECTOR}},
        "digests": {"0": pbkdf2(salt) | verified},
        "config": {name: str(size) for name, size in sizes.items()},
    }
    return json.dumps(metadata, separators=(",", ":"), sort_keys=True).encode()
