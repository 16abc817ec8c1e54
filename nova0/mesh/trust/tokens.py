"""Join tokens: what is handed to a newcomer, and the store in which a controller keeps what they allow.

Only the SHA-256 of a secret is kept. A token is shown once and never logged.
"""

from __future__ import annotations

import base64
import fcntl
import hashlib
import hmac
import secrets
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from nova0.mesh.errors import JoinRefused
from nova0.mesh.trust import names
from nova0.mesh.trust.keys import write_secret
from nova0.mesh.wire import BROKEN
from nova0.system import clock
from nova0.system.clock import Moment

MAX_TOKENS = 1000
FORGET_S = 86400.0  # one that has expired is kept so long, to answer those who ask again


class Seed(Struct, array_like=True, frozen=True):
    """Where a door is, and the CURVE key it must prove."""

    address: str
    door_port: int
    key: bytes


class Token(Struct, array_like=True, frozen=True):
    format: int
    token_id: str
    secret: bytes
    cluster: bytes
    seeds: list[Seed]
    root: bytes = b""  # which root counts, where it is not the first one any more
    root_version: int = 1
    roles: tuple[str, ...] = ()  # what it lets the newcomer be

    def text(self) -> str:
        return base64.urlsafe_b64encode(msgspec.msgpack.encode(self)).decode().rstrip("=")


def parse(text: str) -> Token:
    """Raises JoinRefused on anything that is not a token."""
    try:
        raw = base64.urlsafe_b64decode(text.strip() + "=" * (-len(text.strip()) % 4))
        token = msgspec.msgpack.decode(raw, type=Token)
    except BROKEN:
        raise JoinRefused("that is not a join token: copy the whole line printed by `nova0 token`") from None
    if token.format != 1 or len(token.cluster) != 32 or not token.seeds:
        raise JoinRefused("this join token has a newer format: upgrade nova0 on this machine")
    return token


class Grant(Struct):
    """What one token allows, as kept in the store."""

    token_id: str
    secret_sha256: str
    uses_left: int
    roles: tuple[str, ...]
    host: str | None
    minted_by: str
    minted: Moment
    lifetime_s: float
    topics: tuple[str, ...] = ()  # besides those of the roles
    taken: dict[str, str] = {}  # host -> hex of the key it took a use for: a lost answer is asked again

    def left_s(self) -> float:
        """Seconds it is still good for, below 0 once it is not. A clock that is set meanwhile changes nothing."""
        return self.lifetime_s - clock.since(self.minted)


def _decode_grants(text: bytes) -> dict[str, Grant]:
    """Decode the token file, including the entries of release 1954956. Raises msgspec.DecodeError.

    That release stored only the time of expiry. Its tokens count as minted now, with the lifetime that is left.
    """
    entries = msgspec.json.decode(text, type=dict[str, dict[str, Any]])
    now = clock.moment()
    for entry in entries.values():
        if "minted" not in entry and "expires_at" in entry:
            entry.update(minted=now, lifetime_s=msgspec.convert(entry["expires_at"], float) - now.wall)
    return msgspec.convert(entries, dict[str, Grant])


class TokenStore:
    """A JSON file, 0600, on the controller. Each method is one transaction and may block: run it on a real thread."""

    def __init__(self, state_dir: str | Path) -> None:
        self._path = Path(state_dir) / "tokens.json"

    def add(self, grant: Grant) -> None:
        with self._open() as store:
            for old in [g.token_id for g in store.values() if g.left_s() < -FORGET_S]:
                del store[old]
            if len(store) >= MAX_TOKENS:
                raise JoinRefused(f"the limit of {MAX_TOKENS} tokens has been reached: wait until some expire")
            store[grant.token_id] = grant

    def redeem(
        self, token_id: str, secret: bytes, host: str, key: bytes, known: set[str], out: Collection[str] = ()
    ) -> Grant:
        """Take one use for (host, key), or find it taken by the same. `known`: hosts that exist; `out`: keys (hex) that
        were evicted, whose names are free again. Raises JoinRefused with one message for wrong, used up and expired."""
        refused = JoinRefused(
            "the token is wrong, used up or expired: create a new one with `nova0 token` on the controller"
        )
        with self._open() as store:
            grant = store.get(token_id)
            expected = grant.secret_sha256 if grant else "0" * 64
            if not hmac.compare_digest(hashlib.sha256(secret).hexdigest(), expected) or grant is None:
                raise refused
            if grant.taken.get(host) == key.hex():
                return grant
            if grant.uses_left < 1 or grant.left_s() < 0:
                raise refused
            if grant.host is not None and grant.host != host:
                raise JoinRefused(f"this token is for host {grant.host}, not {host}")
            there = names.alike(host, known | {one for one, taken_by in grant.taken.items() if taken_by not in out})
            if there:
                raise JoinRefused(
                    f"there is a host named {there} already: choose another name (--host NAME), or if that machine is "
                    f"permanently gone, free the name with `nova0 evict {there}` on the controller"
                )
            grant.uses_left -= 1
            grant.taken[host] = key.hex()
            return grant

    @contextmanager
    def _open(self) -> Iterator[dict[str, Grant]]:
        """The store under an exclusive lock; written back unless the body raises."""
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with open(self._path.with_suffix(".lock"), "a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            before = self._path.read_bytes() if self._path.exists() else b"{}"
            try:
                store = _decode_grants(before)
            except msgspec.DecodeError as error:
                raise JoinRefused(
                    f"{self._path}: the join token file cannot be read ({error}): remove it, then create new tokens"
                ) from None
            yield store
            after = msgspec.json.encode(store)
            if after != before:
                write_secret(self._path, after)


def mint(
    store: TokenStore,
    cluster: bytes,
    seeds: list[Seed],
    *,
    roles: tuple[str, ...] = ("host",),
    host: str | None = None,
    uses: int = 1,
    lifetime_s: float = 3600,
    minted_by: str = "",
    topics: tuple[str, ...] = (),
    root: tuple[bytes, int] = (b"", 1),
) -> str:
    """A new token's text; only its hash stays behind. `root`: as in `Token`, key and version."""
    secret = secrets.token_bytes(24)
    token = Token(1, secrets.token_hex(6), secret, cluster, seeds, *root, roles)
    store.add(
        Grant(
            token_id=token.token_id,
            secret_sha256=hashlib.sha256(secret).hexdigest(),
            uses_left=uses,
            minted=clock.moment(),
            lifetime_s=lifetime_s,
            roles=roles,
            host=host,
            minted_by=minted_by,
            topics=topics,
        )
    )
    return token.text()
