"""Routers and floating addresses by real packets: three hosts on one switch, whose own address is the world."""

from __future__ import annotations

import socket
import time
import uuid

import pytest
from msgspec.structs import replace

from nova0.host.network.routers import routers
from nova0.host.network.routers.election import Election
from nova0.objects.network.routers import Candidate, ExternalGateway, FloatingAddress, PortForwarding, RouterView
from nova0.objects.network.topology import AddressPair, Route, RouterPort
from tests.timing import also_timed
from tests.vm.hosts import run
from tests.vm.networks import PING, PING6, NetworkDrivers, network_driver, tcp
from tests.vm.talk import Connection, resolved, seen_as, serves
from tests.vm.test_ports import change, is_ready
from tests.waiting import wait_until

pytestmark = pytest.mark.root
WORLD, EXTERNAL, FLOATING, SECOND = "10.77.0.1", "10.77.0.100", "10.77.0.101", "10.77.0.102"

MAX_ROUND_S = 0.5


class Lab(NetworkDrivers):
    """Its hosts take their steps of the elections while a test waits. `dead`: those whose agent does nothing."""

    def __init__(self, hosts, world):
        super().__init__(hosts)
        self.world, self.routers, self.dead = world, {}, set()
        self.control_election_clock()

    def control_election_clock(self):
        """Give the elections a clock that stands still between rounds.

        The hosts take turns in this thread. With the real clock, a standby's waiting time could pass before the
        preferred host has had its first turn.
        """
        self._now, self._last_round, self._patch = 0.0, time.monotonic(), pytest.MonkeyPatch()
        self._patch.setattr(routers, "Election", lambda link, clock: Election(link, lambda: self._now))

    def close(self):
        self._patch.undo()
        super().close()

    def router(self, *networks, last: int = 1, **more) -> str:
        made, ports = str(uuid.uuid4()), []
        for network in networks:
            addresses = (f"{network.first}.{last}/24", *([f"{network.prefix}:{last}/64"] if network.six else []))
            mac = f"fa:16:3e:{network.number:02x}:fe:{last:02x}"
            ports.append(
                RouterPort(id=str(uuid.uuid4()), router_id=made, network_id=network.id, mac=mac, addresses=addresses)
            )
            network.more["router_ports"] = (*network.more.get("router_ports", ()), ports[-1])
            network.more["routing_hosts"] = tuple(host.address for host in self.hosts)
            self.apply(network)
        vni = (1 << 23) + len(self.routers)
        self.routers[made] = RouterView(id=made, name="r", generation=1, vni=vni, ports=tuple(ports))
        self.set(made, **more)
        return made

    def set(self, router_id: str, **values) -> None:
        self.routers[router_id] = replace(self.routers[router_id], **values)
        self.each(lambda its: its.route(list(self.routers.values())))

    def each(self, do) -> None:
        for host, its in self.network_drivers.items():
            if host not in self.dead:
                with host.inside():
                    do(its)

    def holders(self, address: str) -> list:
        return [host for host in self.hosts if f"{address} " in host.run("ip", "neigh", "show", "proxy")]

    def elect_until(self, condition, what: str) -> None:
        """Run election rounds on all hosts until `condition` is true."""

        def check_or_elect():
            if condition():
                return True
            self._now += min(time.monotonic() - self._last_round, MAX_ROUND_S)
            self._last_round = time.monotonic()
            self.each(lambda its: its.elect())
            return False

        wait_until(check_or_elect, what, interval_s=0.05)

    def lets_pass(self, seconds: float, true=lambda: True) -> None:
        end = time.monotonic() + seconds
        self.elect_until(lambda: not true() or time.monotonic() > end, "")
        assert true()

    def held_by(self, host, *addresses: str) -> None:
        self.elect_until(
            lambda: all(self.holders(one) == [host] for one in addresses), f"{host.name} holds no {addresses}"
        )
        self.lets_pass(0.2)  # it is announced


def way_out(*hosts, address: str = EXTERNAL, **more) -> ExternalGateway:
    candidates = tuple(Candidate(host=host.name, tunnel_address=host.address) for host in hosts)
    values = dict(address=address, ranges=("10.77.0.0/24",), nexthop=WORLD, candidates=candidates)
    return ExternalGateway(**values | more)


