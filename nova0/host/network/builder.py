"""Building and mending one network on a Linux host: puts the parts in order, and remembers what was applied.

How each part is done is in a module of its own.
"""

from __future__ import annotations

import _socket
import logging
from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.network import dhcp_checksums, forwarding, host_dns, links
from nova0.host.network.bridge import Bridges
from nova0.host.network.dnsmasq import Dhcp, Place
from nova0.host.network.firewall import endpoints, packets
from nova0.host.network.firewall.host import Firewall
from nova0.host.network.gateway import UPLINKS, Gateways, Namespaces
from nova0.host.network.network_driver import NetworkDriver
from nova0.host.network.physical.leases import Leases
from nova0.host.network.physical.segments import Segments
from nova0.host.network.routers import devices
from nova0.host.network.routers.routers import Routers
from nova0.host.network.zone_resolvers import Resolvers
from nova0.objects.errors import NetworkError
from nova0.objects.fields import ipv4_of
from nova0.objects.network.topology import NetworkView, Port, in_piece
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)

declare(
    [
        cfg.IntOpt(
            "max_connections_per_project",
            default=65536,
            min=0,
            help="Maximum number of tracked connections of one project's servers on this host. New connections are "
            "dropped as a project approaches it. The default is a quarter of the usual nf_conntrack_max. 0: no limit.",
        )
    ]
)


