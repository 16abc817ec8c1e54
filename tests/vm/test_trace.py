"""What a trace says is what a real packet does: both come from the same views, and are compared case by case."""

from __future__ import annotations

from dataclasses import dataclass, field

import gevent
import pytest

from nova0.controller.network.trace import walk
from nova0.controller.network.trace.rules import Packet
from nova0.host.network.firewall import endpoints
from nova0.objects.network.routers import FloatingAddress, PortForwarding
from nova0.objects.network.topology import PROTOCOLS, AddressPair, Route, Rule
from tests.vm.networks import EGRESS, PING, PING6, network_driver, python, tcp
from tests.vm.talk import serves
from tests.vm.test_ports import change, is_ready
from tests.vm.test_routers import EXTERNAL, FLOATING, SECOND, WORLD, Lab, way_out
from tests.vm.test_routers import lab as lab
from tests.vm.test_routers import three_hosts as three_hosts

pytestmark = pytest.mark.root
GROUP = "11111111-2222-4333-8444-555555555555"
ECHO = """
import socket
link = socket.socket(type=socket.SOCK_DGRAM)
link.bind(("", 80))
print("on")
while True:
    who = link.recvfrom(9)[1]
    link.sendto(who[0].encode(), who)
"""
ASK = """
import socket, sys
address, port, kind, timeout_s = sys.argv[1:]
link = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, 1 if kind == "tcp" else 2)
link.settimeout(float(timeout_s))
try:
    link.connect((address, int(port)))
    link.send(b"?")
    print(link.recv(99).decode())
except OSError:
    print()
"""


@dataclass
class Views:
    """The model of a lab, for an administrator."""

    lab: Lab
    nat: dict[str, str] = field(default_factory=dict)
    shows_hosts: bool = True

    def network(self, network_id, host):
        [network], [there] = (
            [one for one in self.lab.networks if one.id == network_id],
            [one for one in self.lab.hosts if one.name == host],
        )
        return network.view(there)

    def router(self, router_id):
        return self.lab.routers[router_id]

    def routers_at(self, address):
        return [one for one in self.lab.routers.values() if address in one.external]

    def addresses(self):
        return {host.name: host.address for host in self.lab.hosts}

    def guest_nat(self, host):
        return self.nat.get(host, "internet")

    def allowed_endpoints(self, host):
        return endpoints.allowed()

    def may_see(self, thing):
        return True

    def group(self, port, rule=None):
        return GROUP, "lab"

    def compare(self, *cases) -> None:
        """Each: sender, destination, "tcp 80" or "icmp", the verdict, and words of one of its hops."""
        real = [gevent.spawn(sent, *case[:3], 1.5 if case[3] == "dropped" else 10) for case in cases]
        wrong = []
        for (guest, destination, what, verdict, words), asked in zip(cases, real, strict=True):
            six, (name, _, port) = ":" in destination, what.partition(" ")
            packet = Packet(
                source=guest.port.ipv6[0] if six else guest.port.ip,
                destination=destination,
                protocol=58 if six and name == "icmp" else PROTOCOLS[name],
                port=int(port) if port else None,
            )
            ports = self.network(guest.port.network_id, guest.host.name).ports
            found = walk.trace(self, next(one for one in ports if one.id == guest.port.id), guest.host.name, packet)
            text, seen = "\n".join(f"  {hop.host}: {hop.text}" for hop in found.hops), asked.get()
            alike = bool(seen) == (found.verdict != "dropped")
            if seen and port:
                alike &= found.seen_as == (None if seen.startswith("169.254.") else seen)
            if not (alike and found.verdict == verdict and words in text):
                wrong.append(f"{packet}: {found.verdict} as {found.seen_as}; really {seen!r}; {words!r}\n{text}")
        assert not wrong, "\n".join(wrong)


def sent(guest, destination: str, what: str, timeout_s: float) -> str:
    """The address that the other end saw, or anything for a ping; "" where no answer came."""
    kind, _, port = what.partition(" ")
    if kind == "icmp":
        return "answered" * ("bytes from" in guest.run("ping", "-c1", "-i0.3", f"-w{timeout_s:.0f}", destination))
    child = python(guest.namespace, ASK, destination, port, kind, str(timeout_s))
    child.communicate()
    return child.first


def boot(lab, network, host, last, *rules, **more):
    guest = lab.boot(network, host, last, *rules, **more)
    serves(guest, 80)
    return guest