@pytest.fixture(scope="module")
def three_hosts(switch):
    serves(switch, 80)
    run("ip", "-n", switch.namespace, "addr", "add", "203.0.113.1/32", "dev", "lo")
    yield tuple(switch.host() for _ in range(3))
    for pid in run("ip", "netns", "pids", switch.namespace).split():
        run("kill", pid)


@pytest.fixture
def lab(three_hosts, switch):
    made = Lab(three_hosts, switch)
    yield made
    made.close()
    run("ip", "-n", switch.namespace, "neigh", "flush", "all")
    for host in three_hosts:
        assert host.run("ip", "route", "show", "table", "all", "proto", "110") == ""
        assert host.run("ip", "neigh", "show", "proxy") == "" and "n0" not in host.run("ip", "rule")
        assert "n0" not in host.run("ip", "-br", "link") and not list(host.state_dir.glob("networks/*/"))


@pytest.mark.covers("S298")
def test_each_host_routes_between_the_subnets_of_a_router_and_no_further(lab):
    lab1, lab2, lab3 = lab.hosts
    one, two, apart = (
        lab.network(101, six="slaac"),
        lab.network(102, six="slaac"),
        lab.network(103, first="192.168.102"),
    )
    client, near = lab.boot(one, lab1, 5), lab.boot(two, lab1, 5, tcp(80), PING6)
    far, closed = lab.boot(two, lab2, 6, tcp(80), PING6), lab.boot(two, lab3, 7)
    stranger = lab.boot(apart, lab1, 8, tcp(80))
    for guest in (near, far, closed, stranger):
        serves(guest, 80)
    assert seen_as(client, WORLD, 80) == lab1.address and not seen_as(client, near.port.ip, 80)
    router = lab.router(one, two)
    for _ in ("with the MAC that it knew for its gateway", "with the router's"):
        assert [seen_as(client, guest.port.ip, 80) for guest in (near, far)] == [client.port.ip] * 2
        assert resolved(client, one.gateway, "g6.lab.nova0.internal") == socket.inet_aton(far.port.ip)
        assert client.pings(one.gateway) and client.pings(two.gateway)
        client.run("ip", "neigh", "flush", "all")
    assert not any(seen_as(client, ip, 80) for ip in (closed.port.ip, stranger.port.ip, WORLD))
    assert client.dhcp()
    lab.elect_until(
        lambda: all(is_ready(g) and "default" in g.run("ip", "-6", "route") for g in (client, near, far)), "RA"
    )
    assert client.pings_soon(near.port.ipv6[0]) and client.pings_soon(far.port.ipv6[0])

    del lab.routers[router]
    lab.each(lambda its: its.route([]))
    for network in (one, two):
        network.more["router_ports"] = ()
        lab.apply(network)
    assert client.pings_soon(WORLD, 60) and not seen_as(client, near.port.ip, 80)


def test_static_routes_lead_to_another_router_and_to_a_guest_whose_address_can_move(lab):
    lab1, lab2, lab3 = lab.hosts
    one, between, two = lab.network(104), lab.network(105), lab.network(106)
    client, server = lab.boot(one, lab1, 5), lab.boot(two, lab2, 5, tcp(80))
    appliance = lab.boot(between, lab3, 9, tcp(80))
    pairs = tuple(AddressPair(mac=appliance.port.mac, address=one) for one in ("192.168.105.200", "172.30.0.0/16"))
    change(lab, between, appliance, pairs=pairs)
    for address in ("192.168.105.200/32", "172.30.0.1/32"):
        appliance.run("ip", "addr", "add", address, "dev", "eth0")
    serves(server, 80), serves(appliance, 80)
    routes = {two.cidr: "192.168.105.2", "172.30.0.0/16": "192.168.105.200", "10.1.0.0/16": "10.9.9.9"}
    first = lab.router(one, between, routes=tuple(Route(destination=to, nexthop=via) for to, via in routes.items()))
    second = lab.router(between, two, last=2, routes=(Route(destination=one.cidr, nexthop=between.gateway),))
    server.run("ip", "route", "replace", "default", "via", "192.168.106.2")
    assert seen_as(client, server.port.ip, 80) == seen_as(client, "172.30.0.1", 80) == client.port.ip
    lab.set(first, routes=())
    lab.set(second, name="other")
    assert not seen_as(client, server.port.ip, 80)


