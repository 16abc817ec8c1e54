"""Encrypts each payload with a key of its own, which the master key wraps as it wraps the keys of volumes.

A sealed text is the wrapped key in hex, followed by the nonce and the AES-256-GCM ciphertext in base64.
"""

from __future__ import annotations

import base64
import os
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from nova0.controller.errors import ApiError
from nova0.controller.services import Services
from nova0.controller.volume.encryption import keys, wrapping

NONCE_BYTES = 12


def seal(services: Services, payload: bytes, label: str) -> str:
    """Encrypt a payload outside a transaction. Only the same `label` decrypts it. The master key may be created."""
    try:
        key, wrapped = wrapping.new_pair(services.state_dir, services.store.read(keys.some_wrapped))
    except wrapping.Locked:
        raise _locked() from None
    nonce = os.urandom(NONCE_BYTES)
    return wrapped + base64.b64encode(nonce + AESGCM(key).encrypt(nonce, payload, label.encode())).decode()


def unseal(state_dir: Path, sealed: str, label: str, *, preloaded: bool = False) -> bytes:
    """Decrypt a payload, or raise ApiError. Inside a transaction, pass `preloaded`: see `wrapping.preload`."""
    try:
        key = wrapping.unwrap(state_dir, sealed[: keys.WRAPPED_LENGTH], preloaded=preloaded).secret
        data = base64.b64decode(sealed[keys.WRAPPED_LENGTH :])
        return AESGCM(key).decrypt(data[:NONCE_BYTES], data[NONCE_BYTES:], label.encode())
    except wrapping.Locked:
        raise _locked() from None
    except (InvalidTag, ValueError):
        raise ApiError(500, "The encrypted data is damaged. Store it again, or restore a backup.") from None


def _locked() -> ApiError:
    return ApiError(
        503,
        f"Secrets are locked: the cloud's master key ({wrapping.FILE} or key_encryption_key_command) is missing or "
        "wrong. Ask an administrator to run `nova0 doctor`.",
    )
