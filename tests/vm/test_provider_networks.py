"""Provider networks by real packets: hosts with one card each on a switch, whose own address is the lab's router and
runs its DHCP server."""

from __future__ import annotations

import dataclasses
import os
import re
import socket
import subprocess
import sys
import time
from contextlib import contextmanager

import pytest
from msgspec.structs import replace

from nova0.host.network import links
from nova0.host.network.physical import cards
from nova0.host.network.physical.segments import Segments
from nova0.objects.errors import NetworkError
from nova0.objects.network.routers import FloatingAddress
from nova0.objects.network.topology import METADATA, Segment
from tests.vm import packets
from tests.vm.hosts import Switch, run
from tests.vm.networks import CLUSTER, PING, Network, StandIn, network_driver, python, tcp
from tests.vm.talk import Connection, seen_as, serves
from tests.vm.test_routers import EXTERNAL, FLOATING, WORLD, Lab, way_out
from tests.vm.test_trace import Views

pytestmark = [pytest.mark.root, pytest.mark.covers("S297")]
FLAT, ON_LAB, BRIDGE = Segment(physical_network="lab"), {"lab": "up0"}, "br-up0"
_FRAMES = """
import socket, sys
link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
link.bind((sys.argv[1], 3))
print("on")
sys.stdin.read()
link.settimeout(0.1)
try:
    while True:
        print(link.recv(2000).hex())
except OSError:
    pass
"""


class Wired(Lab):
    def __init__(self, switch: Switch) -> None:
        self.hosts, self.world = (switch.host(), switch.host()), switch
        self.network_drivers = {host: network_driver(host, physical_networks=ON_LAB) for host in self.hosts}
        self.guests, self.networks, self.routers, self.dead = [], [], {}, set()
        self.control_election_clock()

    def flat(self, **more) -> Network:
        return self.network(77, mtu=1500, first="10.77.0", segment=FLAT, **more)

    def unconfigured(self, network, host, last, *rules, **more) -> StandIn:
        guest = self.boot(network, host, last, *rules, **more)
        guest.run("ip", "addr", "flush", "dev", "eth0", "scope", "global")
        return guest

    def serve_dhcp(self, *options: str) -> None:
        words = (
            "--conf-file=/dev/null --port=0 --no-ping --leasefile-ro --pid-file= --dhcp-range=10.77.0.200,10.77.0.220"
        )
        run("ip", "netns", "exec", self.world.namespace, "dnsmasq", *words.split(), *options)

    @contextmanager
    def watching(self, host):
        """Frames on that host's cable."""
        frames, child = [], python(self.world.namespace, _FRAMES, f"p{host.number}")
        yield frames
        frames += map(bytes.fromhex, child.communicate()[0].split())

    def learned(self, host) -> dict[str, str]:
        with host.inside():
            return self.network_drivers[host].learn()


@pytest.fixture
def lab():
    switch = Switch(f"n0t{os.getpid()}")
    made = Wired(switch)
    try:
        yield made
        made.close()
    finally:
        for guest in made.guests:
            guest.close()
        for pid in run("ip", "netns", "pids", switch.namespace).split():
            run("kill", pid)
        switch.close()


def addressing(host, device: str) -> list[str]:
    """What the host has there, in words that do not name the device."""
    lines = host.run("ip", "-br", "addr", "show", "dev", device, "scope", "global").split()[2:]
    for family in ("-4", "-6"):
        routes = host.run("ip", family, "route", "show", "table", "all", "dev", device).splitlines()
        lines += [line for line in routes if "table local" not in line and not line.startswith("fe80")]
    return sorted([*lines, host.run("cat", f"/sys/class/net/{device}/address", f"/sys/class/net/{device}/mtu")])


def troubles(driver) -> str:
    return "\n".join(f"{one.what}: {one.remedy}" for one in driver.troubles())


def acknowledgement(source: bytes, client: str, address: str, ip: str = WORLD) -> bytes:
    message = b"\x02\x01\x06" + bytes(13) + socket.inet_aton(address) + bytes(8) + packets.mac(client) + bytes(202)
    datagram = packets.udp_packet(ip, "255.255.255.255", 68, 67, message + bytes.fromhex("63825363350105ff"))
    return packets.ether(packets.EVERY, source, 0x800, datagram)


