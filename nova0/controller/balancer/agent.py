"""Answers and notifies the hosts that run load balancers."""

from __future__ import annotations

from contextlib import suppress
from functools import partial

from nova0.controller.conductor.service_agent import ServiceAgent
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.volume.encryption import wrapping
from nova0.mesh.surface import every
from nova0.objects.network.balancers import BalancerState, BalancerView
from nova0.rpcapi.balancers import BalancerControllerAPI, BalancerHostAPI


class BalancerAgent(ServiceAgent, BalancerControllerAPI):
    def announce(self, detail: str) -> None:
        if detail:  # It names the host.
            self.bus.stub(BalancerHostAPI).balancers_changed(detail)

    def host_went_down(self) -> None:
        self.move_balancers()

    def balancer_revisions(self) -> dict[str, int]:
        if not self.is_used():
            return {}
        from nova0.controller.balancer import host_views

        return self.store.read(partial(host_views.revisions, self.calling_host()))

    def balancer(self, balancer_id: str) -> BalancerView | None:
        if not self.is_used():
            return None
        from nova0.controller.balancer import host_views

        wrapping.preload(self.context.state_dir)
        return self.store.read(partial(host_views.view, self.calling_host(), balancer_id, self.context.state_dir))

    def report_balancers(self, states: list[BalancerState]) -> None:
        if self.is_used():
            from nova0.controller.balancer import reports

            self.store.write(partial(reports.record, self.calling_host(), states))

    @every(5)
    def move_balancers(self) -> str:
        """Move the load balancers of lost hosts."""
        with suppress(StoreUnavailable):  # The store has logged the cause, and the next call tries again.
            if (uptime_s := self.uptime_s()) is not None and self.is_used():
                from nova0.controller.balancer import takeover

                return f"changed: {takeover.replace_lost_hosts(self.store, self.liveness, uptime_s)}"
        return "changed: 0"
