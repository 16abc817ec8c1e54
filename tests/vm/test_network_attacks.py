"""What a guest, its project or a machine of the LAN may try with routers, fragments and IPv6, by real packets."""

from __future__ import annotations

import struct
from ipaddress import ip_address

import pytest
from msgspec.structs import replace

from nova0.host.network.firewall import nft
from nova0.objects.network.routers import FloatingAddress, PortForwarding
from nova0.objects.network.topology import Rule, link_local
from tests.vm import packets, test_routers
from tests.vm.hosts import run
from tests.vm.networks import python, tcp
from tests.vm.packets import ether, icmp, icmp6, ip6_packet, ip_packet, mac, udp, udp_packet
from tests.vm.talk import Connection, seen_as, serves
from tests.vm.test_routers import EXTERNAL, FLOATING, SECOND, WORLD, way_out
from tests.waiting import wait_until

lab, three_hosts = test_routers.lab, test_routers.three_hosts
pytestmark = pytest.mark.root
_LISTENER = """
import socket, sys
link = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM); link.bind((sys.argv[1], 3))
print("on")
sys.stdin.read()
link.settimeout(0.3)
try:
    while True:
        print(link.recv(2000).hex())
except OSError:
    pass
"""
_SERVICE = """
import socket, sys
link = socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK); link.bind(("", 9999))
print("on")
sys.stdin.read()
try:
    print(link.recvfrom(9)[1][0])
except OSError:
    pass
"""
_FLOOD = """
import contextlib, socket, sys, time
link = socket.socket(type=socket.SOCK_DGRAM)
print("on")
while True:
    with contextlib.suppress(OSError):
        link.sendto(b"x", (sys.argv[1], 9999))
    time.sleep(0.001)
"""
_DATAGRAM = """
import socket, sys
link = socket.socket(type=socket.SOCK_DGRAM); link.bind(("", int(sys.argv[1])))
link.sendto(bytes.fromhex(sys.argv[4]), (sys.argv[2], int(sys.argv[3])))
"""


class Listener:
    """What arrives at a device."""

    def __init__(self, place, device: str = "eth0") -> None:
        self._child = python(place.namespace, _LISTENER, device)

    def heard(self, *words: bytes) -> list[bytes]:
        """Those of them that were in some packet."""
        all_of_it = self._child.communicate()[0]
        return [one for one in words if one.hex() in all_of_it]


def sends(place, source_port: int, address: str, port: int, words: bytes) -> None:
    python(place.namespace, _DATAGRAM, str(source_port), address, str(port), words.hex()).communicate()


def test_the_host_is_closed_while_a_router_gets_its_uplink_and_while_it_loses_it(lab):
    lab1, network = lab.hosts[0], lab.network(121)
    guest = lab.boot(network, lab1, 5)
    router = lab.router(network)
    service = python(lab1.namespace, _SERVICE)
    guest.python(_FLOOD, lab1.address)
    way = way_out(lab1, address="172.24.4.2", ranges=("172.24.4.0/24",), nexthop="172.24.4.1", on_link=False)
    lab.set(router, gateway=way)
    assert seen_as(guest, WORLD, 80)
    lab.set(router, gateway=None)
    assert service.communicate()[0] == ""


def test_the_host_is_closed_while_a_network_gets_its_uplink(lab):
    lab1, network = lab.hosts[0], lab.network(122)
    guest = lab.boot(network, lab1, 5)
    guest.run("ip", "neigh", "replace", network.gateway, "lladdr", network.view(lab1).gateway_mac, "dev", "eth0")
    service = python(lab1.namespace, _SERVICE)
    guest.python(_FLOOD, lab1.address)
    for gateway in (None, network.gateway):
        network.more["gateway"] = gateway
        lab.apply(network)
    assert seen_as(guest, WORLD, 80)
    assert service.communicate()[0] == ""