@pytest.mark.covers("S299", "S275")
def test_floating_addresses_forwarded_ports_and_the_routers_own_address(lab):
    lab1, lab2, lab3 = lab.hosts
    network = lab.network(107)
    web, plain = lab.boot(network, lab2, 5, tcp(80), PING), lab.boot(network, lab3, 6, tcp(80))
    serves(web, 80), serves(plain, 80), serves(lab1, 8080)
    router = lab.router(network, gateway=way_out(lab1, lab2))
    lab.held_by(lab1, EXTERNAL)
    running = Connection(plain, "203.0.113.1", 80)
    assert running.seen_as() == seen_as(web, WORLD, 80) == EXTERNAL
    assert " 0% packet" in run("ip", "netns", "exec", lab.world.namespace, "ping", "-c1", EXTERNAL)

    floating = FloatingAddress(address=FLOATING, fixed=web.port.ip, host=lab2.name)
    forwarding = PortForwarding(address=SECOND, protocol="tcp", port=8000, fixed=plain.port.ip, fixed_port=80)
    lab.set(router, floating=(floating,), forwardings=(forwarding,))
    lab.held_by(lab2, FLOATING), lab.held_by(lab1, SECOND)
    assert seen_as(web, WORLD, 80) == FLOATING
    assert seen_as(lab.world, FLOATING, 80) == seen_as(lab.world, SECOND, 8000) == WORLD
    assert [seen_as(host, FLOATING, 80) for host in (lab1, lab2)] == [lab1.address, lab2.address]
    assert seen_as(web, FLOATING, 80) == seen_as(web, SECOND, 8000) == FLOATING
    assert seen_as(plain, FLOATING, 80) == seen_as(plain, SECOND, 8000) == EXTERNAL
    assert not seen_as(lab.world, SECOND, 80) and not seen_as(lab.world, EXTERNAL, 80)
    lab.each(lambda its: its.shield(frozenset(host.address for host in lab.hosts)))
    assert not seen_as(web, lab1.address, 8080) and seen_as(lab1, FLOATING, 80)
    assert not seen_as(plain, lab1.address, 8080), "the holder itself is reached"
    pinged = run("ip", "netns", "exec", lab.world.namespace, "ping", "-c1", "-Mdo", "-s1450", FLOATING, check=False)
    assert f"From {FLOATING}" in pinged and "mtu = 1400" in pinged

    incoming = Connection(lab.world, FLOATING, 80)
    assert incoming.seen_as()
    lab.set(router, floating=(replace(floating, fixed=plain.port.ip, host=None, generation=1),), forwardings=())
    lab.held_by(lab1, FLOATING)
    assert not incoming.seen_as() and not lab.holders(SECOND)
    assert seen_as(plain, WORLD, 80) == FLOATING and seen_as(web, WORLD, 80) == EXTERNAL
    running.close()
    running = Connection(web, WORLD, 80)
    lab.set(router, floating=())
    assert not seen_as(lab.world, FLOATING, 80) and running.seen_as() == EXTERNAL
    running.close(), incoming.close()


@pytest.mark.full
@also_timed
def test_another_host_holds_the_address_within_ten_seconds_and_never_two(lab, timed):
    lab1, lab2, lab3 = lab.hosts
    network = lab.network(108)
    guest = lab.boot(network, lab3, 5, tcp(80))
    serves(guest, 80)
    floating = (FloatingAddress(address=FLOATING, fixed="192.168.108.9"),)
    router = lab.router(network, gateway=way_out(lab1, lab2), floating=floating)
    lab.held_by(lab1, EXTERNAL, FLOATING)
    running = Connection(guest, WORLD, 80)

    lab.network_drivers[lab1].close()  # its agent alone: its kernel goes on
    lab.dead = {lab1}
    lab.lets_pass(6, lambda: lab.holders(EXTERNAL) == [lab1])
    lab.network_drivers[lab1], lab.dead = network_driver(lab1), set()
    lab.lets_pass(1, lambda: lab.holders(EXTERNAL) == lab.holders(FLOATING) == [lab1])
    assert running.seen_as() == EXTERNAL

    lab.dead = {lab1}
    run("ip", "-n", lab.world.namespace, "link", "set", "p1", "down")
    try:
        began = time.monotonic()
        lab.elect_until(lambda: lab2 in lab.holders(EXTERNAL) and lab2 in lab.holders(FLOATING), "nobody took over")
        lab.lets_pass(0.2)
        assert running.seen_as(30) == EXTERNAL
        if timed:
            assert time.monotonic() - began < 10
        lab.dead = set()
        lab.held_by(lab2, EXTERNAL, FLOATING)
    finally:
        run("ip", "-n", lab.world.namespace, "link", "set", "p1", "up")
    lab.lets_pass(2, lambda: lab.holders(EXTERNAL) == [lab2])

    # cut from the mesh, not from the wire: it keeps the view that it has
    lab.dead = {lab2}
    lab.set(router, gateway=way_out(lab3, lab1), generation=2)
    lab.dead = set()
    lab.elect_until(
        lambda: len(found := lab.holders(EXTERNAL)) > 1 or found in ([lab1], [lab3]), "it was not displaced"
    )
    lab.lets_pass(5, lambda: lab.holders(EXTERNAL) in ([lab1], [lab3]) and len(lab.holders(FLOATING)) <= 1)
    # One attempt has only 1.5 s, and no host announces an address while it runs.
    lab.elect_until(lambda: seen_as(guest, WORLD, 80) == EXTERNAL, "a connection through the new holder")
    running.close()


