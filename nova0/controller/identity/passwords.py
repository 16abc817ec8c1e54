"""Passwords and secrets as Argon2id hashes, and the operator's rules for passwords, which are Keystone's.

Hashing runs on a real thread; no secret is logged or kept."""

from __future__ import annotations

import re
import time
from typing import Any

import argon2
from oslo_config import cfg, types

from nova0.config import CONF, declare
from nova0.controller.auth.attempts import Attempt, Turns
from nova0.controller.db.identity_tables import UserRow
from nova0.controller.errors import BadRequest
from nova0.system.threads import Aside, offload

# What OWASP recommends for 19 MiB. RFC 9106's second choice, 64 MiB and 3 passes, is too much for a small box.
_HASHER = argon2.PasswordHasher(time_cost=2, memory_cost=19456, parallelism=1)
_CHEAPEST = argon2.PasswordHasher(time_cost=1, memory_cost=8, parallelism=1)
_NOBODY = "$argon2id$v=19$m=19456,t=2,p=1$rk9lVJC/TXXCICJuQRW4eQ$8ZdWHiSvzTQTvBjdvfQ0eouAah/mCSEXW/5Yee7i9Os"
MOST_LENGTH = 4096
AT_ONCE = 2  # each hash takes its memory and a processor: many log-ins together wait rather than swell
_TURNS = Turns(AT_ONCE)
_ASIDE = Aside(AT_ONCE)  # guesses shall take no time from the loop
_OURS = Attempt(("", ""), proven=True)  # a new password of somebody who has shown a token
DAY_S = 86400


class _Pattern(types.String):
    def __call__(self, value: Any) -> str:
        try:
            return str(re.compile(super().__call__(value)).pattern)
        except re.error as error:
            raise ValueError(f"invalid regular expression: {error}") from None


declare(
    [
        cfg.Opt(
            "password_regex",
            type=_Pattern(),
            help="Regular expression that new passwords must match, anchored at the start.",
        ),
        cfg.StrOpt(
            "password_regex_description", help="Description of password_regex, shown when a password does not match."
        ),
        cfg.IntOpt(
            "password_expires_days", min=1, help="Days until a password expires. Applies only to newly set passwords."
        ),
        cfg.BoolOpt(
            "change_password_upon_first_use",
            default=False,
            help="Require users to change a password set by an administrator before they can log in. Applies only to "
            "newly set passwords.",
        ),
        cfg.IntOpt(
            "unique_last_password_count",
            default=0,
            min=0,
            max=24,
            help="Number of recent passwords that cannot be reused.",
        ),
        cfg.IntOpt("minimum_password_age", default=0, min=0, help="Days before a user may change a password again."),
        cfg.IntOpt(
            "lockout_failure_attempts",
            min=1,
            help="Consecutive wrong passwords or passcodes after which a user is locked out. Anyone who knows a user "
            "name can trigger a lockout. If unset, failed attempts are rate-limited instead.",
        ),
        cfg.IntOpt(
            "lockout_duration",
            default=1800,
            min=0,
            help="Duration of a lockout, in seconds. 0: until the user is enabled again.",
        ),
    ],
    group="security_compliance",
)


def hash_password(password: str) -> str:
    """Raises attempts.TooMany."""
    with _TURNS.taken(_OURS):
        return offload(_HASHER.hash, password)


def hash_generated(password: str) -> str:
    """Hash a password of at least 128 random bits. A slow hash would not protect it any better."""
    return _CHEAPEST.hash(password)


def verify(hashed: str | None, password: str, attempt: Attempt) -> bool:
    """Return whether the password matches, and record the result in `attempt`. Raise attempts.TooMany.

    A missing user (None) takes as long as a chosen password, so names cannot be probed. Only the generated passwords of
    admin and demo are faster, and those names are public.
    """
    if len(password) > MOST_LENGTH:
        hashed, password = None, ""  # wrong; and it takes its turn, or such guesses could be made by the thousand
    with _TURNS.taken(attempt):
        run = offload if attempt.proven else _ASIDE.offload
        good = run(_verified, hashed or _NOBODY, password)
    attempt.good = good and hashed is not None
    return attempt.good


def _verified(hashed: str, password: str) -> bool:
    try:
        return _HASHER.verify(hashed, password)
    except (argon2.exceptions.VerificationError, argon2.exceptions.InvalidHashError):
        return False


def hash_new(password: str) -> str:
    """Of a user's password. Raises BadRequest, attempts.TooMany."""
    rules = CONF.security_compliance
    if rules.password_regex and not re.match(rules.password_regex, password):
        wanted = rules.password_regex_description or rules.password_regex
        raise BadRequest(f"user.password: The password does not match the requirements: {wanted}.")
    return hash_password(password)


def may_choose(user: UserRow, password: str) -> None:
    """Whether a user may change to that now. Raises BadRequest, attempts.TooMany."""
    rules = CONF.security_compliance
    if user.options.get("lock_password"):
        raise BadRequest(
            "user.password: the password is locked (option lock_password). Only an administrator can change it."
        )
    days = rules.minimum_password_age
    if days and time.time() < (user.password_changed_at or 0) + days * DAY_S and not has_expired(user):
        raise BadRequest(
            f"user.password: the password cannot be changed until it is {days} day(s) old. An administrator can reset "
            "it."
        )
    count = rules.unique_last_password_count
    for hashed in [user.password_hash, *user.password_history][:count]:
        with _TURNS.taken(_OURS):
            if offload(_verified, hashed, password):
                raise BadRequest(f"user.password: The new password cannot be identical to one of the last {count}.")


def give(user: UserRow, hashed: str, *, by_itself: bool) -> None:
    """Set it, with its age, on a row that the caller saves."""
    rules, now = CONF.security_compliance, time.time()
    before = [one for one in (user.password_hash, *user.password_history) if one]
    user.password_hash, user.password_history = hashed, before[: max(0, rules.unique_last_password_count - 1)]
    user.password_changed_at, user.password_expires_at = now if by_itself else None, None
    spared = user.options.get("ignore_change_password_upon_first_use") or user.options.get("lock_password")
    if rules.change_password_upon_first_use and not by_itself and not spared:
        user.password_expires_at = now
    elif rules.password_expires_days and not user.options.get("ignore_password_expiry"):
        user.password_expires_at = now + rules.password_expires_days * DAY_S


def has_expired(user: UserRow) -> bool:
    ends = user.password_expires_at
    return ends is not None and ends <= time.time() and not user.options.get("ignore_password_expiry")


def can_be_locked_out(user: UserRow) -> bool:
    spared = user.options.get("ignore_lockout_failure_attempts")
    return bool(CONF.security_compliance.lockout_failure_attempts) and not spared


def count_attempt(user_id: str, right: bool, now: float) -> bool:
    """In a transaction: whether it lets in a user that can be locked out. `now`: by the steady clock."""
    rules, user = CONF.security_compliance, UserRow.one("id", user_id)
    if user is None:
        return False
    failed = user.failed_log_ins
    if failed >= rules.lockout_failure_attempts:
        if not rules.lockout_duration or now < user.failed_at + rules.lockout_duration:
            return False
        failed = 0
    if not right:
        UserRow.change({"id": user_id}, failed_log_ins=failed + 1, failed_at=now)
    return right
