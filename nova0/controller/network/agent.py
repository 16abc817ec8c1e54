"""Answers the hosts about exposed ports and LAN names, announces their changes and those of VPNs, and moves routers."""

from __future__ import annotations

from functools import partial

from nova0.controller.conductor.base import OperationContext
from nova0.controller.conductor.service_agent import ServiceAgent
from nova0.controller.network import exposure, lan_names
from nova0.controller.network.routing import reconcile
from nova0.mesh.surface import every
from nova0.objects.network.exposed import ExposedPorts
from nova0.objects.network.lan_names import LanNames, LanPlan
from nova0.rpcapi.exposure import ExposureControllerAPI, ExposureHostAPI
from nova0.rpcapi.lan_names import LanNamesControllerAPI, LanNamesHostAPI
from nova0.rpcapi.network import NetworkAPI

SETTLED_S = 60.0  # Every live host has reached a controller that has run this long.


class NetworkServiceAgent(ServiceAgent, ExposureControllerAPI, LanNamesControllerAPI):
    def __init__(self, service: str, context: OperationContext) -> None:
        super().__init__(service, context)
        self._names = lan_names.Publisher(
            self.store, self.liveness, lambda to: self.bus.stub(LanNamesHostAPI).lan_names_changed(to), self.bus.tasks
        )

    def start(self) -> None:
        super().start()
        self._names.start()

    def stop(self) -> None:
        super().stop()
        self._names.stop()

    def announce(self, detail: str) -> None:
        match detail.partition(":"):
            case "exposed", _, host:
                self.bus.stub(ExposureHostAPI).exposed_changed(host)
            case "vpns", _, host:
                self.bus.stub(NetworkAPI).vpns_changed(host)
            case "lan_names", _, _:
                self._names.update_soon()

    def exposed_after(self, after: str | None) -> ExposedPorts:
        return self.store.read(partial(exposure.page_for, self.calling_host(), after))

    def lan_names(self, held: LanNames, lost: LanNames) -> LanPlan:
        return self._names.exchange(self.calling_host(), held, lost)

    @every(5)
    def tend_routers(self) -> str:
        """Routers get candidates in place of hosts that are down or have left their external network."""
        is_settled = (self.uptime_s() or 0) > SETTLED_S
        return f"changed: {reconcile.tend(self.store, self.liveness, silent_is_down=is_settled)}"