def test_the_only_card_goes_into_a_bridge_with_all_it_has_and_comes_back(lab):
    lab1, _ = lab.hosts
    lab1.run("sysctl", "-qw", "net.ipv6.conf.up0.disable_ipv6=0")
    for line in (
        "addr add 10.77.0.31/24 dev up0",
        "addr add 198.51.100.2/24 dev up0 noprefixroute",
        "route add 198.51.100.0/24 dev up0 proto kernel metric 100",
        "route add 203.0.113.0/24 via 192.0.2.9 dev up0 onlink table 7 mtu 1300 proto dhcp src 10.77.0.31",
        "addr add fd00:77::11/64 dev up0 nodad",
        "route add default via fd00:77::1 dev up0 pref high",
    ):
        lab1.run("ip", *line.split())
    serves(lab.world, 80)
    before, open_one, driver = addressing(lab1, "up0"), Connection(lab1, WORLD, 80), lab.network_drivers[lab1]
    lab.apply(lab.network(77, mtu=1400, first="10.77.0", segment=FLAT))
    assert addressing(lab1, BRIDGE) == before and len(addressing(lab1, "up0")) == 1
    assert open_one.seen_as() == lab1.address
    lab1.run("ip", "addr", "add", f"{lab1.address}/24", "dev", "up0")  # as a DHCP client does when it renews
    with lab1.inside():
        driver.tend()
        assert "10.77.0.0/24" in driver.ranges() and driver.carries().physical_networks == {"lab": 1500}
        assert "a DHCP client or network manager controls up0" in troubles(driver)
        assert len(addressing(lab1, "up0")) == 1
        assert "up0 has its addresses and routes again" in " ".join(driver.sweep())
    assert addressing(lab1, "up0") == before and open_one.seen_as() == lab1.address
    assert [line.split("@")[0].split()[0] for line in lab1.run("ip", "-br", "link").splitlines()] == ["lo", "up0"]
    open_one.close()


@pytest.mark.full
def test_a_move_that_cuts_the_host_off_is_undone_and_not_tried_again(lab, monkeypatch):
    monkeypatch.setattr(cards, "ROLL_BACK_S", 2.0)
    (lab1, lab2), network = lab.hosts, lab.flat()
    lab1.run(
        "nft", f"add table arp t; add chain arp t c {{ type filter hook input priority 0; iifname {BRIDGE} drop; }}"
    )
    lab.network_drivers[lab2].reaches_controller = lambda: BRIDGE not in lab2.run("ip", "link")
    for host, whom in ((lab1, "its gateway"), (lab2, "the controller")):
        before, driver = addressing(host, "up0"), lab.network_drivers[host]
        with host.inside():
            for _ in range(2):
                with pytest.raises(NetworkError, match=f"{host.name}: .*could not reach {whom}.*network configuration"):
                    driver.apply(network.view(host))
                assert addressing(host, "up0") == before and BRIDGE not in host.run("ip", "link")
                driver.reaches_controller = pytest.fail
            assert driver.carries().physical_networks == {} and whom in troubles(driver)


_KILLED = """
import os, sys, pathlib
from nova0.host.network import links
from nova0.host.network.physical import cards
cards.ROLL_BACK_S = 1.5
def reaches():
    return "br-up0" not in links.look("h", "c").names or os.kill(os.getpid(), 9)
cards.Cards("h", "c", pathlib.Path(sys.argv[1])).take(links.look("h", "c").every["up0"], [], reaches)
"""


def test_a_move_is_undone_though_the_agent_is_killed_before_it_confirms(lab):
    lab1, _ = lab.hosts
    before = addressing(lab1, "up0")
    command = ["ip", "netns", "exec", lab1.namespace, sys.executable, "-c", _KILLED, str(lab1.state_dir / "networks")]
    assert subprocess.run(command).returncode == -9 and lab1.address in lab1.run("ip", "addr", "show", BRIDGE)
    lab.elect_until(lambda: addressing(lab1, "up0") == before, "the card has it all again")
    assert BRIDGE not in lab1.run("ip", "link")