def test_no_answer_of_dhcp_passes_a_closed_group_by_a_floating_address(lab):
    lab1, network = lab.hosts[0], lab.network(123)
    guest = lab.boot(network, lab1, 5, Rule(direction="ingress", protocol="udp", port_min=7, port_max=7))
    floating = FloatingAddress(address=FLOATING, fixed=guest.port.ip, host=lab1.name)
    lab.router(network, gateway=way_out(lab1), floating=(floating,))
    lab.held_by(lab1, FLOATING)
    listener = Listener(guest)
    sends(lab.world, 67, FLOATING, 68, packets.dhcp(6, guest.port.mac, WORLD, op=2, name=b"forged"))
    sends(lab.world, 67, FLOATING, 7, b"honest")
    assert listener.heard(b"forged", b"honest") == [b"honest"]


def test_an_error_about_a_neighbours_connection_does_not_pass_in_pieces(lab):
    lab1, network = lab.hosts[0], lab.network(124, six="slaac")
    liar, victim, peer = (lab.boot(network, lab1, last, port_security=last != 7) for last in (5, 6, 7))
    own, his, its = (mac(one.port.mac) for one in (liar, victim, peer))
    four = udp_packet(victim.port.ip, peer.port.ip, 7)
    ends = victim.port.ipv6[0], peer.port.ipv6[0]
    head = ip6_packet(*ends, 17, b"")[8:] + struct.pack("!II", 9, 17)
    datagram = udp(7, 5000, b"x")
    six = ip6_packet(*ends, 17, datagram[:6] + packets.checksum(head + datagram).to_bytes(2) + b"x", hops=64)
    victim.sends(ether(its, his, 0x800, four), ether(its, his, 0x86DD, six))
    listener = Listener(victim)
    error = ip_packet(liar.port.ip, victim.port.ip, 1, icmp(3, 3, four + b"forged4"))
    liar.sends(*(ether(his, own, 0x800, piece) for piece in packets.fragments(error, 8)))
    ends = liar.port.ipv6[0], victim.port.ipv6[0]
    error = icmp6(*ends, 1, bytes(4) + six + b"forged6")
    pieces = [struct.pack("!BxHI", 58, at, 7) + part for at, part in ((1, error[:8]), (8, error[8:]))]
    liar.sends(*(ether(his, own, 0x86DD, ip6_packet(*ends, 44, piece, hops=64)) for piece in pieces))
    peer.sends(ether(his, its, 0x800, ip_packet(peer.port.ip, victim.port.ip, 1, icmp(3, 3, four + b"honest"))))
    assert listener.heard(b"forged4", b"forged6", b"honest") == [b"honest"]


def _option(number: int, value: bytes) -> bytes:
    return struct.pack("!HH", number, len(value)) + value


@pytest.mark.parametrize("how", ["as a relay", "by a link-layer option"])
def test_no_guest_takes_a_neighbours_lease_of_dhcpv6(lab, how):
    lab1, network = lab.hosts[0], lab.network(125, six="dhcpv6-stateful")
    liar, victim = lab.boot(network, lab1, 5), lab.boot(network, lab1, 6)
    wait_until(
        lambda: all("fd00:125::/64" in one.run("ip", "-6", "route") for one in (liar, victim)), "no advertisement"
    )

    def asks(guest, relayed_for: str = "") -> None:
        """SOLICIT with rapid commit."""
        local = link_local(guest.port.mac)
        words = b"\x01abc" + _option(1, b"\0\3\0\1" + mac(guest.port.mac)) + _option(3, bytes(12)) + _option(14, b"")
        if relayed_for:
            head = b"\x0c\0" + ip_address("fd00:125::1").packed + ip_address(local).packed
            words = head + _option(79, b"\0\1" + mac(relayed_for)) + _option(9, words)
        datagram = udp(547, 546, words)
        pseudo = ip6_packet(local, "ff02::1:2", 17, b"")[8:] + struct.pack("!II", len(datagram), 17)
        packet = ip6_packet(
            local, "ff02::1:2", 17, datagram[:6] + packets.checksum(pseudo + datagram).to_bytes(2) + words
        )
        guest.sends(ether(mac("33:33:00:01:00:02"), mac(guest.port.mac), 0x86DD, packet))

    def has_link_local(guest) -> bool:
        """The server asks that address for its client's MAC."""
        return "fe80" in guest.run("ip", "-6", "addr", "show", "dev", "eth0", "-tentative")

    wait_until(lambda: has_link_local(liar), "its link-local address stays tentative")
    if how == "as a relay":
        asks(liar, victim.port.mac)
    else:
        gateway, local = network.view(lab1).gateway_mac, link_local(liar.port.mac)
        liar.run("sysctl", "-qw", "net.ipv6.conf.eth0.disable_ipv6=1")  # its kernel would put it right
        theirs, target = b"\x01\x01" + mac(victim.port.mac), bytes(4) + ip_address(link_local(gateway)).packed
        lies = [(135, target + theirs), (135, target + b"\x63\x01" + mac(liar.port.mac) + theirs)]
        lies += [(133, bytes(4) + theirs), (136, b"\x20\0\0\0" + ip_address(local).packed + b"\x02" + theirs[1:])]
        made = [ip6_packet(local, link_local(gateway), 58, icmp6(local, link_local(gateway), *one)) for one in lies]
        liar.sends(*(ether(mac(gateway), mac(liar.port.mac), 0x86DD, one) for one in made))
        asks(liar)
    wait_until(lambda: has_link_local(victim), "its link-local address stays tentative")
    asks(victim)
    leases = lab1.state_dir / "networks" / network.id / "leases"
    wait_until(lambda: victim.port.ipv6[0] in leases.read_text(), "it is leased to nobody")
    [lease] = [line for line in leases.read_text().splitlines() if victim.port.ipv6[0] in line]
    assert lease.endswith(victim.port.mac)


