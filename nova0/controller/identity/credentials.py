"""Secrets that must be read again, unlike passwords: the seeds of TOTP, EC2 keys, and what else users keep here.

They are sealed with the key in secrets/credential.key, so that a copy of the database alone gives none away.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import time
from pathlib import Path

import msgspec
from cryptography.fernet import Fernet, InvalidToken
from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.twofactor.totp import TOTP

from nova0.controller.db.identity_tables import CredentialRow
from nova0.controller.errors import ApiError
from nova0.system import atomic_file

KEY_FILE = "secrets/credential.key"
TOTP_DIGITS, TOTP_STEP_S = 6, 30
SHORTEST_SEED = 10  # bytes


class Ec2Key(msgspec.Struct):
    """The blob of a credential of type ec2."""

    access: str
    secret: str


class Vault:
    """Seals and opens blobs. The key is made when the first is sealed."""

    def __init__(self, state_dir: Path) -> None:
        self._path = state_dir / KEY_FILE

    def sealed(self, blob: str) -> str:
        if not self._path.exists():
            atomic_file.create(self._path, Fernet.generate_key())
        return self._fernet().encrypt(blob.encode()).decode()

    def opened(self, sealed: str) -> str | None:
        """Decrypt one value, or return None if its key is lost."""
        return _opened(self._fernet(), sealed) if self._path.exists() else None

    def blobs(self, rows: list[CredentialRow]) -> list[str | None]:
        """None for each that was sealed with a key that is lost."""
        if not rows or not self._path.exists():
            return [None] * len(rows)
        fernet = self._fernet()
        return [_opened(fernet, row.sealed) for row in rows]

    def _fernet(self) -> Fernet:
        try:
            return Fernet(self._path.read_bytes().strip())
        except ValueError:
            raise ApiError(500, f"The controller's {KEY_FILE} is damaged: restore it from a backup.") from None


def _opened(fernet: Fernet, sealed: str) -> str | None:
    try:
        return fernet.decrypt(sealed).decode()
    except InvalidToken:
        return None


def ec2_id(access: str) -> str:
    """The id of the credential with that access id."""
    return hashlib.sha256(access.encode()).hexdigest()


def ec2_key(blob: str) -> Ec2Key:
    """Raises ValueError, which quotes nothing of it."""
    try:
        key = msgspec.json.decode(blob, type=Ec2Key)
    except (msgspec.DecodeError, RecursionError):
        raise ValueError('it must be a JSON object with the strings "access" and "secret"') from None
    if not key.access or not key.secret:
        raise ValueError("neither access nor secret may be empty")
    return key


def totp_seed(blob: str) -> bytes:
    """Raises ValueError, which quotes nothing of it."""
    try:
        seed = base64.b32decode(blob.rstrip("=") + "=" * (-len(blob.rstrip("=")) % 8), casefold=True)
    except ValueError:
        raise ValueError("it must be a seed in base32") from None
    if len(seed) < SHORTEST_SEED:
        raise ValueError(f"the seed must be at least {SHORTEST_SEED} bytes")
    return seed


def is_passcode(passcode: str, blob: str) -> bool:
    """Whether it is that of this half minute or of the one before (RFC 6238)."""
    totp = TOTP(totp_seed(blob), TOTP_DIGITS, SHA1(), TOTP_STEP_S, enforce_key_length=False)  # noqa: S303
    now = time.time()
    return any(hmac.compare_digest(totp.generate(at), passcode.encode()) for at in (now, now - TOTP_STEP_S))