def test_an_address_that_another_machine_has_is_not_taken_and_that_is_reported(lab):
    lab1, network = lab.hosts[0], lab.network(109)
    floating = (FloatingAddress(address=WORLD, fixed="192.168.109.5", host=lab1.name),)
    lab.router(network, gateway=way_out(lab1), floating=floating)
    its = lab.network_drivers[lab1]
    lab.elect_until(lambda: its.troubles() or lab.holders(WORLD), "nothing is reported")
    assert not lab.holders(WORLD) and f"{WORLD} is in use by" in its.troubles()[0].what
    assert its.ranges() == ["10.77.0.0/24"]


@pytest.mark.covers("S299")
def test_an_external_network_that_no_host_is_on_is_one_hosts_own(lab):
    lab1, lab2, _ = lab.hosts
    network = lab.network(110)
    guest = lab.boot(network, lab2, 5, tcp(80))
    serves(guest, 80)
    way = way_out(lab1, address="172.24.4.2", ranges=("172.24.4.0/24",), nexthop="172.24.4.1", on_link=False)
    lab.router(network, gateway=way, floating=(FloatingAddress(address="172.24.4.9", fixed=guest.port.ip),))
    assert seen_as(guest, WORLD, 80) == lab1.address and seen_as(lab1, "172.24.4.9", 80)


def test_nothing_is_answered_for_when_gateway_and_floating_address_go_at_once(lab):
    lab1, network = lab.hosts[0], lab.network(112)
    floating = (FloatingAddress(address=FLOATING, fixed="192.168.112.5", host=lab1.name),)
    router = lab.router(network, gateway=way_out(lab1), floating=floating)
    lab.held_by(lab1, EXTERNAL, FLOATING)
    lab.set(router, gateway=None, floating=())
    assert lab.holders(EXTERNAL) == lab.holders(FLOATING) == []


@pytest.mark.full
def test_what_others_break_of_a_router_is_mended(lab):
    lab1, network = lab.hosts[0], lab.network(111)
    guest = lab.boot(network, lab1, 5)
    router = lab.router(network, gateway=way_out(lab1))
    lab.held_by(lab1, EXTERNAL)
    view, its = lab.routers[router], lab.network_drivers[lab1]
    on_the_host = [f"ip link del {name}" for name in (view.ports[0].door, view.uplink, network.view(lab1).bridge)]
    on_the_host += [f"ip route del {EXTERNAL}", f"ip neigh del proxy {EXTERNAL} dev up0", "nft flush ruleset"]
    inside = [
        "nft flush ruleset",
        "ip route flush table 253",
        "ip link del transit",
        f"ip addr flush {view.ports[0].leg}",
    ]
    for how in (*on_the_host, *inside):
        _ = lab1.run(*how.split()) if how in on_the_host else lab1.within(router, *how.split())
        if how == "nft flush ruleset":
            lab1.within(router, *how.split())
        run("ip", "-n", lab.world.namespace, "neigh", "flush", "all")
        with lab1.inside():
            its.tend()
        assert seen_as(guest, WORLD, 80) == EXTERNAL, how
    with lab1.inside():
        assert not all(its.tend() for _ in range(4)), "it mends what is whole"
        its.close()
        lab.network_drivers[lab1] = its = type(its)(lab1.name, its.cluster_id, lab1.state_dir, lab1.address)
        its.sweep()
