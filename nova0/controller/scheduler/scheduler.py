"""The scheduler as the conductor knows it: the policy in force, over the cached state of hosts.

Touches no socket; the store is read only to refresh the cache, and its conditional claim
(`hosts/claims.py`) has the last word, so a stale view costs another try and never a host promised twice.
"""

from __future__ import annotations

import math
import time
from functools import partial
from typing import Any

import gevent
from gevent.lock import RLock
from msgspec import structs

from nova0.config import CONF
from nova0.controller.db.base_table import new_id
from nova0.controller.db.operation_tables import LeaseRow
from nova0.controller.db.sql import leases
from nova0.controller.db.store import Store, Topic
from nova0.controller.hosts.liveness import GONE, HostLiveness
from nova0.controller.scheduler import options  # noqa: F401  (declares what is read here)
from nova0.controller.scheduler.driver import SchedulerContext, dispatch
from nova0.controller.scheduler.hosts import compatibility, overcommit
from nova0.controller.scheduler.hosts.host_state_cache import HostStateCache
from nova0.controller.scheduler.hosts.host_view import HostView, Taken
from nova0.controller.scheduler.policies import for_volumes, policy, policy_class
from nova0.controller.scheduler.request import Request
from nova0.controller.scheduler.selection import Trace
from nova0.objects.errors import NotSupported, NoValidHost
from nova0.objects.instance import GuestSpec
from nova0.trace import spans

FIRST_REPORT_TIMEOUT_S = 30.0  # A request that finds no host waits this long for a new host to report its capacity.
ALTERNATES = 2  # hosts named besides the best one, for the tries that may follow
LEASE = "placement"
LEASE_S = 0.1  # a scheduler counts as busy for this long after its last claim
TURN_S = 1.0  # another waits this long for a busy one, then takes the lease from it


