"""The key-encryption key, which is in no store and in no API worker, and the keys of volumes that it wraps (RFC 3394).

It is read again for each use, outside any transaction: so one that is lost is missed at once, and one that is put back
needs no restart.
"""

from __future__ import annotations

import hashlib
import logging
import secrets
import shlex
import subprocess
from pathlib import Path

from cryptography.hazmat.primitives import keywrap
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.objects.errors import VolumeError
from nova0.objects.volume import VolumeKey
from nova0.system import atomic_file, memfd
from nova0.system.threads import offload

log = logging.getLogger(__name__)
FILE = "volume.kek"  # below state_path
COMMAND_S = 10.0
LEAST = 32  # characters
LUKS2_TAG = (
    b"luks2\0\0\0"  # This is wrapped with the key of a LUKS2 volume, so that clones and backups keep the format.
)

declare(
    [
        cfg.StrOpt(
            "key_encryption_key_command",
            default="",
            help="Command that prints the secret (at least 32 random characters) used to wrap volume encryption keys "
            "in the database. It runs without a shell whenever a key is needed. If empty, the secret is read from "
            f"{FILE} in the state directory. That file is created with the first encrypted volume.",
        )
    ],
    group="volume",
)


class Locked(VolumeError):
    """Members may read it: the reason is in the log."""


def new(state_dir: Path, beside: list[str], luks2: bool = False) -> str:
    """A new key, wrapped by the same secret as one of those `beside` it in the store. Raises Locked."""
    wrapping = _read(state_dir, may_make=not beside)
    if beside and not any(_unwrapped(wrapping, one) for one in beside):
        raise _wrong(state_dir)
    return keywrap.aes_key_wrap(wrapping, secrets.token_bytes(32) + (LUKS2_TAG if luks2 else b"")).hex()


def unwrap(state_dir: Path, wrapped: str) -> VolumeKey:
    """Raises Locked."""
    key = _unwrapped(_read(state_dir), wrapped)
    if key is None:
        raise _wrong(state_dir)
    return key


def fingerprint(state_dir: Path, *, may_make: bool) -> str:
    """Return a value by which controllers compare their secrets. Raises Locked."""
    return hashlib.sha256(b"nova0 fingerprint\0" + _read(state_dir, may_make)).hexdigest()


def _unwrapped(wrapping: bytes, wrapped: str) -> VolumeKey | None:
    try:
        plain = keywrap.aes_key_unwrap(wrapping, bytes.fromhex(wrapped))
        return VolumeKey(secret=plain[:32], luks_version=2 if plain[32:] == LUKS2_TAG else 1)
    except (keywrap.InvalidUnwrap, ValueError):
        return None


def _wrong(state_dir: Path) -> Locked:
    return _locked(
        f"{_source(state_dir)} is not the secret that wrapped the keys in the database: restore the original secret"
    )


def _source(state_dir: Path) -> str:
    return (
        "the output of key_encryption_key_command" if CONF.volume.key_encryption_key_command else str(state_dir / FILE)
    )


def _read(state_dir: Path, may_make: bool = False) -> bytes:
    memfd.forbid_core_dumps()
    command = CONF.volume.key_encryption_key_command
    secret = (_printed(command) if command else _kept(state_dir / FILE, may_make)).strip()
    if len(secret) < LEAST:
        raise _locked(f"{_source(state_dir)} has fewer than {LEAST} characters, the minimum for a secret")
    return hashlib.sha256(b"nova0 key-encryption key\0" + secret).digest()


def _kept(path: Path, may_make: bool) -> bytes:
    try:
        if may_make and not path.exists():
            offload(atomic_file.create, path, secrets.token_hex(32) + "\n")
            log.warning("created %s: no encrypted volume can be read without it, so run `nova0 backup`", path)
        return path.read_bytes()
    except OSError as error:
        raise _locked(f"{path}: {error.strerror}: restore it from a backup (docs/how-to/encrypt-volumes.md)") from None


def _printed(command: str) -> bytes:
    """Nothing that it prints is logged, its errors neither: they may have the secret."""
    try:
        done = subprocess.run(
            shlex.split(command),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            timeout=COMMAND_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        why = f"timed out after {COMMAND_S:g} s"
    except (OSError, ValueError, IndexError) as error:
        why = f"can't be run ({error})"
    else:
        if not done.returncode:
            return done.stdout
        why = f"exited with status {done.returncode}"
    raise _locked(f"key_encryption_key_command in [volume] {why}: try it by hand, as the controller's user")


def _locked(why: str) -> Locked:
    log.error("the keys of encrypted volumes are locked: %s", why)
    return Locked(
        "The keys of encrypted volumes are locked: the cloud's key-encryption key is missing or wrong. Volume data "
        "is intact. Ask an administrator to check the controller's log."
    )
