"""Lets several service calls share one transaction. `Caller.atomic` is the entry point."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, NoReturn, TypeVar

from nova0.controller.db.store import Store
from nova0.controller.services import Guests, Hosts, HostStatus, Services

T = TypeVar("T")


def run(services: Services, function: Callable[[Services], T], *, write: bool, on_write: Callable[[], None]) -> T:
    """Call `function` in a transaction, with services that use this transaction, and then notify the hosts."""

    def closure(hosts: Hosts) -> tuple[T, list[Callable[[], None]]]:
        guests, store = _DeferredGuests(services.guests), _OpenTransaction(services.store, on_write)
        return function(replace(services, store=store, guests=guests, hosts=hosts)), guests.notifications

    transact = services.store.write if write else services.store.read
    try:
        result, notifications = transact(partial(closure, _UnreadHosts()))
    except _HostsNeeded:
        statuses = {one.host: one for one in services.hosts.all()}
        result, notifications = transact(partial(closure, _HostsSnapshot(statuses, services.hosts.evicted())))
    for notify in notifications:
        notify()
    return result


def _refuse(*args: Any, **kwargs: Any) -> NoReturn:
    raise RuntimeError("this call cannot be made inside Caller.atomic")


class _OpenTransaction(Store):
    """A store that runs each closure at once, because its caller is already inside a transaction."""

    def __init__(self, store: Store, on_write: Callable[[], None]) -> None:
        self.shown, self.clock, self._on_write = store.shown, store.clock, on_write

    def read(self, closure: Callable[[], T]) -> T:
        return closure()

    def write(self, closure: Callable[[], T]) -> T:
        result = closure()
        self._on_write()
        return result

    maintain = size = shrink = close = _commit = _look = _refuse


class _DeferredGuests:
    """Collects the notifications for hosts. A call that needs a host's answer would block the database's thread."""

    def __init__(self, guests: Guests) -> None:
        self._guests = guests
        self.notifications: list[Callable[[], None]] = []

    def networks_changed(self, network_ids: list[str]) -> None:
        self.notifications.append(partial(self._guests.networks_changed, network_ids))

    def update_metadata(self, *instance_uuids: str) -> None:
        self.notifications.append(partial(self._guests.update_metadata, *instance_uuids))

    console = console_kinds = console_log = read_log = screenshot = tunnel = expose = can_listen = _refuse
    check_share = find_share = share_warnings = announce_fences = _refuse
    ceph_inspect = ceph_member_status = ceph_cluster_status = _refuse
    exits = diagnostics = doctor = loads = metrics = live_metrics = _refuse


class _HostsNeeded(Exception):
    """The transaction must start again with the state of the hosts, which the database's thread cannot query."""


class _UnreadHosts:
    """Few transactions need the state of the hosts, so the first attempt does not read it."""

    def _restart(self, host: str = "") -> NoReturn:
        raise _HostsNeeded

    status_of = is_alive = all = evicted = _restart


@dataclass(frozen=True)
class _HostsSnapshot:
    statuses: dict[str, HostStatus]
    evictions: dict[str, tuple[str, float]]

    def status_of(self, host: str) -> HostStatus:
        return self.statuses.get(host) or HostStatus(host=host, alive=False, status="unknown", age_s=None)

    def is_alive(self, host: str) -> bool:
        return self.status_of(host).alive

    def all(self) -> list[HostStatus]:
        return list(self.statuses.values())

    def evicted(self) -> dict[str, tuple[str, float]]:
        return self.evictions