def test_rules_links_and_the_way_out_without_a_router(lab):
    lab1, lab2, lab3 = lab.hosts
    lab.network_drivers[lab3].close()
    lab.network_drivers[lab3] = network_driver(lab3, guest_nat="none")
    lab.each(lambda its: its.shield(frozenset(host.address for host in lab.hosts)))
    net = lab.network(121)
    members = Rule(direction="ingress", protocol="17", any_remote=False, remote_id=GROUP, remotes=(f"{net.first}.5",))
    ports = Rule(direction="ingress", protocol="tcp", port_min=70, port_max=80)
    replies = Rule(direction="ingress", protocol="icmp", port_min=0)
    client, near = boot(lab, net, lab1, 5), boot(lab, net, lab1, 6, ports, replies)
    far = boot(lab, net, lab2, 7, tcp(80, f"{net.first}.4/31"), members, PING)
    stateless = boot(lab, net, lab2, 8, tcp(80), replies, stateful=False)
    mute, free = boot(lab, net, lab2, 9), boot(lab, net, lab3, 10, port_security=False)
    change(lab, net, mute, rules=(tcp(80),))
    python(far.namespace, ECHO), serves(near, 81), serves(lab1, 80), serves(lab2, 80)
    model = Views(lab, {lab3.name: "none"})
    model.compare(
        (client, near.port.ip, "tcp 80", "passes", "tcp ports 70-80 from anywhere"),
        (client, near.port.ip, "tcp 81", "dropped", "allows ingress from 192.168.121.5"),
        (client, near.port.ip, "icmp", "dropped", "allows ingress"),
        (client, far.port.ip, "tcp 80", "passes", "lab1: to lab2, by VXLAN 121"),
        (near, far.port.ip, "tcp 80", "dropped", "allows ingress from 192.168.121.6"),
        (client, far.port.ip, "udp 80", "passes", f"members of group {GROUP}"),
        (near, far.port.ip, "udp 80", "dropped", "allows ingress"),
        (client, f"{net.first}.99", "icmp", "dropped", "no server's port has"),
        (client, client.port.ip, "tcp 80", "passes", "never leaves"),
        (client, mute.port.ip, "tcp 80", "passes", "replies need no rule"),
        (mute, near.port.ip, "tcp 80", "dropped", "allows egress"),
        (mute, net.gateway, "icmp", "passes", "services need no rule"),
        (client, net.gateway, "tcp 80", "dropped", "is a network service address"),
        (client, free.port.ip, "tcp 80", "passes", "no port security"),
        (client, stateless.port.ip, "tcp 80", "passes", "stateless group lab: egress"),
        (stateless, near.port.ip, "tcp 80", "dropped", "no rule of stateless port"),
        (stateless, far.port.ip, "icmp", "passes", "icmp type 0"),
        (stateless, WORLD, "tcp 80", "dropped", f"allows ingress from {WORLD}"),
        (client, WORLD, "tcp 80", "leaves", "guest_nat=internet"),
        (client, lab1.address, "tcp 80", "dropped", "the host itself"),
        (client, lab2.address, "tcp 80", "dropped", "the cluster's machines"),
        (free, WORLD, "tcp 80", "dropped", "guest_nat=none"),
    )
    high = Rule(direction="ingress", protocol="tcp", port_min=32768, port_max=60999)
    change(lab, net, stateless, rules=(EGRESS, high))
    change(lab, net, mute, stateful=False)
    change(lab, net, free, admin_state_up=False)
    model.compare(
        (client, free.port.ip, "tcp 80", "dropped", "is administratively down"),
        (free, near.port.ip, "tcp 80", "dropped", "is administratively down"),
        (stateless, near.port.ip, "tcp 80", "passes", "ports 32768-60999"),
        (client, mute.port.ip, "tcp 80", "dropped", "allows egress to 192.168.121.5"),
    )