def test_thousands_of_forwardings_go_by_a_few_programs(lab, monkeypatch):
    """While they run, no other network of the host is changed and no address announced."""
    lab1, network = lab.hosts[0], lab.network(126)
    guest = lab.boot(network, lab1, 5, tcp(80))
    serves(guest, 80)
    one = PortForwarding(address=SECOND, protocol="tcp", port=1, fixed=guest.port.ip, fixed_port=80)
    router = lab.router(
        network, gateway=way_out(lab1), forwardings=tuple(replace(one, port=n + 1) for n in range(4096))
    )
    lab.held_by(lab1, EXTERNAL, SECOND)
    connection, runs, forget = Connection(lab.world, SECOND, 4000), [], nft.forget_connections

    def counted(*which: str, inside: str) -> None:
        runs.append(which)
        assert len(runs) < 30
        forget(*which, inside=inside)

    assert connection.seen_as()
    monkeypatch.setattr(nft, "forget_connections", counted)
    lab.set(router, forwardings=(one,))
    assert not connection.seen_as(0.5) and seen_as(lab.world, SECOND, 1)
    connection.close()


def test_a_guest_does_not_speak_as_a_host_whose_address_is_in_the_pool(lab):
    lab1, lab2, _ = lab.hosts
    network = lab.network(127)
    guest = lab.boot(network, lab1, 5)
    floating = FloatingAddress(address=lab2.address, fixed=guest.port.ip, host=lab1.name)
    lab.router(network, gateway=way_out(lab1), floating=(floating,))
    lab.each(lambda its: its.shield(frozenset({lab2.address})))
    service = python(lab.world.namespace, _SERVICE)
    sends(guest, 5000, WORLD, 9999, b"x")
    assert service.communicate()[0].strip() != lab2.address


def test_a_subnet_whose_router_is_down_does_not_leave_by_its_host(lab):
    network = lab.network(128, nat=False)
    guest = lab.boot(network, lab.hosts[0], 5)
    assert guest.pings(network.gateway) and not guest.pings(WORLD)


def test_others_reach_a_guest_by_its_floating_address_alone(lab):
    lab1, network, other = lab.hosts[0], lab.network(129), lab.network(130)
    guest, stranger = lab.boot(network, lab1, 5, tcp(80)), lab.boot(other, lab1, 5)
    serves(guest, 80)
    floating = FloatingAddress(address=FLOATING, fixed=guest.port.ip, host=lab1.name)
    lab.router(network, gateway=way_out(lab1), floating=(floating,))
    lab.held_by(lab1, FLOATING)
    assert seen_as(stranger, FLOATING, 80) == lab1.address
    assert not seen_as(stranger, guest.port.ip, 80)
    run("ip", "-n", lab.world.namespace, "route", "add", network.cidr, "via", lab1.address)
    assert not seen_as(lab.world, guest.port.ip, 80)
