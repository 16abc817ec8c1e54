"""Keeps this host's load balancers as the controller defines them, and reports their states.

Each load balancer has its own greenlet, so a slow or failing one delays no other.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from contextlib import suppress

from gevent.event import Event
from gevent.lock import Semaphore
from gevent.pool import Group
from msgspec.structs import replace

from nova0.host.guests.networks import Networks
from nova0.host.network.balancers.driver import Balancer
from nova0.mesh.errors import MeshError, UnknownMethod, Unreachable
from nova0.objects.errors import NetworkError
from nova0.objects.network.balancers import BalancerState
from nova0.rpcapi.conductor import ConductorAPI
from nova0.system.tasks import Tasks

LOG = logging.getLogger(__name__)
RETRY_S = 2.0
COUNTERS_INTERVAL_S = 10.0
MAX_CONCURRENT_FETCHES = 8
MAX_PARTS_PER_REPORT = 2000  # This keeps a report well below the size limit of a message.
UNREADABLE = "The controller cannot read the certificates or settings of this load balancer. Contact an administrator."


class Balancers:
    """The synchronization of all load balancers of a host. Without any, it keeps no greenlet running."""

    def __init__(self, networks: Networks, conductor: Callable[[], ConductorAPI], tasks: Tasks) -> None:
        self._tasks = tasks
        self._host, self._networks, self._conductor = networks.host, networks, conductor
        self._running: dict[str, tuple[Balancer, Event]] = {}
        self._revisions: dict[str, int] | None = None  # This is None until the controller has answered.
        self._states: dict[str, BalancerState] = {}
        self._reported: dict[str, BalancerState] = {}
        self._counters_due = 0.0
        self._greenlets, self._closed = Group(), False
        self._requested: dict[Callable[[], None], Event] = {}
        self._fetching, self._refreshing = Semaphore(MAX_CONCURRENT_FETCHES), Semaphore()

    def open(self) -> None:
        """Adopt the load balancers of an earlier run, and compare them with the controller's."""
        for balancer_id in self._networks.driver.balancer_ids():
            self._start(balancer_id)
        self.refresh_soon()

    def close(self) -> None:
        """Stop synchronizing, and leave the load balancers running."""
        self._closed = True
        self._greenlets.kill()
        for balancer, _ in self._running.values():
            balancer.close()

    def network_ids(self) -> set[str]:
        """Return the networks that load balancers use on this host."""
        return {network_id for balancer, _ in self._running.values() for network_id in balancer.network_ids()}

    def refresh_soon(self, *, report_all: bool = False) -> None:
        """Fetch the revisions in the background. `report_all` is for a controller that may have lost the reports."""
        if report_all:
            self._reported = {}
        self._soon(self._fetch_revisions)

    def _soon(self, task: Callable[[], None]) -> None:
        """Run a task in the background until it succeeds. Requests that arrive meanwhile cause one more run."""
        if self._closed:
            return
        if task not in self._requested:
            self._requested[task] = Event()
            self._greenlets.spawn(self._repeat, task)
        self._requested[task].set()

    def _repeat(self, task: Callable[[], None]) -> None:
        requested = self._requested[task]
        try:
            while requested.is_set():
                requested.clear()
                try:
                    task()
                except (UnknownMethod, Unreachable) as error:  # The controller's upgrade or return causes a refresh.
                    LOG.debug("%s: load balancers stay as they are: %s", self._host, error)
                except MeshError as error:
                    LOG.debug("%s: synchronizing load balancers failed: %s; retrying", self._host, error)
                    requested.wait(RETRY_S)
                    requested.set()
        finally:
            del self._requested[task]

    def _fetch_revisions(self) -> None:
        revisions = self._conductor().balancer_revisions()
        if self._networks.store_mismatch():  # An outdated store must neither remove nor revert a load balancer.
            self._revisions = None
            return
        self._revisions = revisions
        for balancer_id in revisions.keys() - self._running.keys():
            self._start(balancer_id)
        for balancer_id, (balancer, wake) in self._running.items():
            if balancer.view is None or balancer.view.revision != revisions.get(balancer_id):
                wake.set()
        if self._states:
            self._soon(self._report)

    def _start(self, balancer_id: str) -> None:
        self._running[balancer_id] = self._networks.driver.balancer(balancer_id), Event()
        self._greenlets.spawn(self._run, balancer_id)

    def _is_wanted(self, balancer_id: str) -> bool:
        return self._revisions is None or balancer_id in self._revisions

    def _run(self, balancer_id: str) -> None:
        (balancer, wake), failure = self._running[balancer_id], ""
        while True:
            wake.clear()
            try:
                with self._tasks.run(f"update load balancer {balancer_id}"):
                    if not self._is_wanted(balancer_id):
                        self._remove(balancer_id, balancer)
                        return
                    is_current, failure = self._synchronize(balancer_id, balancer), ""
            except Exception as error:
                if failure != repr(error):
                    LOG.exception("%s: updating load balancer %s failed; retrying", self._host, balancer_id)
                is_current, failure = False, repr(error)
            wake.wait(balancer.poll_interval_s if is_current else RETRY_S)

    def _remove(self, balancer_id: str, balancer: Balancer) -> None:
        self._states.pop(balancer_id, None)
        balancer.remove()
        self._reported.pop(balancer_id, None)
        del self._running[balancer_id]
        self._networks.refresh_soon()  # Its networks may be unused now.
        if self._is_wanted(balancer_id):  # It has moved back in the meantime.
            self._start(balancer_id)

    def _synchronize(self, balancer_id: str, balancer: Balancer) -> bool:
        """Fetch the view if it has changed, apply it and report the result. Return False if the fetch failed."""
        revision, failure = (self._revisions or {}).get(balancer_id), None
        if revision is not None and (balancer.view is None or balancer.view.revision != revision):
            try:
                self._fetch_view(balancer_id, balancer)
            except MeshError as error:
                LOG.debug("%s: load balancer %s stays as it is: %s", self._host, balancer_id, error)
                failure = error
        state = balancer.reconcile()
        if revision is not None and isinstance(failure, NetworkError):
            state = replace(state or BalancerState(id=balancer_id, revision=0), revision=revision, error=UNREADABLE)
        if state is not None:
            self._states[balancer_id] = state
            if self._is_due(state):
                self._soon(self._report)
        return failure is None

    def _fetch_view(self, balancer_id: str, balancer: Balancer) -> None:
        with self._fetching:
            view = self._conductor().balancer(balancer_id)
        if view is None or self._networks.store_mismatch():
            return
        if balancer.needs_networks(view):
            with self._refreshing, suppress(NetworkError):  # The error may concern another network.
                if balancer.needs_networks(view):  # One refresh serves all load balancers of a failed host.
                    self._networks.refresh()
        balancer.view = view

    def _is_due(self, state: BalancerState) -> bool:
        reported = self._reported.get(state.id)
        if reported is not None and time.monotonic() < self._counters_due:
            state = replace(state, statistics=reported.statistics)
        return state != reported

    def _report(self) -> None:
        due, reported = [state for state in self._states.values() if self._is_due(state)], self._reported
        if due and time.monotonic() >= self._counters_due:
            self._counters_due = time.monotonic() + COUNTERS_INTERVAL_S
        while due:
            batch, parts = [], 0
            while due and parts < MAX_PARTS_PER_REPORT:
                batch.append(state := due.pop())
                parts += 4 + len(state.healthy) + len(state.statistics)
            self._conductor().report_balancers(batch)
            reported.update((state.id, state) for state in batch if state.id in self._states)