@pytest.mark.covers("S253")
def test_guests_are_machines_of_the_lab_and_nothing_of_the_cloud_is_on_its_wire(lab):
    (lab1, lab2), network = lab.hosts, lab.flat(six="slaac")
    lab2.run(
        "sh", "-c", "ip link add own type bridge; ip addr flush up0; ip link set up0 master own; ip link set own up"
    )
    lab.network_drivers[lab2] = network_driver(lab2, physical_networks={"lab": "own"})
    lab.serve_dhcp("--dhcp-authoritative")
    serves(lab.world, 80)
    with lab.watching(lab1) as frames:
        one, other = lab.unconfigured(network, lab1, 50, tcp(80)), lab.boot(network, lab2, 51, PING)
        serves(one, 80), serves(other, 80)
        assert one.dhcp() and f"{one.port.ip}/24" in one.run("ip", "addr")
        assert f"default via {WORLD}" in one.run("ip", "route")
        assert seen_as(one, WORLD, 80) == one.port.ip and one.reached(other.port.ip, lab1.address, METADATA) == {
            other.port.ip,
            lab1.address,
            METADATA,
        }
        assert seen_as(lab.world, one.port.ip, 80) == WORLD and not seen_as(lab.world, other.port.ip, 80)
        assert other.pings(METADATA), "though it sends that to the lab's router"
        lab.elect_until(lambda: one.port.ipv6[0] in one.run("ip", "addr"), "it has the prefix")
        own, world = packets.mac(one.port.mac), ("ip", "netns", "exec", lab.world.namespace)
        for source, port in ((one.port.ip, 4789), ("10.77.0.99", 9), (one.port.ip, 9)):
            datagram = packets.udp_packet(source, lab1.address, port, words=f"<{source} {port}>".encode())
            one.sends(packets.ether(packets.EVERY, own, 0x800, datagram))
        run(*world, "ip", "route", "add", METADATA, "dev", "br0")
        assert " 0 received" in run(*world, "ping", "-c1", "-W0.3", METADATA, check=False)
    marked = [found[0] for frame in frames if (found := re.search(rb"<10\.77\.0\.\d+ \d+>", frame))]
    assert marked == [f"<{one.port.ip} 9>".encode()]
    assert not [frame for frame in frames if packets.mac(network.view(lab1).gateway_mac) in frame[:12]]
    assert not [frame for frame in frames if frame[12:14] == b"\x08\x00" and frame[34:38] == b"\0\x44\0\x43"]
    inside = lab1.within(network.id, "ip", "-br", "addr")
    assert f"{WORLD}/" not in inside and f"{network.prefix}:1/" not in inside
    assert BRIDGE not in lab2.run("ip", "link") and "n0x" not in lab1.run("ip", "link")


def test_the_address_that_the_labs_server_gives_is_learned_and_no_other(lab):
    (lab1, lab2), network = lab.hosts, lab.flat(dhcp=False)
    guest = lab.unconfigured(network, lab1, 50, PING)
    near, far = (lab.boot(network, host, 50 + host.number, port_security=False) for host in lab.hosts)
    lab.serve_dhcp(f"--dhcp-host={guest.port.mac},10.77.0.207")
    for forger in (guest, near, far):
        forger.sends(acknowledgement(packets.mac(forger.port.mac), guest.port.mac, "10.77.0.99", forger.port.ip))
    behind_nat = lab.boot(lab.network(78), lab2, 5, port_security=False)
    datagram = acknowledgement(bytes(6), guest.port.mac, "10.77.0.99")[42:]
    code = "import socket as s;k=s.socket(type=s.SOCK_DGRAM);k.bind(('',67));k.sendto(bytes.fromhex('{}'),('{}',68))"
    guest.configure()
    assert behind_nat.pings(guest.port.ip)
    behind_nat.run("python3", "-c", code.format(datagram.hex(), guest.port.ip), check=True)
    assert guest.pings(WORLD) and lab.learned(lab1) == {}
    assert guest.dhcp() and "10.77.0.207/24" in guest.run("ip", "addr")
    lab.elect_until(lambda: lab.learned(lab1) == {guest.port.id: "10.77.0.207"}, "the lease is learned")
    lab.network_drivers[lab1].close()
    driver = lab.network_drivers[lab1] = network_driver(lab1, physical_networks=ON_LAB)
    lab.apply(network)  # a view from before the store knows
    assert guest.reached(WORLD, METADATA) == {WORLD, METADATA} and far.pings("10.77.0.207")
    assert [driver.port_at(network.id, ip) for ip in ("10.77.0.207", guest.port.ip)] == [guest.port.id, ""]
    guest.run("ip", "addr", "add", f"{guest.port.ip}/24", "dev", "eth0")
    assert not guest.pings(WORLD, "-I", guest.port.ip)
    stored = replace(guest.port, addresses=(replace(guest.port.addresses[0], ip="10.77.0.207"),))
    network.ports[stored.id] = (lab1, stored)
    lab.apply(network)
    assert lab.learned(lab1) == {} and guest.pings(WORLD)
    code = "import socket as s;k=s.socket(s.AF_PACKET,s.SOCK_RAW);k.sendto(bytes.fromhex('{}'),('br0',0))"
    outside = acknowledgement(packets.mac("02:00:00:00:00:01"), guest.port.mac, "192.0.2.7")
    run("ip", "netns", "exec", lab.world.namespace, "python3", "-c", code.format(outside.hex()))
    lab.elect_until(
        lambda: not lab.learned(lab1) and "192.0.2.7 is outside the subnets" in troubles(driver), "it is refused"
    )


