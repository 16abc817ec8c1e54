"""The LUKS1 header of a volume, which follows from its key alone: so no host need believe the one that a pool has.

It is written here since QEMU times its PBKDF for seconds before it makes one, and makes another each time. QEMU does
all the rest. What is derived must never change: tests/unit/volumes/test_encryption.py holds a digest of it.
"""

from __future__ import annotations

import hashlib
import struct
import uuid

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from nova0.objects.volume import LUKS_HEADER_BYTES, VolumeKey

SECTOR, KEY_BYTES, STRIPES, SLOTS = 512, 64, 4000, 8  # AES-256 in XTS has two keys
ITERATIONS = 1000  # the least that cryptsetup takes: a random key is not guessed
FIELDS_BYTES = 4096  # before the first slot's key material
_SLOT_SECTORS, _ENABLED, _DISABLED = 504, 0x00AC71F3, 0x0000DEAD


def passphrase(key: VolumeKey) -> str:
    return key.secret.hex()


def fields(key: VolumeKey) -> bytes:
    """The start of the header. It tells one key from another, and gives none away."""
    salt = derived(key, "digest salt", 32)
    digest = hashlib.pbkdf2_hmac("sha256", derived(key, "master key", KEY_BYTES), salt, ITERATIONS, 20)
    found = struct.pack(">6sH32s32s32s", b"LUKS\xba\xbe", 1, b"aes", b"xts-plain64", b"sha256")
    found += struct.pack(">II20s32sI", LUKS_HEADER_BYTES // SECTOR, KEY_BYTES, digest, salt, ITERATIONS)
    found += struct.pack("40s", header_uuid(key))
    for slot in range(SLOTS):
        state = (_DISABLED, 0, b"") if slot else (_ENABLED, ITERATIONS, derived(key, "slot salt", 32))
        found += struct.pack(">II32sII", *state, FIELDS_BYTES // SECTOR + slot * _SLOT_SECTORS, STRIPES)
    return found.ljust(FIELDS_BYTES, b"\0")


def header(key: VolumeKey) -> bytes:
    """Zeroes follow it, up to LUKS_HEADER_BYTES."""
    stripes, mixed = derived(key, "stripes", (STRIPES - 1) * KEY_BYTES), bytes(KEY_BYTES)
    for at in range(0, len(stripes), KEY_BYTES):
        block = _xor(mixed, stripes[at : at + KEY_BYTES])
        mixed = hashlib.sha256(b"\0\0\0\0" + block[:32]).digest() + hashlib.sha256(b"\0\0\0\1" + block[32:]).digest()
    split = stripes + _xor(mixed, derived(key, "master key", KEY_BYTES))
    salt = derived(key, "slot salt", 32)
    aes = algorithms.AES(hashlib.pbkdf2_hmac("sha256", passphrase(key).encode(), salt, ITERATIONS, KEY_BYTES))
    return fields(key) + b"".join(
        Cipher(aes, modes.XTS((at // SECTOR).to_bytes(16, "little"))).encryptor().update(split[at : at + SECTOR])
        for at in range(0, len(split), SECTOR)
    )


def header_uuid(key: VolumeKey) -> bytes:
    return str(uuid.UUID(bytes=derived(key, "uuid", 16), version=4)).encode()


def derived(key: VolumeKey, use: str, length: int) -> bytes:
    return hashlib.shake_256(key.secret + f"nova0 luks {use}".encode()).digest(length)


def _xor(one: bytes, other: bytes) -> bytes:
    return (int.from_bytes(one) ^ int.from_bytes(other)).to_bytes(len(one))
