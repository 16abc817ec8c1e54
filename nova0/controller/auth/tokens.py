"""Tokens: sealed (Fernet) statements of who, with what scope, until when; nothing of them is stored.

What a token may do is looked up in the store, not written in the token, so that a role taken away or a user disabled
counts at once; a look-up is kept for moments, and dropped at any change. Taken-back tokens are kept by audit
id until they would have expired.

A clock of the day that is wrong must leave nothing behind. So a token also ends by the store's steady clock, which
nobody can set; what was taken back is forgotten by that clock alone; and a new password voids the tokens got by the
old one by a mark that they carry (`token_series`), not by the time they were issued.
"""

from __future__ import annotations

import hashlib
import hmac
import os
import time
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cached_property
from mmap import mmap
from pathlib import Path
from typing import Any, TypeVar, cast

import msgspec
from cryptography.fernet import Fernet, InvalidToken

from nova0.controller.auth import expiry, stack_accounts
from nova0.controller.auth.assignments import Role, Roles, implied, role_ids
from nova0.controller.db.identity_tables import (
    ApplicationCredentialRow,
    CredentialRow,
    DomainRow,
    ProjectRow,
    RevokedTokenRow,
    TrustRow,
    UserRow,
)
from nova0.controller.db.store import Store
from nova0.system import atomic_file

T = TypeVar("T")
LIFETIME_S = 4 * 3600
CLOCKS_DIFFER_S = 300.0  # a token issued so far ahead of the clock is still taken
FORGOTTEN_AT_ONCE = 500  # of those taken back, in one transaction
KEPT_S, KEPT_MOST = 5.0, 1000  # looked-up tokens; a look-up is a third of a small request's work
KEY_FILE = "token.key"
PARENT_METHOD = "cell"  # This is the authentication method in the identity of a parent.
GENERATION_BYTES = 8


class TokenInvalid(Exception):
    """Unknown, expired, taken back, or its user, project or roles are gone."""


class AccountExpired(TokenInvalid):
    """Its user or project has. Who has proved who they are is told."""