class Scheduler:
    """One per controller. Raises ValueError at construction for a name in its options that does not load."""

    def __init__(self, store: Store, liveness: HostLiveness) -> None:
        self._store, self._liveness, chosen = store, liveness, CONF.scheduler
        caches = getattr(policy_class(chosen.scheduler_driver), "caches", False)
        asks_more = any("TypeAffinityFilter" in name for name in chosen.enabled_filters)
        self.host_states = HostStateCache(
            store,
            liveness,
            chosen,
            detailed=asks_more or bool(chosen.image_props_weight_multiplier),
            period_s=chosen.caching_period_s if caches else 0,
        )
        self.driver = policy(chosen.scheduler_driver, SchedulerContext(self.host_states))
        for_volumes([])  # a name that does not load is told now, not with the first volume
        self._started = time.monotonic()
        self._unreported_since: dict[str, float] = {}
        self._turn: str | None = None
        self._asking = RLock()
        store.subscribe(Topic.HOSTS, self.stale)

    def turn(self) -> str:
        """Before choosing: wait until it is this scheduler's turn, and return its token. Of several on one store one
        places at a time, having read what the others did, or each would take the same host for the emptiest. One that
        is alone keeps its first turn."""
        with self._asking:
            deadline = time.monotonic() + TURN_S
            while self._turn is None:
                token, moment = new_id(), self._store.clock.now()
                ended_by = moment if time.monotonic() < deadline else math.inf
                if self._store.write(partial(leases.take, LEASE, token, moment + LEASE_S, ended_by=ended_by)):
                    self._turn = token
                    self.host_states.start_over()
                else:
                    gevent.sleep(LEASE_S / 2)
            return self._turn

    def keeps_turn(self, token: str) -> bool:
        """In the transaction of a claim: whether nobody else has placed since that turn began."""
        return leases.renew(LEASE, token, self._store.clock.now() + LEASE_S)

    def claims_lost(self, token: str, chosen: list[tuple[str, str]]) -> None:
        """What was chosen in that turn, [(host, server)], did not reach the store."""
        for host, uuid in chosen:
            self.refused(host, uuid)
        if self._turn == token:
            lease = self._store.read(lambda: LeaseRow.one("name", LEASE))
            if self._turn == token and (lease is None or lease.holder != token):
                self._turn = None

    def still_gathering(self) -> bool:
        """Return whether the selection that has just failed lacked a host that is expected soon.

        Such a host has connected but not reported its capacity, or has sent no heartbeat since the controller's recent
        start. The answer uses the hosts as that selection saw them, because one may have arrived in the meantime.
        The controller's own host is expected even if it has left, because it does so briefly when the key changes.
        """
        now, seen = time.monotonic(), self.host_states.last_seen_alive()
        unreported = self._liveness.alive() - seen.keys()
        self._unreported_since = {host: self._unreported_since.get(host, now) for host in unreported}
        is_expected = any(now - since < FIRST_REPORT_TIMEOUT_S for since in self._unreported_since.values())
        if not is_expected and now - self._started <= CONF.scheduler.gathering_s:
            down = {one.host for one in self._liveness.all() if one.status in GONE and not one.is_own}
            is_expected = not seen or any(not is_alive and host not in down for host, is_alive in seen.items())
        if is_expected:
            self.views()  # A custom driver may never read the hosts.
        return is_expected

    @spans.recorded("scheduler")
    def select(self, request: Request, method: str = "run_instance") -> list[str]:
        """Hosts in order of preference, best first: one, and alternates. Raises NoValidHost saying what each
        filter left (`trace` in its data: also those that kept all)."""
        chosen = dispatch(self.driver, method, request, count=1 + ALTERNATES)
        if not chosen or not self.host_states.knows(chosen[0]):  # a policy of one's own may say anything
            choice = f"selected {chosen[0]}, but there is no such host" if chosen else "selected no host"
            raise NoValidHost(f"No valid host was found. {type(self.driver).__name__} {choice}")
        return chosen

    def select_many(self, requests: list[Request], at_least: int) -> list[str]:
        """Hosts for the first of these requests, as one decision: each sees those before it, and all are
        consumed. Where there is room for fewer than `at_least` none is. Raises NoValidHost saying for how
        many there was room."""
        placed: list[str] = []
        together: set[str] = set()  # where members of the requests' group went
        try:
            for request in requests:
                if request.group is not None and together:
                    group = structs.replace(request.group, placed_on=request.group.placed_on | together)
                    request = structs.replace(request, group=group)
                host = self.select(request)[0]
                self.host_states.consume(host, request.uuid, request.takes)
                placed.append(host)
                together.add(host)
        except NoValidHost as error:
            if placed and len(placed) >= at_least:
                return placed
            for request in requests[: len(placed)]:
                self.host_states.release(request.uuid)
            if len(requests) > 1:
                cause, opening, remedy = error.message.partition(overcommit.OPENING)
                raise NoValidHost(
                    f"{cause} (capacity for {len(placed)} of {len(requests)}){opening}{remedy}", **error.data
                ) from error
            raise
        return placed

    def check_image(self, host: str, request: Request) -> None:
        """Raises NoValidHost where a filter keeps that image off this host."""
        self.views()  # as of now
        for name, one in self.driver.filters:
            if (
                one.run_on_rebuild
                and one.applies(request)
                and not one.host_passes(self.host_states.view(host), request)
            ):
                lack = one.lack(self.host_states.view(host), request)
                why = lack[1] if lack else f"{name} does not allow the image on {host}: use another image"
                raise NoValidHost(f"No valid host was found. {why}")

    def explain(self, request: Request) -> Trace:
        """How a choice would come about. Raises NotSupported for a policy without filters."""
        explain = getattr(self.driver, "explain", None)
        if explain is None:
            raise NotSupported(f"{type(self.driver).__name__} has no filters and weights to explain")
        trace: Trace = explain(request)
        return trace

    def consume(self, host: str, uuid: str, taken: Taken) -> None:
        self.host_states.consume(host, uuid, taken)

    def refused(self, host: str, uuid: str) -> None:
        """The store refused the claim: the host is not as it was believed. From any thread."""
        self.host_states.refused(host, uuid)

    def release(self, uuid: str) -> None:
        """A server gave back what it held."""
        self.host_states.release(uuid)

    def built(self, uuid: str) -> None:
        """A build ended well."""
        self.host_states.built(uuid)

    def failed(self, host: str) -> None:
        """A build failed on `host`, or it had a fault of its own."""
        self.host_states.failed(host)

    def stale(self, host: str | None = None) -> None:
        """What is known of this host (None: of any) is read again before the next choice."""
        self.host_states.stale(host)

    def reported(self, host: str) -> None:
        """A known host described itself again. From any thread."""
        self.host_states.reported(host)

    def views(self) -> list[HostView]:
        """All hosts with their life as of now."""
        return self.host_states.views()

    def limits(self, host: str) -> dict[str, float]:
        """What may be claimed on a host in all, ratios and reservations applied."""
        return self.host_states.view(host).limits

    def pinned(self, spec: GuestSpec, host: str) -> dict[str, Any]:
        """What is to be recorded of processor, machine type and disk of a server that was just placed there."""
        state = self.host_states.view(host).state
        others = (view.state for view in self.views()) if state.hardware.cpu_mode == "baseline" else ()
        return compatibility.pinned(spec, state, others)

    def zone(self, host: str) -> str:
        return self.host_states.view(host).zone