@pytest.mark.full
def test_routers_and_floating_addresses_go_on_when_their_card_is_taken(lab):
    (lab1, _), inside = lab.hosts, lab.network(101)
    guest = lab.boot(inside, lab1, 5, tcp(80))
    serves(guest, 80), serves(lab.world, 80)
    floating = FloatingAddress(address=FLOATING, fixed=guest.port.ip, host=lab1.name)
    lab.router(inside, gateway=way_out(lab1), floating=(floating,))
    lab.held_by(lab1, EXTERNAL, FLOATING)
    open_one = Connection(lab.world, FLOATING, 80)
    assert open_one.seen_as() == WORLD
    neighbour = lab.boot(lab.flat(), lab1, 50)
    lab.each(lambda its: its.tend())
    lab.lets_pass(0.5, lambda: lab.holders(FLOATING) == [lab1])
    run("ip", "-n", lab.world.namespace, "neigh", "flush", "all")
    assert open_one.seen_as() == WORLD and seen_as(guest, WORLD, 80) == FLOATING
    assert seen_as(neighbour, FLOATING, 80) == neighbour.port.ip
    open_one.close()


def test_the_switch_learns_where_a_guest_has_moved(lab):
    (lab1, lab2), network = lab.hosts, lab.flat()
    port = network.port(lab1, 50)
    network.prepared[port.id] = lab2
    lab.apply(network)
    for host in (lab1, lab2):
        with host.inside():
            lab.network_drivers[host].redirect(port, host.address)
        entry, deadline = f"{port.mac} dev p{host.number} ", time.monotonic() + 10
        while entry not in run("bridge", "-n", lab.world.namespace, "fdb"):
            assert time.monotonic() < deadline


def test_a_host_says_what_it_cannot_carry_and_refuses_it(lab):
    lab1, _ = lab.hosts
    driver = network_driver(lab1, physical_networks={"lab": "up0", "attic": "eth7"})
    with lab1.inside():
        has_vlan = subprocess.run("ip link add v link up0 type vlan id 9 && ip link del v", shell=True).returncode == 0
        assert (driver.carries().physical_networks, "vlan" in driver.carries().kernel_lacks) == (
            {"lab": 1500},
            not has_vlan,
        )
        assert set(driver.carries().kernel_lacks) <= {"vlan"} and "there is no interface eth7" in troubles(driver)
        refused = [
            (1500, Segment(physical_network="cellar"), "add cellar:INTERFACE to physical_networks"),
            (1500, Segment(physical_network="attic"), "no interface eth7"),
            (9000, FLAT, "its MTU is 9000, but up0 has MTU 1500"),
            *[(1500, replace(FLAT, vlan=12), "lab1 has no VLAN devices .*modprobe 8021q")][has_vlan:],
        ]
        for mtu, segment, words in refused:
            with pytest.raises(NetworkError, match=words):
                driver.apply(Network(mtu=mtu, segment=segment).view(lab1))
    driver.close()
    assert len(lab1.run("ip", "-br", "link").splitlines()) == 2


def test_the_commands_for_a_vlan(tmp_path):
    """No packet: the kernel that runs the tests may have no VLAN devices."""
    segments, network = Segments("lab1", CLUSTER, tmp_path, ON_LAB), Network(segment=replace(FLAT, vlan=12))
    segments.kernel_lacks, network.id = frozenset(), "01234567-89ab-4def-8123-456789abcdef"
    view, every = network.view(None), {"up0": links.Device(name="up0", mac="02:00:00:00:00:01", mtu=1500, up=True)}
    segments.prepare(view, links.Seen(every=every), frozenset(), pytest.fail)
    made = [
        "link add name n0p0123456789a link up0 type vlan id 12",
        f'link set dev n0p0123456789a alias "nova0 {CLUSTER} segment {view.id}"',
        "link set dev n0p0123456789a addrgenmode none",
        "link set dev n0p0123456789a mtu 1400 master n0b0123456789a up",
    ]
    assert segments.lacks(view, links.Seen(every=every)) == made
    there = links.Device(name=view.wire, parent="up0", settings={"id": 12}, master=view.bridge, mtu=1400, up=True)
    for device, lines in (
        (there, []),
        (dataclasses.replace(there, parent="up1"), [f"link del dev {view.wire}", *made]),
    ):
        assert segments.lacks(view, links.Seen({view.wire: device}, every=every)) == lines


@pytest.mark.full
def test_a_trace_follows_it_onto_the_wire(lab):
    network = lab.flat()
    one, other = lab.boot(network, lab.hosts[0], 50), lab.boot(network, lab.hosts[1], 51, tcp(80))
    serves(lab.world, 80), serves(other, 80)
    Views(lab).compare(
        (one, other.port.ip, "tcp 80", "passes", "over the physical network lab"),
        (one, other.port.ip, "icmp", "dropped", "allows ingress"),
        (one, WORLD, "tcp 80", "leaves", "on the physical network lab"),
    )