class Builder(NetworkDriver):
    """The half of `LinuxNetworkDriver` that its calls share; they hold its lock."""

    def __init__(
        self,
        host: str,
        cluster_id: str,
        directory: Path,
        tunnel_address: str,
        guest_nat: str,
        physical_networks: Mapping[str, str],
    ) -> None:
        super().__init__()
        self.host, self.cluster_id = host, cluster_id
        self.tunnel_address, self.guest_nat = tunnel_address, guest_nat
        self.directory = directory
        self._forwarding = forwarding.Forwarding(self.directory)
        self._bridges = Bridges(host, cluster_id, tunnel_address)
        self._gateways = Gateways(host, cluster_id, self.directory, nat=guest_nat != packets.NONE)
        self._segments = Segments(host, cluster_id, self.directory, physical_networks)
        self._leases = Leases(host, self.directory, lambda: self.on_lease())
        self._views: dict[str, NetworkView] = {}
        self._built: dict[str, NetworkView] = {}  # those this process built whole, as it last did
        self._namespaces = Namespaces(host, self.directory)
        self._members: frozenset[str] = frozenset()
        self._upstream = host_dns.upstream()
        self._resolvers: dict[str, Resolvers] = {}
        self._seen = links.Seen()  # what was on the host when the kernel last reported a change
        self._firewall = Firewall(host, cluster_id)
        builder = devices.Devices(host, cluster_id, tunnel_address)
        self._routers = Routers(builder, self._gateways, self._views, self._load_rules, guest_nat != packets.ALL)
        self._doubted: set[str] = set()  # networks whose gateway's rules may not be as they were loaded
        self._new: set[str] = set()  # networks with a new namespace, until their gateway is built in it
        self._broken: dict[str, str] = {}  # networks, or HOST, that could not be mended, and why

    def _alone(self, subject: str, name: str, mend: Callable[[], object]) -> None:
        """What can't be mended is logged once, and tried again; it keeps nothing else waiting."""
        try:
            mend()
            self._broken.pop(subject, None)
        except (NetworkError, OSError) as error:
            if self._broken.get(subject) != f"{name}: {error}":
                LOG.error("%s: %s: %s", self.host, name, error)
            self._broken[subject] = f"{name}: {error}"

    def _mend_host(self, changed: bool = True) -> None:
        if self._routers.with_uplink or any(self._gateways.has_uplink(view) for view in self._views.values()):
            self._forwarding.turn_on()
        if (self._firewall.is_outdated() or changed) and (
            self._views or self._routers.views or self._firewall.has_rules or self._forwarding.enabled_by_nova0()
        ):
            self._load_rules()

    def _mend(self, view: NetworkView, *, look: bool, rules: bool) -> None:
        """`look`: compare what there is with the view, else only whether DHCP runs; `rules`: others changed those of
        its gateway."""
        missing = self._missing(view) if look else []
        if missing or rules:
            why = "; ".join(missing[:3]) or "the firewall rules of its gateway"
            LOG.warning("%s: network %s was changed outside nova0; repairing: %s", self.host, view.name, why)
        if missing or rules or view.id not in self._built:
            self._built.pop(view.id, None)  # until it is whole
            self._build(view)
            self._serve(view)
            self._built[view.id] = view
        elif (not self._dhcp(view.id).runs() or look or not self._resolvers_of(view.id).are_running()) and self._serve(
            view
        ):
            LOG.warning("%s: the DHCP server of network %s had exited; restarting it", self.host, view.name)

    def _missing(self, view: NetworkView) -> list[str]:
        """What iproute2 would have to do for the network to be as its view says."""
        held = self._namespaces.find(view.id)
        if held is None:
            return ["its namespace"]
        there = self._namespaces.look(view.id)
        outer, inner = self._gateways.lacks(view, self._seen, there, held.path)
        if self._gateways.settle(view, held):
            inner.append("settings of its namespace")
        outer += self._segments.lacks(view, self._seen)
        return [line for _, lines in self._bridges.lacks(view, self._seen) for line in lines] + outer + inner

    def _look(self) -> links.Seen:
        tunnels = bool(self.tunnel_address)
        return links.look(self.host, self.cluster_id, uplinks=str(UPLINKS), tunnels=tunnels)

    def _build(self, view: NetworkView) -> None:
        """Everything of a network but DHCP and the host's rules."""
        if view.segment:
            self._segments.prepare(view, self._look(), self._members, self.reaches_controller)
        if self._gateways.has_uplink(view):
            self._forwarding.turn_on()
        if (found := self._namespaces.find(view.id)) is None:
            self._new.add(view.id)
        try:
            namespace = found or self._namespaces.make(view.id)
        except OSError as error:
            raise NetworkError(f"{self.host}: building network {view.name}: {error}") from error
        seen = self._look()
        self._bridges.build(view, seen)
        self._gateways.build(view, seen, namespace)
        self._resolvers.pop(view.id, None)  # Their rules may be lost too.
        dhcp_checksums.complete_sent(self.host, view.leg, namespace)
        if view.segment:
            self._join(view, seen)
        if self._namespaces.events[view.id].rules() > 1:
            self._doubted.add(view.id)  # others changed them at the same time
        if view.id in self._new:
            self._new.remove(view.id)
            self.on_rebuilt(view.id)

    def _join(self, view: NetworkView, seen: links.Seen) -> None:
        """A provider network's bridge and its physical network. Its rules come first: they keep its namespace and its
        guests from saying there what they must not."""
        if lines := self._segments.lacks(view, seen):
            self._load_rules(view)
            links.change(self.host, f"connecting network {view.name} to its physical network", "ip", lines)
        dhcp_checksums.complete_received(self.host, view.wire)
        self._leases.listen(view, self._look() if lines else seen)

    def _place(self, view: NetworkView) -> Place | None:
        """Where DHCP is served; None while there is no namespace or no leg in it."""
        held = self._namespaces.find(view.id)
        if held is None:
            return None
        try:
            return Place.of(held.path, held.identity, held.run(lambda: _socket.if_nametoindex(view.leg)))
        except OSError:
            return None

    def _serve(self, view: NetworkView) -> bool:
        """DHCP as the view says; returns whether there was none on that device."""
        place, dhcp = self._place(view), self._dhcp(view.id)
        if place is None:  # deleted a moment ago
            self._build(view)
            place = self._place(view)
        if place is None:
            raise NetworkError(f"{self.host}: network {view.name}: another program keeps deleting its gateway")
        missing = not dhcp.serves(place)
        routed_to, upstream = self._routed_to(view), self._upstream_of(view)
        dhcp.serve(view, place, routed_to, upstream)
        self._resolvers_of(view.id).serve([view, *routed_to], place, upstream, self.dns_plan)
        return missing

    def _resolvers_of(self, network_id: str) -> Resolvers:
        if network_id not in self._resolvers:
            self._resolvers[network_id] = Resolvers(self.host, self.directory / network_id)
        return self._resolvers[network_id]

    def _upstream_of(self, view: NetworkView) -> host_dns.Upstream:
        """Return the name servers for a network's dnsmasq. The relay must not be a way out of a host without NAT."""
        if self._gateways.has_uplink(view):
            return self._upstream
        return host_dns.Upstream(direct=self._upstream.direct if view.gateways else ())

    def _routed_to(self, view: NetworkView) -> list[NetworkView]:
        """The other networks of its routers."""
        routers = {port.router_id for port in view.router_ports}
        others = (other for other in self._views.values() if other.id != view.id) if routers else ()
        return [other for other in others if any(port.router_id in routers for port in other.router_ports)]

    def _dhcp(self, network_id: str) -> Dhcp:
        return Dhcp(self.host, self.directory / network_id)

    def _change_ports(self, view: NetworkView, ports: tuple[Port, ...]) -> None:
        changed = msgspec.structs.replace(view, ports=ports)
        self._views[view.id] = changed
        if view.id in self._built:
            self._built[view.id] = msgspec.structs.replace(self._built[view.id], ports=ports)
        self._keep(changed)
        try:
            self._load_rules()
        except NetworkError:
            self._put_back(view.id, view)
            raise
        self._serve(changed)

    def _load_rules(self, *coming: NetworkView) -> None:
        views = sorted((self._views | {view.id: view for view in coming}).values(), key=lambda view: view.id)
        carried = [packets.Carried(view, self._gateways.number(view.id), self._gateways.pair(view)) for view in views]
        ends = ipv4_of(neighbour.tunnel_address for view in views for neighbour in view.neighbours)
        ways = packets.Ways(self.guest_nat, self._members | ends, CONF.max_connections_per_project, endpoints.allowed())
        nics = forwarding.table(self._seen.every.values()) if self._forwarding.enabled_by_nova0() else None
        self._firewall.load(carried, self._routers.with_uplink, ways, nics)

    def _keep(self, view: NetworkView) -> None:
        if "/" in view.id or view.id in ("", ".", ".."):
            raise NetworkError(f"{self.host}: network ID {view.id!r} is not a valid directory name")
        place = self.directory / view.id
        place.mkdir(parents=True, exist_ok=True)
        atomic_file.write(place / "view.json", msgspec.json.encode(in_piece(view)))

    def _put_back(self, network_id: str, before: NetworkView | None) -> None:
        """What was carried before a view whose rules the kernel refused."""
        self._built.pop(network_id, None)
        if before is not None:
            self._views[network_id] = before
            self._keep(before)
        else:
            del self._views[network_id]
            (self.directory / network_id / "view.json").unlink(missing_ok=True)