class Claims(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is sealed in a token."""

    user_id: str
    methods: list[str]
    scope: str  # "project" | "domain" | "system" | ""
    scope_id: str
    issued_at: float
    expires_at: float
    audit_ids: list[str]
    credential_id: str = ""  # application credential it was got with
    ec2_credential_id: str = ""
    trust_id: str = ""  # then `user_id` is its trustee
    source_mark: str = ""  # of that EC2 key or trustor, as it was: see `mark_of`
    series: str | None = None  # its user's when it was issued; None: a token of a nova0 before there were any
    ends: float | None = None  # by the store's steady clock; None as above

    @property
    def is_delegated(self) -> bool:
        """Got by something that its user has handed out: it stays in its scope, and leads to no other secret."""
        return bool(self.credential_id or self.ec2_credential_id or self.trust_id)


class Receipt(msgspec.Struct, frozen=True, kw_only=True):
    """What a user has proved so far, in a log-in that needs more. It is sealed as a token is, and is none."""

    user_id: str
    proved: list[str]  # methods
    series: str
    issued_at: float
    ends: float  # by the store's steady clock


@dataclass(frozen=True, kw_only=True)
class Identity:
    """A token's holder, with names looked up. `roles`: [(id, name)], implied ones included."""

    claims: Claims
    user_id: str
    user_name: str
    user_domain: tuple[str, str]  # (id, name)
    password_expires_at: float | None = None
    project_id: str | None = None
    project_name: str | None = None
    project_domain: tuple[str, str] | None = None
    domain: tuple[str, str] | None = None
    system: bool = False
    roles: list[Role] = field(default_factory=list)
    credential: ApplicationCredentialRow | None = None
    trust: TrustRow | None = None

    @cached_property
    def effective_roles(self) -> frozenset[str]:
        """Return the role names for policy checks, which ignore case as oslo.policy does."""
        return frozenset(implied(name.lower() for _, name in self.roles))

    @cached_property
    def is_read_only(self) -> bool:
        """Return whether the access rules of an application credential allow only GET and HEAD requests."""
        rules = self.credential.access_rules if self.credential else []
        return bool(rules) and all(rule["method"] in ("GET", "HEAD") for rule in rules)


class Tokens:
    """Seals and opens tokens with the key in state_dir/token.key (made 0600 if absent).

    `generation`: GENERATION_BYTES of memory that all API workers share; a look-up counts while they are unchanged."""

    def __init__(self, store: Store, state_dir: Path, generation: mmap | None = None) -> None:
        self._store = store
        self._key = read_key(state_dir)
        self._fernet = Fernet(self._key)
        self._known: OrderedDict[str, tuple[float, bytes, Identity]] = OrderedDict()
        self._loaded: OrderedDict[str, tuple[float, bytes, Any]] = OrderedDict()
        self._generation = bytearray(GENERATION_BYTES) if generation is None else generation

    def issue(self, claims: Claims) -> tuple[str, Identity]:
        """(token text, its holder). TokenInvalid when the scope gives no role."""
        identity = self._store.read(lambda: look_up(claims))
        return self.sealed(claims), identity

    def sealed(self, statement: Claims | Receipt) -> str:
        return self._fernet.encrypt(msgspec.msgpack.encode(statement)).decode().rstrip("=")

    def derive(self, purpose: str) -> bytes:
        """Return 64 secret bytes that depend only on the token key and on `purpose`."""
        return hmac.digest(self._key, purpose.encode(errors="replace"), "sha512")

    def receipt(self, text: str) -> Receipt:
        """Raises TokenInvalid."""
        receipt = self._unsealed(text, Receipt)
        if receipt.ends <= self._store.clock.now():
            raise TokenInvalid("expired")
        return receipt

    def validate(self, text: str) -> Identity:
        """The holder of a token; TokenInvalid when it is not good now. What was looked up is kept for
        KEPT_S, or until `forget`."""
        generation = self.generation()  # before the store is read
        at, then, known = self._known.get(text, (0.0, b"", None))
        if known is not None and then == generation and time.monotonic() - at < KEPT_S:
            self._in_time(known.claims)
            return known
        claims = self.open(text)
        identity = self._store.read(lambda: look_up(claims))
        self._known[text] = (time.monotonic(), generation, identity)
        while len(self._known) > KEPT_MOST:
            self._known.popitem(last=False)
        return identity

    def cached(self, key: str, load: Callable[[], T]) -> T:
        """Return the result of `load`, which is reused for KEPT_S or until `forget`, like the holder of a token."""
        generation = self.generation()
        at, then, value = self._loaded.get(key, (-KEPT_S, b"", None))
        if then != generation or time.monotonic() - at >= KEPT_S:
            self._loaded[key] = (time.monotonic(), generation, value := load())
            while len(self._loaded) > KEPT_MOST:
                self._loaded.popitem(last=False)
        return cast(T, value)

    def generation(self) -> bytes:
        """Return a value that changes whenever cached look-ups become invalid."""
        return bytes(self._generation)

    def forget(self) -> None:
        """Something of users, projects, roles or tokens changed: look everything up again."""
        self._generation[:] = os.urandom(GENERATION_BYTES)

    def open(self, text: str) -> Claims:
        """What a token of ours says; TokenInvalid when it is none of ours, or not good at this time."""
        claims = self._unsealed(text, Claims)
        self._in_time(claims)
        return claims

    def _unsealed(self, text: str, kind: type[T]) -> T:
        if len(text) > 2048:
            raise TokenInvalid("the token was not issued by this cloud")
        try:
            sealed = text.encode("ascii")
            return msgspec.msgpack.decode(self._fernet.decrypt(sealed + b"=" * (-len(sealed) % 4)), type=kind)
        except (InvalidToken, UnicodeEncodeError, msgspec.DecodeError):
            raise TokenInvalid("the token was not issued by this cloud") from None

    def _in_time(self, claims: Claims) -> None:
        """TokenInvalid for one that has ended by either clock, or was issued by a clock that was ahead."""
        now, clock = time.time(), self._store.clock
        if claims.expires_at <= now or (claims.ends is not None and claims.ends <= clock.now()):
            raise TokenInvalid("expired")
        if claims.issued_at > now + CLOCKS_DIFFER_S:
            ahead = f"{claims.issued_at - now:.0f} s ahead of this controller's clock"
            raise TokenInvalid(f"issued {ahead}, which was or is wrong: log in again")

    def revoke(self, text: str) -> None:
        """Take a token back; forgets those that have ended by the steady clock. TokenInvalid when it is none."""
        claims = self.open(text)

        def closure() -> None:
            now = self._store.clock.now()
            ended = RevokedTokenRow.select(RevokedTokenRow.audit_id).where(RevokedTokenRow.forget_at < now)
            ended = ended.order_by(RevokedTokenRow.forget_at).limit(FORGOTTEN_AT_ONCE)
            if RevokedTokenRow.delete().where(RevokedTokenRow.audit_id.in_(ended)).execute():
                self._store.clock.keep()  # what was forgotten must stay past, also after a restart of the machine
            RevokedTokenRow.insert(
                audit_id=claims.audit_ids[0],
                expires_at=claims.expires_at,
                forget_at=claims.ends or now + max(LIFETIME_S, claims.expires_at - time.time()),
            ).on_conflict_ignore().execute()

        self._store.write(closure)
        self.forget()


def void_all(user: UserRow) -> None:
    """All tokens this user has now are void from here on; the row is to be saved by the caller."""
    user.token_series = os.urandom(9).hex()


def mark_of(source: CredentialRow | UserRow | None) -> str:
    """Changes with a credential's secret, and whenever a user's own tokens are void."""
    text = "" if source is None else source.sealed if isinstance(source, CredentialRow) else source.token_series
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def new_audit_id() -> str:
    return os.urandom(12).hex()


def read_key(state_dir: Path) -> bytes:
    """Return the token key, and create it if it is missing. Processes that start together get the same key."""
    path = state_dir / KEY_FILE
    if not path.exists():
        atomic_file.create(path, Fernet.generate_key())
    key = path.read_bytes().strip()
    if not key:
        raise RuntimeError(f"{path} is empty: restore it from a backup, or remove it, which invalidates all tokens")
    return key


def look_up(claims: Claims) -> Identity:
    """Inside a store closure: the holder as things stand now. TokenInvalid when any part of it is gone."""
    user = _enabled_user(claims.user_id)
    if claims.series is None:
        void = bool(user.token_series) or claims.issued_at < user.tokens_not_before
    else:
        void = claims.series != user.token_series
    if void:
        raise TokenInvalid("the user changed their password or was disabled after the token was issued")
    if RevokedTokenRow.one("audit_id", claims.audit_ids[0]):
        raise TokenInvalid("the token was revoked")
    if claims.ec2_credential_id and mark_of(CredentialRow.one("id", claims.ec2_credential_id)) != claims.source_mark:
        raise TokenInvalid("the EC2 credential was deleted or changed")
    more: dict[str, Any] = {}
    target: ProjectRow | str = claims.scope_id
    if claims.scope == "project":
        project = ProjectRow.one("id", claims.scope_id)
        if project is None or not project.enabled:
            raise TokenInvalid("the project was deleted or disabled")
        target = project
        more = {
            "project_id": project.id,
            "project_name": project.name,
            "project_domain": _enabled_domain(project.domain_id),
        }
    elif claims.scope == "domain":
        more = {"domain": _enabled_domain(claims.scope_id)}
    elif claims.scope == "system":
        more = {"system": True}
    _check_expiry(user)
    if stack_accounts.is_stack_account(user.id, user.domain_id):
        _check_stack_account(user, claims)
    known, holder = Roles(), user
    if claims.trust_id:
        more["trust"] = trust = TrustRow.one("id", claims.trust_id)
        if trust is None or (trust.expires_at and trust.expires_at < time.time()):
            raise TokenInvalid("the trust no longer exists")
        holder = _enabled_user(trust.trustor_user_id)
        if mark_of(holder) != claims.source_mark:
            raise TokenInvalid("the trustor changed their password or was disabled after the token was issued")
        _enabled_domain((user if trust.impersonation else holder).domain_id)  # the other's is looked at below
        if stack_accounts.is_stack_account(holder.id, holder.domain_id):
            raise TokenInvalid("the account of a stack cannot be a trustor")
        user = holder if trust.impersonation else user
    roles = known.given_by(role_ids(holder.id, target)) if claims.scope else []
    if claims.trust_id:
        if not set(more["trust"].role_ids) <= dict(roles).keys():
            raise TokenInvalid("the trustor no longer has a delegated role")
        roles = known.given_by(more["trust"].role_ids)
    if claims.credential_id:
        more["credential"] = credential = ApplicationCredentialRow.one("id", claims.credential_id)
        if credential is None or (credential.expires_at and credential.expires_at < time.time()):
            raise TokenInvalid("the application credential no longer exists")
        given = known.given_by(role["id"] for role in credential.roles)
        roles = [role for role in roles if role in given]
    if claims.scope and not roles:
        raise TokenInvalid("the user has no role in the token's scope")
    _check_expiry(holder)
    _check_expiry(target)
    return Identity(
        claims=claims,
        user_id=user.id,
        user_name=user.name,
        user_domain=_enabled_domain(user.domain_id),
        password_expires_at=user.password_expires_at,
        roles=roles,
        **more,
    )


def _check_stack_account(user: UserRow, claims: Claims) -> None:
    """Raise TokenInvalid for a credential that the account has created, or while the stack's project is inactive."""
    if claims.is_delegated:
        raise TokenInvalid("the account of a stack can log in only with its password")
    owner = stack_accounts.owner_of(user.default_project_id)
    if owner is None or not owner.enabled:
        raise TokenInvalid("the project of the stack was deleted or disabled")
    _enabled_domain(owner.domain_id)
    _check_expiry(owner)


def _check_expiry(row: UserRow | ProjectRow | str) -> None:
    if not isinstance(row, str) and expiry.has_passed(row.extra):
        kind = "user" if isinstance(row, UserRow) else "project"
        raise AccountExpired(
            f"The {kind} {row.name} expired at {expiry.of(row.extra)}: ask an administrator for more time."
        )


def _enabled_user(user_id: str) -> UserRow:
    user = UserRow.one("id", user_id)
    if user is None or not user.enabled:
        raise TokenInvalid("the user was deleted or disabled")
    if user.valid_until is not None and user.valid_until <= time.time():
        raise AccountExpired(
            f"The identity provider {user.provider_id} no longer confirms {user.name}: sign in with it again."
        )
    return user


def _enabled_domain(domain_id: str) -> tuple[str, str]:
    row = DomainRow.one("id", domain_id)
    if row is None or not row.enabled:
        raise TokenInvalid("the domain was deleted or disabled")
    return row.id, row.name


def is_parent(identity: Identity | None) -> bool:
    """Return whether the caller is the parent of this cell."""
    return identity is not None and identity.claims.methods == [PARENT_METHOD]
