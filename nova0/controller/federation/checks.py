"""Asks each provider at intervals whether its users and their groups still exist."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import gevent

from nova0.controller.caller import Caller, service_call
from nova0.controller.db.store import Store, StoreUnavailable
from nova0.controller.federation import backend, providers, rules, vpn_clients
from nova0.controller.federation.backend import ProviderError
from nova0.controller.federation.tables import ProviderRow
from nova0.controller.health.issues import Issue
from nova0.controller.services import Services

LOG = logging.getLogger(__name__)
LEASE_S = 30.0  # After a controller fails during a check, the next check waits for at most this long.
POLL_INTERVAL_S = 0.2


def run_due(store: Store, state_dir: Path) -> None:
    rows = store.read(lambda: ProviderRow.where("enabled AND issuer != ''"))
    due = [row for row in rows if not 0 <= time.time() - (row.checked_at or 0) < row.check_interval]
    jobs = [gevent.spawn(_run, store, state_dir, row) for row in due]
    try:
        gevent.joinall(jobs)
    finally:
        gevent.killall(jobs)


@service_call("identity POST /NOVA0-SSO/providers/{id}/check", needs="admin", resource="identity_provider")
def run_now(caller: Caller, id: str) -> ProviderRow:
    """Check a provider after any running check has ended. The returned row has the error, if there was one."""
    store, state_dir = caller.store, caller.services.state_dir
    while not _run(store, state_dir, store.read(lambda: providers.usable(id)), is_manual=True):
        gevent.sleep(POLL_INTERVAL_S)
    caller.services.tokens.forget()
    vpn_clients.enforce(store, state_dir)
    return store.read(lambda: providers.find(id))


def issues(services: Services) -> Iterator[Issue]:
    for row in services.store.read(lambda: ProviderRow.where("enabled AND error != '' ORDER BY id")):
        yield Issue(
            f"provider {row.id}",
            row.error.rstrip("."),
            f"fix the cause and run `nova0 sso check {row.id}`; a user loses access "
            f"{row.authorization_ttl_s / 3600:.3g} hours after the last confirmation",
            key="error",
        )
    for row in services.store.read(lambda: list(filter(rules.makes_everyone_admin, ProviderRow.where("enabled")))):
        yield Issue(
            f"provider {row.id}",
            "the group * has the role admin, so every user of the provider is an administrator of the whole cloud",
            "revoke that role, which `openstack role assignment list --names` shows, and give the role manager instead",
            key="everyone is admin",
        )


def _run(store: Store, state_dir: Path, row: ProviderRow, *, is_manual: bool = False) -> bool:
    """Check a provider, or return False if another check is running. A refresh token must not be used twice."""

    def lease(*conditions: object) -> bool:
        query = ProviderRow.update(checking_until=store.clock.now() + LEASE_S)
        return bool(query.where(ProviderRow.id == row.id, *conditions).execute())

    def renew() -> None:
        while True:
            gevent.sleep(LEASE_S / 3)
            with suppress(StoreUnavailable):
                store.write(lease)

    started, error = time.time(), ""
    if not store.write(lambda: lease(ProviderRow.checking_until <= store.clock.now())):
        return False
    renewing = gevent.spawn(renew)
    try:
        backend.of(row).check(store, state_dir, row, is_manual)
    except ProviderError as failure:
        error = backend.printable(failure.message, 1000)
    except Exception:
        LOG.exception("the check of the provider %s failed", row.id)
        error = "The check failed unexpectedly. The controller's log has the details."
    finally:
        renewing.kill()
    changes = {} if error == row.error else {"error": error}
    if changes:
        LOG.warning("provider %s: %s", row.id, error or "the check succeeds again")
    store.write(lambda: ProviderRow.change({"id": row.id}, checked_at=started, checking_until=0.0, **changes))
    return True
