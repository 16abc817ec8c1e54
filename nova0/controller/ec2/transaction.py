"""Runs several service calls in one transaction, so that an action happens completely or not at all."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple, TypeVar, cast

import gevent

from nova0.controller.caller import Caller
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.ec2.account import Account
from nova0.controller.services import HostStatus

T = TypeVar("T")
WAIT_S = 45.0  # AWS's clients give up after 60 s.


class _Hosts(NamedTuple):
    statuses: list[HostStatus]
    evicted: dict[str, tuple[str, float]]


class _HostsNeeded(Exception):
    """The transaction must start again with the state of the hosts. Few actions need it, so it is not read first."""


def run(caller: Caller, region: str, function: Callable[[Account], T], *, write: bool) -> T:
    """Call `function` in a transaction. Hosts are notified, and `Account.after_commit` is called, after the commit."""

    def closure(hosts: _Hosts | None = None) -> tuple[T, Account]:
        account = Account(caller, region)
        inside = cast(Any, _Inside(account, hosts))
        services = replace(caller.services, store=inside, guests=inside, hosts=inside)
        account.caller = replace(caller, services=services)
        return function(account), account

    transact = caller.store.write if write else caller.store.read
    try:
        result, account = transact(closure)
    except _HostsNeeded:
        hosts = _Hosts(caller.services.hosts.all(), caller.services.hosts.evicted())
        result, account = transact(partial(closure, hosts))
    for call in account.after_commit:
        call(caller)
    return result


def wait_for_server(caller: Caller, server_id: str) -> None:
    """Wait up to WAIT_S until no operation is in progress on a server, for actions that AWS completes at once."""
    deadline, pause_s = time.monotonic() + WAIT_S, 0.01
    condition = f"subject = ? AND state IN {UNFINISHED} LIMIT 1"
    while time.monotonic() < deadline and caller.store.read(lambda: OperationRow.where(condition, server_id)):
        gevent.sleep(pause_s := min(2 * pause_s, 0.5))


class _Inside:
    """Replaces the store, the guests and the hosts for service calls that run on the database's thread."""

    def __init__(self, account: Account, hosts: _Hosts | None) -> None:
        self._account, self._hosts = account, hosts

    def read(self, closure: Callable[[], T]) -> T:
        return closure()

    def write(self, closure: Callable[[], T]) -> T:
        result = closure()
        self._account.refresh()
        return result

    def networks_changed(self, network_ids: list[str]) -> None:
        self._account.after_commit.append(lambda caller: caller.services.guests.networks_changed(network_ids))

    def update_metadata(self, *server_ids: str) -> None:
        self._account.after_commit.append(lambda caller: caller.services.guests.update_metadata(*server_ids))

    def all(self) -> list[HostStatus]:
        return self._known_hosts().statuses

    def status_of(self, host: str) -> HostStatus:
        unknown = HostStatus(host=host, alive=False, status="unknown", age_s=None)
        return next((one for one in self.all() if one.host == host), unknown)

    def evicted(self) -> dict[str, tuple[str, float]]:
        return self._known_hosts().evicted

    def _known_hosts(self) -> _Hosts:
        if self._hosts is None:
            raise _HostsNeeded
        return self._hosts
