"""The master key, or key-encryption key, which wraps the keys of volumes and secrets (RFC 3394).

It is never in the database. It is read again for each use, so a loss is noticed at once and a restored key needs no
restart. The only exception is `preload`.
"""

from __future__ import annotations

import hashlib
import logging
import secrets
import shlex
import subprocess
from contextlib import suppress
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
            help="Command that prints the secret (at least 32 random characters) used to wrap the keys of volumes "
            "and secrets in the database. It runs without a shell whenever a key is needed. If empty, the secret is "
            f"read from {FILE} in the state directory. That file is created with the first encrypted volume or secret.",
        )
    ],
    group="volume",
)


_preloaded: dict[str, bytes] = {}  # This maps key_encryption_key_command to the master key.


class Locked(VolumeError):
    """The master key is unusable. Members may read the message, and only administrators the `reason`."""

    reason = ""


def new(state_dir: Path, beside: list[str], luks2: bool = False) -> str:
    """Return a new volume key, wrapped by the same master key as one of those `beside` it. Raises Locked."""
    return new_pair(state_dir, beside, LUKS2_TAG if luks2 else b"")[1]


def new_pair(state_dir: Path, beside: list[str], tag: bytes = b"") -> tuple[bytes, str]:
    """Return a new key and its wrapped form. Raises Locked."""
    key = secrets.token_bytes(32)
    return key, keywrap.aes_key_wrap(verified(state_dir, beside), key + tag).hex()


def verified(state_dir: Path, samples: list[str]) -> bytes:
    """Return the master key if it opens one of the samples, or raise Locked. Without samples, it may be created,
    which can raise OSError."""
    wrapping = _read(state_dir, may_make=not samples)
    if samples and not any(_unwrapped(wrapping, one) for one in samples):
        raise _wrong(state_dir)
    return wrapping


def preload(state_dir: Path) -> None:
    """Keep the result of key_encryption_key_command for transactions, which cannot run it. A failure is only logged."""
    if (command := CONF.volume.key_encryption_key_command) and command not in _preloaded:
        with suppress(Locked):
            _preloaded[command] = _read(state_dir)


def unwrap(state_dir: Path, wrapped: str, *, preloaded: bool = False) -> VolumeKey:
    """Return a key, or raise Locked. With `preloaded`, no command runs."""
    command = CONF.volume.key_encryption_key_command
    wrapping = _preloaded.get(command) if preloaded and command else _read(state_dir)
    if wrapping is None:
        raise _locked("key_encryption_key_command in [volume] has not returned a key")
    key = _unwrapped(wrapping, wrapped)
    if key is None:
        _preloaded.clear()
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
    if may_make and not path.exists():  # A failed write is an error of the disk, and not a lost key.
        offload(atomic_file.create, path, secrets.token_hex(32) + "\n")
        log.warning(
            "created %s: no encrypted volume or secret can be read without it, so run `nova0 backup PATH`", path
        )
    try:
        return path.read_bytes()
    except OSError as error:
        raise _locked(f"{path}: {error.strerror}: restore it from a backup (docs/how-to/volumes.md)") from None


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
    log.error("the keys of encrypted volumes and secrets are locked: %s", why)
    error = Locked(
        "The keys of encrypted volumes are locked: the cloud's key-encryption key is missing or wrong. Volume data "
        "is intact. Ask an administrator to check the controller's log."
    )
    error.reason = why
    return error
