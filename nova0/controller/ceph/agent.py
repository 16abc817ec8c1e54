"""Answers the hosts of the Ceph add-on, and advances its changes on the leader."""

from __future__ import annotations

from functools import partial

import gevent
from gevent.event import Event

from nova0.controller.conductor.base import OperationContext
from nova0.controller.conductor.service_agent import ServiceAgent
from nova0.mesh.surface import every
from nova0.objects.ceph import CephPlan
from nova0.objects.host import HostState
from nova0.rpcapi.ceph import CephControllerAPI, CephHostAPI

POLL_INTERVAL_S = 2.0


class CephAgent(ServiceAgent, CephControllerAPI):
    def __init__(self, service: str, context: OperationContext) -> None:
        super().__init__(service, context)
        self._runs: dict[str, str] = {}  # This is the `run_id` of each host's last report.
        self._requested = Event()
        self._greenlet: gevent.Greenlet | None = None

    def stop(self) -> None:
        super().stop()
        if self._greenlet:
            self._greenlet.kill()

    def announce(self, detail: str) -> None:
        self.bus.stub(CephHostAPI).ceph_changed()
        self._advance_soon()

    def host_reported(self, state: HostState) -> None:
        """React to a restarted host, which can have another address or a newer Ceph. A new leader sees all as such."""
        if self._runs.get(state.host) != state.run_id:
            self._runs[state.host] = state.run_id
            if self.is_used():
                self.announce("")

    def ceph_plan(self) -> CephPlan:
        if not self.is_used():
            return CephPlan()
        from nova0.controller.ceph.changes import plan

        return self.store.read(partial(plan, self.calling_host(), self.context.state_dir))

    @every(300)
    def check_ceph(self) -> None:
        """Continue a change of the Ceph add-on whose notification was lost, and complete an upgrade."""
        if self.is_used():
            self._advance_soon()

    def _advance_soon(self) -> None:
        self._requested.set()
        if not self._greenlet and self.uptime_s() is not None:
            self._greenlet = gevent.spawn(self._advance)

    def _advance(self) -> None:
        """Take steps until none remains. After an unexpected error, `check_ceph` starts again."""
        from nova0.controller.ceph.changes import Changes

        while self._requested.is_set():
            self._requested.clear()
            with self.bus.tasks.run("change the Ceph add-on"):
                if not Changes(self.context).advance():
                    self._requested.wait(POLL_INTERVAL_S)
                    self._requested.set()
