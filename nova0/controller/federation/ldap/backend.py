"""Verifies passwords with a directory, and lists its users and groups, on the first of its servers that works."""

from __future__ import annotations

import logging
import time
from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import NamedTuple, TypeVar

from gevent.lock import BoundedSemaphore

from nova0.controller.db.store import Store
from nova0.controller.federation import directory_import, rules
from nova0.controller.federation.backend import (
    MAX_CHECK_S,
    MAX_GROUPS_PER_USER,
    MAX_TEXT,
    Profile,
    ProviderError,
    printable,
    secret_of,
)
from nova0.controller.federation.ldap import entries, memberships
from nova0.controller.federation.ldap.connection import Connection, connected
from nova0.controller.federation.ldap.settings import Settings, resolve
from nova0.controller.federation.tables import ProviderRow
from nova0.system.threads import let_others

T = TypeVar("T")
LOG = logging.getLogger(__name__)
LOGIN_TIMEOUT_S, LISTING_TIMEOUT_S = 10.0, MAX_CHECK_S / 2  # They apply to one server. All servers get twice as long.
MAX_CONCURRENT_LOGINS, QUEUE_TIMEOUT_S = 16, 5.0  # They apply to each directory in each process.

_slots: dict[str, BoundedSemaphore] = defaultdict(lambda: BoundedSemaphore(MAX_CONCURRENT_LOGINS))
_failed_at: dict[tuple[str, str], float] = {}  # The key is a provider's ID and a URL.


class Listing(NamedTuple):
    profiles: list[Profile]
    groups: dict[str, str]
    as_of: float
    problem: str  # The listing is complete, but it denies access for a reason that the administrator must learn.


def authenticate(
    state_dir: Path, provider: ProviderRow, password: str, *, name: str = "", subject: str = ""
) -> Profile | None:
    """Return the user with this name or subject if the password is right. An ambiguous name matches nobody."""

    def log_in(connection: Connection) -> Profile | None:
        settings, as_of = connection.settings, time.time()
        try:
            condition = entries.has_id(settings, subject) if subject else entries.equals(settings.name_attribute, name)
        except ValueError:  # The subject is from before a change of the ID attribute.
            return None
        found = list(islice(entries.users(connection, condition), 2))
        if not found and next(entries.users(connection, page_size=1), None) is None:
            raise _no_users(settings)
        if len(found) > 1:
            LOG.warning("login to %s refused: %r matches %r", provider.id, name or subject, [one.dn for one in found])
        if len(found) != 1 or not connection.verify(found[0].dn, password):
            return None
        return entries.profile(settings, found[0], memberships.search(connection, found[0]), as_of)

    if not subject and not (name.strip() and len(name) <= MAX_TEXT and name.isprintable()):
        return None
    if not _slots[provider.id].acquire(timeout=QUEUE_TIMEOUT_S):
        raise ProviderError(f"{MAX_CONCURRENT_LOGINS} other logins are still waiting for the directory.")
    try:
        return _on_any_server(state_dir, provider, log_in, LOGIN_TIMEOUT_S)
    finally:
        _slots[provider.id].release()


def check(store: Store, state_dir: Path, provider: ProviderRow, is_manual: bool = False) -> None:
    """Import the directory. If no server lists its users completely, raise ProviderError and change nothing."""
    listing = _on_any_server(state_dir, provider, list_all, LISTING_TIMEOUT_S)
    directory_import.replace(store, provider, listing.profiles, listing.groups, listing.as_of)
    if listing.problem:
        raise ProviderError(listing.problem)
    if not any(one.groups for one in listing.profiles) and store.read(lambda: rules.needs_groups(provider)):
        raise ProviderError(
            f"No user is in a group below {resolve(provider.settings).group_base_dn}, so the rules for groups give "
            "nobody a role. Check the group filter and the permissions of the bind DN, or delete those rules."
        )


def list_all(connection: Connection) -> Listing:
    settings, as_of, problem = connection.settings, time.time(), ""
    users = list({user.dn: user for user in entries.users(connection)}.values())  # Two pages can repeat an entry.
    if not users:
        raise _no_users(settings)
    index = memberships.Index(connection, users)
    profiles: dict[str, Profile] = {}
    for user in users:
        let_others()
        if len(group_ids := index.groups_of(user)) <= MAX_GROUPS_PER_USER:
            profile = entries.profile(settings, user, group_ids, as_of)
        else:  # Whoever can create groups must not be able to stop the import of removals.
            profile = replace(entries.profile(settings, user, (), as_of), enabled=False)
            problem = f"{printable(user.dn)} is in more than {MAX_GROUPS_PER_USER} groups. Use a group filter."
        if profiles.setdefault(profile.subject, profile) is not profile:
            raise ProviderError(f"{printable(user.dn)} has the {settings.id_attribute} of another user.")
    return Listing(list(profiles.values()), index.names, as_of, problem)


def _no_users(settings: Settings) -> ProviderError:
    """Return the failure of an empty server, which is more likely a new replica than a directory without users."""
    return ProviderError(
        f"{settings.user_base_dn} has no users with the attribute {settings.name_attribute}. Check the base DN, "
        "the user filter and the permissions of the bind DN."
    )


def _on_any_server(state_dir: Path, provider: ProviderRow, work: Callable[[Connection], T], within_s: float) -> T:
    """Try the servers in their order. A server that fails moves to the end, so that later calls do not wait for it."""
    settings, secret = resolve(provider.settings), secret_of(state_dir, provider)
    deadline = time.monotonic() + 2 * within_s
    failures: list[str] = []
    for url in sorted(settings.urls, key=lambda url: _failed_at.get((provider.id, url), 0.0)):
        if (remaining_s := deadline - time.monotonic()) <= 0:
            break
        if failures:
            LOG.warning("directory %s: trying %s after a failure of %s", provider.id, url, failures[-1])
        try:
            with connected(url, settings, secret, min(within_s, remaining_s)) as connection:
                return work(connection)
        except ProviderError as error:
            _failed_at[provider.id, url] = time.monotonic()
            failures.append(error.message)
    raise ProviderError(" ".join(failures))
