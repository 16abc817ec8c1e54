"""Answers and notifies the hosts that serve or resolve DNS zones."""

from __future__ import annotations

from functools import partial

from nova0.controller.conductor.base import OperationContext
from nova0.controller.conductor.service_agent import ServiceAgent
from nova0.controller.hosts.liveness import TAKEOVER_GRACE_S
from nova0.mesh.surface import every
from nova0.objects.host import HostState
from nova0.objects.network.dns import DnsPlan, ZoneFile, ZoneReport
from nova0.rpcapi.dns import DnsControllerAPI, DnsHostAPI


class DnsAgent(ServiceAgent, DnsControllerAPI):
    def __init__(self, service: str, context: OperationContext) -> None:
        super().__init__(service, context)
        self._addresses: dict[str, tuple[str, ...]] = {}  # These are the addresses that each host last reported.

    def announce(self, detail: str) -> None:
        self.bus.stub(DnsHostAPI).dns_changed(detail == "zones")

    def host_reported(self, state: HostState) -> None:
        if self._addresses.get(state.host, ()) != state.dns_addresses:
            self._addresses[state.host] = state.dns_addresses
            if self.is_used():
                self.announce("zones")

    def dns_plan(self) -> DnsPlan:
        if not self.is_used():
            return DnsPlan()
        from nova0.controller.dns import host_views

        alive, evicted = self.liveness.alive(), set(self.liveness.evicted())
        return self.store.read(partial(host_views.plan, self.calling_host(), alive, evicted, self.context.state_dir))

    def dns_zone_file(self, zone_id: str) -> ZoneFile | None:
        if not self.is_used():
            return None
        from nova0.controller.dns import host_views

        return self.store.read(partial(host_views.zone_file, self.calling_host(), zone_id))

    def report_dns_zones(self, reports: dict[str, ZoneReport]) -> None:
        if self.is_used():
            from nova0.controller.dns.reports import record

            self.store.write(partial(record, self.calling_host(), reports, self.liveness.alive()))

    @every(5)
    def update_dns_statuses(self) -> str:
        """Stop waiting for name servers that have become unreachable."""
        if (self.uptime_s() or 0) <= TAKEOVER_GRACE_S or not self.is_used():
            return "changed: 0"
        from nova0.controller.dns.reports import status_updates

        updates = partial(status_updates, self.liveness.alive())
        is_due = self.store.read(updates)
        return f"changed: {len(self.store.write(lambda: [write() for write in updates()])) if is_due else 0}"
