"""Announces the names that the controller assigns to this host. A file keeps them while the controller is down."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Interface
from typing import TYPE_CHECKING

import ifaddr

from nova0.host.features.desired_state import DesiredState
from nova0.host.features.feature import Feature, HostContext
from nova0.host.features.specs import FeatureSpec
from nova0.objects.host import Trouble
from nova0.objects.network.lan_names import LanName, LanPlan
from nova0.rpcapi.lan_names import LanNamesControllerAPI, LanNamesHostAPI

if TYPE_CHECKING:
    from nova0.host.lan_names.mdns import Responder

FILE = "lan-names.json"
Link = tuple[int | None, IPv4Interface]  # The interface's index changes when its address moves to a bridge.


class Announcer(Feature, LanNamesHostAPI):
    """Without names, it has no socket and makes no call. A simulated host holds every name without probing it."""

    def __init__(self, spec: FeatureSpec, context: HostContext) -> None:
        super().__init__(spec, context)
        self._plan = DesiredState(self.bus, context.state_dir / FILE, LanPlan)
        self._is_simulated = self.networks.driver.is_simulated
        self._responders: dict[Link, Responder] = {}
        self._fault = ""

    def close(self) -> None:
        super().close()
        for responder in self._responders.values():
            responder.close()

    def names(self) -> tuple[LanName, ...]:
        return (*self._plan.value.confirmed, *self._plan.value.new)

    def troubles(self) -> list[Trouble]:
        remedy = "allow other programs to share UDP port 5353, or set lan_names = false on the controller"
        return [Trouble(what=self._fault, remedy=remedy, key="lan names")] if self._fault else []

    def lan_names_changed(self, hosts: tuple[str, ...]) -> None:
        if self.bus.host in hosts:
            self.reconciler.request()
        else:
            self.refresh_soon()

    def refresh_soon(self) -> None:
        if self.names() or self.reconciler.is_active:
            super().refresh_soon()

    def synchronize(self) -> None:
        self._apply()
        held = (
            self.names() if self._is_simulated else {name for one in self._responders.values() for name in one.held()}
        )
        lost, before = {name for one in self._responders.values() for name in one.lost}, self._plan.value
        try:
            self._plan.accept(self.bus.stub(LanNamesControllerAPI).lan_names((*held,), (*lost,)))
        finally:
            self._apply()
        if self._is_simulated and self._plan.value != before:
            self.refresh_soon()

    def _apply(self) -> None:
        links, self._fault = set() if self._is_simulated else _links(self.names()), ""
        for link in links - self._responders.keys():
            from nova0.host.lan_names.mdns import Responder

            try:
                self._responders[link] = Responder(link[1], self.refresh_soon)
            except OSError as error:
                self._fault = f"mDNS cannot be used on {link[1].ip}: {error}"
        for link, responder in list(self._responders.items()):
            responder.apply(self._plan.value)
            if link not in links:
                self._responders.pop(link).close()


def _links(names: tuple[LanName, ...]) -> set[Link]:
    """Return one address of this host in each subnet that contains an address of these names."""
    wanted = [IPv4Address(address) for name in names for address in name.addresses]
    own = [
        (adapter.index, IPv4Interface((one.ip, one.network_prefix)))
        for adapter in ifaddr.get_adapters()
        for one in adapter.ips
        if one.is_IPv4 and one.network_prefix < 32
    ]
    first = {link[1].network: link for link in reversed(own)}
    return {link for network, link in first.items() if any(address in network for address in wanted)}