@pytest.mark.long
def test_routers_static_routes_and_ipv6(lab):
    lab1, lab2, lab3 = lab.hosts
    one, between, two = lab.network(122, six="slaac"), lab.network(123, six="slaac"), lab.network(124)
    two.gateway = "192.168.124.2"
    client, server = boot(lab, one, lab1, 5), boot(lab, two, lab2, 5, tcp(80))
    appliance = boot(lab, between, lab3, 9, tcp(80), PING6)
    change(lab, between, appliance, pairs=(AddressPair(mac=appliance.port.mac, address="172.30.0.0/24"),))
    for address in ("172.30.0.1/32", "172.30.1.1/32"):
        appliance.run("ip", "addr", "add", address, "dev", "eth0")
    ways = {two.cidr: "192.168.123.2", "172.30.0.0/16": appliance.port.ip, "172.31.0.0/16": "192.168.123.2"}
    lab.router(one, between, routes=tuple(Route(destination=to, nexthop=via) for to, via in ways.items()))
    back = tuple(Route(destination=to, nexthop=between.gateway) for to in (one.cidr, "172.31.0.0/16"))
    second = lab.router(between, two, last=2, routes=back)
    lab.elect_until(
        lambda: all(is_ready(g) and "default" in g.run("ip", "-6", "route") for g in (client, appliance)), "RA"
    )
    Views(lab).compare(
        (client, appliance.port.ip, "tcp 80", "passes", "via its interface on 192.168.123.0/24"),
        (appliance, client.port.ip, "tcp 80", "dropped", "allows ingress"),
        (client, appliance.port.ipv6[0], "icmp", "passes", "via its interface on fd00:123::/64"),
        (client, appliance.port.ipv6[0], "tcp 80", "dropped", "allows ingress from fd00:122:"),
        (client, "2001:db8::1", "icmp", "dropped", "no route to 2001:db8::1"),
        (client, between.gateway, "icmp", "passes", "router r replies"),
        (client, between.gateway, "tcp 80", "dropped", "only pings"),
        (client, "172.30.0.1", "tcp 80", "passes", "static route 172.30.0.0/16"),
        (client, "172.30.1.1", "tcp 80", "dropped", "does not accept packets for 172.30.1.1"),
        (client, "172.31.0.1", "icmp", "dropped", "again"),
        (client, server.port.ip, "tcp 80", "passes", "static route 192.168.122.0/24"),
        (client, WORLD, "tcp 80", "dropped", "no route"),
    )
    lab.set(second, routes=())
    Views(lab).compare((client, server.port.ip, "tcp 80", "dropped", "no route to 192.168.122.5"))


@pytest.mark.full
def test_translation_by_routers(lab):
    lab1, lab2, lab3 = lab.hosts
    net, apart = lab.network(125), lab.network(126)
    web = boot(lab, net, lab2, 5, tcp(80))
    plain = boot(lab, net, lab3, 6, tcp(80, FLOATING))
    others = [boot(lab, apart, host, 5 + host.number) for host in (lab2, lab3)]
    floating = FloatingAddress(address=FLOATING, fixed=web.port.ip, host=lab2.name)
    forwarding = PortForwarding(address=SECOND, protocol="tcp", port=8000, fixed=plain.port.ip, fixed_port=80)
    router = lab.router(net, gateway=way_out(lab1, lab2), floating=(floating,), forwardings=(forwarding,))
    lab.held_by(lab1, EXTERNAL, SECOND), lab.held_by(lab2, FLOATING)
    model = Views(lab)
    model.compare(
        (plain, WORLD, "tcp 80", "leaves", f"lab1: router r translates the source to its SNAT address {EXTERNAL}"),
        (web, WORLD, "tcp 80", "leaves", f"lab2: router r translates the source to the floating IP {FLOATING}"),
        (web, FLOATING, "tcp 80", "passes", "(hairpin)"),
        (plain, FLOATING, "tcp 80", "passes", "lab2: router r translates the floating IP"),
        (plain, FLOATING, "icmp", "dropped", f"allows ingress from {EXTERNAL}"),
        (web, SECOND, "tcp 8000", "passes", "lab1: router r forwards"),
        (plain, SECOND, "tcp 8000", "dropped", f"allows ingress from {EXTERNAL}"),
        (web, SECOND, "tcp 80", "dropped", "no matching port forwarding"),
        (web, EXTERNAL, "icmp", "passes", "router r replies"),
        (others[0], FLOATING, "tcp 80", "passes", f"the host translates the source to {lab2.address}"),
        (others[1], FLOATING, "tcp 80", "passes", f"the host translates the source to {lab3.address}"),
    )
    lab.set(router, gateway=way_out(lab1, lab2, snat=False))
    model.compare(
        (plain, WORLD, "tcp 80", "dropped", "SNAT turned off"),
        (web, WORLD, "tcp 80", "leaves", FLOATING),
    )
    way = way_out(lab1, address="172.24.4.2", ranges=("172.24.4.0/24",), nexthop="172.24.4.1", on_link=False)
    lab.set(router, gateway=way, floating=(FloatingAddress(address="172.24.4.9", fixed=web.port.ip),))
    model.compare(
        (plain, WORLD, "tcp 80", "leaves", f"lab1: the host translates the source to {lab1.address}"),
        (plain, "172.24.4.9", "tcp 80", "passes", "lab1: router r translates the floating IP"),
    )
