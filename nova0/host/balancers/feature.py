"""Keeps this host's load balancers as the controller defines them, and reports their states.

Each load balancer has its own greenlet, so a slow or failing one delays no other.
"""

from __future__ import annotations

import logging
import time
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from gevent.lock import Semaphore
from msgspec.structs import replace

from nova0.host.balancers import inventory
from nova0.host.balancers.driver import Balancer
from nova0.host.features.desired_state import require_trusted_store
from nova0.host.features.feature import Feature, HostContext
from nova0.host.features.reconciler import Reconciler
from nova0.host.features.specs import FeatureSpec
from nova0.mesh.errors import MeshError
from nova0.objects.errors import NetworkError
from nova0.objects.network.balancers import BalancerState
from nova0.rpcapi.balancers import BalancerControllerAPI, BalancerHostAPI

LOG = logging.getLogger(__name__)
RETRY_S = 2.0
COUNTERS_INTERVAL_S = 10.0
MAX_CONCURRENT_FETCHES = 8
MAX_PARTS_PER_REPORT = 2000  # This keeps a report well below the size limit of a message.
UNREADABLE = "The controller cannot read the certificates or settings of this load balancer. Contact an administrator."


@dataclass
class _Running:
    balancer: Balancer
    reconciler: Reconciler
    is_current: bool = False  # Whether the last attempt to fetch its view has succeeded.


class Balancers(Feature, BalancerHostAPI):
    """Each load balancer has a reconciler of its own, so that a slow one delays no other."""

    def __init__(self, spec: FeatureSpec, context: HostContext) -> None:
        super().__init__(spec, context)
        self._host, self._host_networks = self.bus.host, self.networks.driver.host_networks()
        self._running: dict[str, _Running] = {}
        self._revisions: dict[str, int] | None = None  # This is None until a trusted controller has answered.
        self._states: dict[str, BalancerState] = {}
        self._reported: dict[str, BalancerState] = {}
        self._reporter = Reconciler(self._host, "the statuses of load balancers", self._report, self.bus.tasks)
        self._counters_due = 0.0
        self._fetching, self._refreshing = Semaphore(MAX_CONCURRENT_FETCHES), Semaphore()

    def open(self) -> None:
        for balancer_id in inventory.running_ids(self._host_networks):
            self._start(balancer_id)
        super().open()

    def close(self) -> None:
        super().close()
        self._reporter.close()
        for one in list(self._running.values()):
            one.reconciler.close()
            one.balancer.close()

    def balancers_changed(self, host: str) -> None:
        if host == self._host:
            self.refresh_soon()

    def controller_returned(self) -> None:
        self._reported = {}
        super().controller_returned()

    def network_ids(self) -> set[str]:
        return {network_id for one in self._running.values() for network_id in one.balancer.network_ids()}

    def host_state(self) -> dict[str, Any]:
        return {"runs_balancers": self.is_installed()}

    def synchronize(self) -> None:
        revisions, self._revisions = self._controller().balancer_revisions(), None
        require_trusted_store(self.bus)
        self._revisions = revisions
        for balancer_id in revisions.keys() - self._running.keys():
            self._start(balancer_id)
        for balancer_id, one in self._running.items():
            if one.balancer.view is None or one.balancer.view.revision != revisions.get(balancer_id):
                one.reconciler.request()
        if self._states:
            self._reporter.request()

    def _controller(self) -> BalancerControllerAPI:
        return self.bus.stub(BalancerControllerAPI)

    def _start(self, balancer_id: str) -> None:
        reconciler = Reconciler(
            self._host,
            f"load balancer {balancer_id}",
            partial(self._update, balancer_id),
            self.bus.tasks,
            poll_interval_s=lambda: one.balancer.poll_interval_s if one.is_current else RETRY_S,
        )
        one = self._running[balancer_id] = _Running(inventory.create(balancer_id, self._host_networks), reconciler)
        reconciler.request()

    def _is_wanted(self, balancer_id: str) -> bool:
        return self._revisions is None or balancer_id in self._revisions

    def _update(self, balancer_id: str) -> None:
        one = self._running[balancer_id]
        if self._is_wanted(balancer_id):
            one.is_current = self._apply(balancer_id, one.balancer)
            return
        self._states.pop(balancer_id, None)
        one.balancer.remove()
        self._reported.pop(balancer_id, None)
        self._running.pop(balancer_id).reconciler.close()
        self.networks.refresh_soon()  # Its networks may be unused now.
        if self._is_wanted(balancer_id):  # It has moved back in the meantime.
            self._start(balancer_id)

    def _apply(self, balancer_id: str, balancer: Balancer) -> bool:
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
                self._reporter.request()
        return failure is None

    def _fetch_view(self, balancer_id: str, balancer: Balancer) -> None:
        with self._fetching:
            view = self._controller().balancer(balancer_id)
        require_trusted_store(self.bus)
        if view is None:
            return
        if balancer.needs_networks(view):
            with self._refreshing, suppress(NetworkError):  # The error may concern another network.
                if balancer.needs_networks(view):  # One refresh serves all load balancers of a failed host.
                    self.networks.refresh()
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
            self._controller().report_balancers(batch)
            reported.update((state.id, state) for state in batch if state.id in self._states)
