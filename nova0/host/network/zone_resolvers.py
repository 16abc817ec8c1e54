"""Lets the guests of one network resolve the zones of their own projects.

Projects can share a network, so the network's dnsmasq knows no zone. Each project that has zones gets another dnsmasq,
to which a rule redirects the queries from the MAC addresses of its ports. That dnsmasq reaches Knot through a relay.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from nova0.host.network import dns_relay
from nova0.host.network.dnsmasq import Dhcp, Place
from nova0.host.network.firewall import nft
from nova0.host.network.host_dns import MAX_RELAYED, Relay, Upstream
from nova0.objects.errors import NetworkError
from nova0.objects.network.dns import DnsPlan
from nova0.objects.network.topology import NetworkView

TABLE = "nova0_dns"
PORTS = range(600, 1024)  # These are above the ports of DHCPv6, and below those from which dnsmasq sends queries.
RELAY_PORT = dns_relay.FIRST_PORT + MAX_RELAYED


class Resolvers:
    """Each dnsmasq has the directory resolver-PORT-PROJECT inside `directory`, which is the network's."""

    def __init__(self, host: str, directory: Path) -> None:
        self._host, self._directory = host, directory
        self._relay = Relay(host, directory, "zone-relay", RELAY_PORT)
        found = (path.name.split("-", 2) for path in directory.glob("resolver-*-*"))
        self._ports = {project: int(port) for _, port, project in found}
        self._rules = ""
        self.error = ""

    def are_running(self) -> bool:
        return not (self.error or self._relay.has_exited()) and all(self._dnsmasq(one).runs() for one in self._ports)

    def serve(self, views: list[NetworkView], place: Place, upstream: Upstream, plan: DnsPlan) -> None:
        """Run the resolvers of the first network, which also know the port names of the others.

        A failure only sets `error`, and leaves the affected project's guests with the network's dnsmasq.
        """
        self.error, zones = "", _zones_by_project(views[0], plan)
        if not (zones or self._ports):
            return
        servers = [f"{dns_relay.ADDRESS}#{RELAY_PORT + number}" for number in range(len(plan.forwarders))]
        running = []
        for project, names in zones.items():
            try:
                self._assign_port(project)
                self._dnsmasq(project).resolve(
                    views, place, upstream, self._ports[project], names, servers, plan.ns_name
                )
                running.append(project)
            except (NetworkError, OSError) as error:
                self.error = str(error)
        try:
            if zones and (pid := Dhcp(self._host, self._directory).pid()):
                self._relay.start(place.path, pid, plan.forwarders)
            self._redirect(views[0], place, running)
            for project in self._ports.keys() - zones.keys():  # Another project may get its port.
                nft.forget_connections("-p", "udp", "--reply-port-src", str(self._ports[project]), inside=place.path)
                self._remove(project)
        except (NetworkError, OSError) as error:
            self.error = str(error)

    def stop(self) -> None:
        for project in list(self._ports):
            self._remove(project)

    def _dnsmasq(self, project: str) -> Dhcp:
        return Dhcp(self._host, self._directory / f"resolver-{self._ports[project]}-{project}")

    def _assign_port(self, project: str) -> None:
        if project not in self._ports:
            if not (free := set(PORTS).difference(self._ports.values())):
                raise NetworkError(f"more than {len(PORTS)} projects with zones use this network on one host")
            self._ports[project] = min(free)

    def _remove(self, project: str) -> None:
        (dnsmasq := self._dnsmasq(project)).end()
        shutil.rmtree(dnsmasq.directory, ignore_errors=True)
        del self._ports[project]
        if not self._ports:
            self._relay.stop()

    def _redirect(self, view: NetworkView, place: Place, projects: list[str]) -> None:
        chain = [nft.hook("nat", "prerouting", "dstnat"), "fib daddr type != local accept"]
        for project in projects:
            macs = nft.any_of(port.mac for port in view.ports if port.project_id == project)
            match = f'iifname "{view.leg}" ether saddr {macs} meta l4proto {{ tcp, udp }} th dport 53'
            chain += [f"{match} dnat {one} to {one} daddr : {self._ports[project]}" for one in ("ip", "ip6")]
        rules = nft.whole(TABLE, {"inet": nft.Table(chains={"queries": chain})} if projects else {})
        if rules != self._rules:
            nft.load(self._host, rules, inside=place.path)
            self._rules = rules


def _zones_by_project(view: NetworkView, plan: DnsPlan) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    projects = {port.project_id for port in view.ports} if view.serves_dns and plan.forwarders else set()
    for zone in plan.zones:
        if zone.project_id in projects and "/" not in zone.name:  # dnsmasq separates domains with slashes.
            found.setdefault(zone.project_id, []).append(zone.name.removesuffix("."))
    return found
