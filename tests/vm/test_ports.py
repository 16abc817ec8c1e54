"""What a port may send and receive, by real packets: groups, broadcast, addresses that move, IPv6, names, limits."""

from __future__ import annotations

import math
import socket
import time
import uuid
from dataclasses import dataclass
from ipaddress import ip_address

import pytest
from msgspec.structs import replace

from nova0.host.metadata.server import MetadataServer
from nova0.host.network.firewall import nft
from nova0.objects.network.topology import (
    METADATA,
    METADATA6,
    AddressPair,
    BandwidthLimit,
    DhcpOption,
    Rule,
    link_local,
)
from tests.timing import also_timed
from tests.vm.guests import instance
from tests.vm.networks import PING, PING6, tcp
from tests.vm.packets import EVERY, arp, ether, icmp6, ip6_packet, mac, udp_packet
from tests.vm.talk import Connection, received, resolved, seen_as, serves
from tests.waiting import wait_until

pytestmark = pytest.mark.root
MDNS = Rule(direction="ingress", protocol="udp", port_min=5353, port_max=5353)
ASK = """
import socket, sys
link = socket.create_connection((sys.argv[1], 80), 1.5, source_address=(sys.argv[2], 0) if sys.argv[2:] else None)
link.send(b"GET /latest/meta-data/hostname HTTP/1.0\\r\\n\\r\\n")
print(link.makefile().read().split()[-1])
"""


def change(cloud, network, guest, **values) -> None:
    host, port = network.ports[guest.port.id]
    network.ports[port.id] = (host, replace(port, **values))
    cloud.apply(network)


def is_ready(guest) -> bool:
    found = guest.run("ip", "-6", "addr", "show", "dev", "eth0")
    return guest.port.ipv6[0] in found and "tentative" not in found


@dataclass
class Wire:
    """Counts the packets of tunnels that a host sends."""

    host: object

    def __enter__(self):
        rule = "udp dport 4789 counter"
        self.host.run("nft", f"table ip wire {{ chain out {{ type filter hook output priority 0; {rule}; }}; }}")
        return self

    def __exit__(self, *error):
        self.packets = int(self.host.run("nft", "list table ip wire").partition("packets ")[2].split()[0])
        self.host.run("nft", "delete table ip wire")


@pytest.mark.covers("S301")
def test_a_rule_that_goes_cuts_its_connections_and_no_other(cloud):
    network = cloud.network(81)
    server = cloud.boot(network, cloud.hosts[0], 5, tcp(80), tcp(81))
    client = cloud.boot(network, cloud.hosts[1], 6, tcp(82))
    for guest, port in ((server, 80), (server, 81), (client, 82)):
        serves(guest, port)
    kept, cut = Connection(client, server.port.ip, 80), Connection(client, server.port.ip, 81)
    outgoing = Connection(server, client.port.ip, 82)
    assert kept.seen_as() and cut.seen_as() and outgoing.seen_as()
    cloud.replace(network, server, tcp(80), PING)
    assert kept.seen_as() and outgoing.seen_as() and not cut.seen_as()
    change(cloud, network, server, rules=(tcp(80),))  # answers need no rule for egress
    assert kept.seen_as() and not outgoing.seen_as()
    assert server.pings(network.gateway) and not server.pings(client.port.ip)


@pytest.mark.covers("S301")
def test_members_of_a_remote_group_change_by_elements(cloud, monkeypatch):
    network, group = cloud.network(82), str(uuid.uuid4())
    many = tuple(f"10.9.{number // 250}.{number % 250}" for number in range(10_000))

    def members(*addresses: str) -> Rule:
        return Rule(direction="ingress", any_remote=False, remote_id=group, remotes=(*many, *addresses))

    server = cloud.boot(network, cloud.hosts[0], 5, members())
    client = cloud.boot(network, cloud.hosts[1], 6)
    serves(server, 80)
    assert not client.pings(server.port.ip)
    texts, load = [], nft.load
    monkeypatch.setattr(nft, "load", lambda host, text, inside="": texts.append(text) or load(host, text, inside))
    cloud.replace(network, server, members(client.port.ip))
    connection = Connection(client, server.port.ip, 80)
    assert connection.seen_as() == client.port.ip
    cloud.replace(network, server, members())
    assert not connection.seen_as()
    assert [line.split()[:2] for line in "".join(texts).splitlines()] == [["add", "element"], ["delete", "element"]]
    for ranges, allowed in ((("192.168.82.4/30", "192.168.82.6"), True), (("192.168.82.0/30",), False), ((), False)):
        cloud.replace(network, server, members(*ranges))
        assert client.pings(server.port.ip) == allowed


@pytest.mark.covers("S301")
def test_a_stateless_port_needs_a_rule_for_answers_and_a_type_of_icmp_opens_no_other(cloud):
    network = cloud.network(83)
    echo, reply = (Rule(direction="ingress", protocol="icmp", port_min=kind) for kind in (8, 0))
    one = cloud.boot(network, cloud.hosts[0], 5, echo, stateful=False)
    other = cloud.boot(network, cloud.hosts[0], 6, echo)
    assert other.pings(one.port.ip) and not one.pings(other.port.ip)
    assert one.dhcp() and one.pings(network.gateway)
    cloud.replace(network, one, reply)
    assert one.pings(other.port.ip) and not other.pings(one.port.ip)


@pytest.mark.covers("S310")
def test_broadcast_and_multicast_reach_who_allows_them_and_nothing_else_floods(cloud):
    lab1, lab2 = cloud.hosts
    network = cloud.network(84)
    sender, near = cloud.boot(network, lab1, 5), cloud.boot(network, lab1, 6, MDNS)
    far, closed = cloud.boot(network, lab2, 7, MDNS), cloud.boot(network, lab2, 8)
    near.run("sysctl", "-qw", "net.ipv4.igmp_link_local_mcast_reports=0", check=True)  # its late leave would count
    groups = ["192.168.84.255", "224.0.0.251", "255.255.255.255"]
    assert received(sender, groups, 5353, near, far, closed) == [groups, groups, []]
    own = mac(sender.port.mac)
    unknown = ether(mac("fa:16:3e:99:99:99"), own, 0x800, udp_packet(sender.port.ip, "192.168.84.99", 5353))
    asked = [
        ether(EVERY, own, 0x806, arp(1, own, sender.port.ip, bytes(6), ip)) for ip in (far.port.ip, "192.168.84.9")
    ]
    with Wire(lab1) as wire:
        sender.sends(unknown, *asked)
        assert sender.dhcp()
    assert wire.packets == 0
    del network.ports[far.port.id], network.ports[closed.port.id]
    cloud.apply(network)
    with Wire(lab1) as wire:
        received(sender, groups, 5353)
    assert wire.packets == 0, "a host without a port there gets copies"


@pytest.mark.parametrize("own_mac", ["", "00:00:5e:00:01:07"])
@pytest.mark.full
def test_an_address_moves_between_the_ports_that_may_have_it(cloud, own_mac):
    lab1, lab2 = cloud.hosts
    network, address = cloud.network(85), "192.168.85.200"
    client = cloud.boot(network, lab1, 5)
    first, second = cloud.boot(network, lab1, 6, tcp(80)), cloud.boot(network, lab2, 7, tcp(81))
    second.run("ip", "addr", "add", f"{address}/32", "dev", "eth0")
    serves(first, 80), serves(second, 81)
    assert not seen_as(client, address, 81)
    second.run("ip", "addr", "del", f"{address}/32", "dev", "eth0")
    for guest in (first, second):
        change(cloud, network, guest, pairs=(AddressPair(mac=own_mac or guest.port.mac, address="192.168.85.200/31"),))
    client.run("ip", "neigh", "flush", "all")
    for guest, port in ((second, 81), (first, 80), (second, 81)):  # as VRRP does it
        its = mac(own_mac or guest.port.mac)
        guest.run("ip", "link", "set", "eth0", "address", its.hex(":"), check=True)
        guest.run("ip", "addr", "add", f"{address}/32", "dev", "eth0", check=True)
        if client.run("ip", "neigh", "show", address):
            guest.sends(ether(EVERY, its, 0x806, arp(1, its, address, bytes(6), address)))
        guest.run("ip", "neigh", "replace", client.port.ip, "lladdr", client.port.mac, "dev", "eth0")
        assert seen_as(client, address, port) == client.port.ip
        guest.run("ip", "addr", "del", f"{address}/32", "dev", "eth0")


def test_a_tenants_own_dhcp_server_serves_another_host(cloud, tmp_path):
    network = cloud.network(86, dhcp=False)
    server = cloud.boot(network, cloud.hosts[0], 5, port_security=False)
    client = cloud.boot(network, cloud.hosts[1], 6)
    words = ["--port=0", "--no-ping", "--pid-file=", "--leasefile-ro", "--dhcp-range=192.168.86.0,static"]
    server.run(
        "dnsmasq", "--conf-file=/dev/null", *words, f"--dhcp-host={client.port.mac},{client.port.ip}", check=True
    )
    client.run("ip", "addr", "flush", "dev", "eth0")
    assert client.dhcp() and client.port.ip in client.run("ip", "addr")


def test_metadata_is_of_the_port_that_asks_whichever_address_it_may_use(cloud):
    lab1, network = cloud.hosts[0], cloud.network(87, six="slaac")
    victim = cloud.boot(network, lab1, 5)
    free, wide = cloud.boot(network, lab1, 6, port_security=False), cloud.boot(network, lab1, 7)
    change(cloud, network, wide, pairs=(AddressPair(mac=wide.port.mac, address="0.0.0.0/0"),))
    guests = {5: victim, 6: free, 7: wide}
    known = {ip: instance(n) for n, one in guests.items() for ip in (one.port.ip, link_local(one.port.mac))}
    service = MetadataServer(lab1.name, lambda _, address: known.get(address))
    service.serve(network.id, cloud.network_drivers[lab1].namespace(network.id))
    try:
        for number, guest in guests.items():
            wait_until(lambda guest=guest: is_ready(guest), "no IPv6 address")
            assert guest.python(ASK, METADATA).first == guest.python(ASK, f"{METADATA6}%eth0").first == f"vm{number}"
        for thief in (free, wide):
            thief.run("ip", "addr", "add", f"{victim.port.ip}/32", "dev", "eth0")
            its = mac(thief.port.mac)
            thief.sends(ether(EVERY, its, 0x806, arp(1, its, victim.port.ip, bytes(6), network.gateway)))
            assert thief.python(ASK, METADATA, victim.port.ip).first == ""
    finally:
        service.close()


@pytest.mark.covers("S102", "S305")
def test_guests_make_their_ipv6_addresses_and_speak_as_nobody_else(cloud):
    lab1, lab2 = cloud.hosts
    network = cloud.network(88, six="dhcpv6-stateless")
    web = Rule(direction="ingress", ethertype="IPv6", protocol="tcp", port_min=80, port_max=80)
    liar, near, far = (cloud.boot(network, at, last, web) for at, last in ((lab1, 5), (lab1, 6), (lab2, 7)))
    wait_until(lambda: all(map(is_ready, (liar, near, far))), "no IPv6 addresses")
    assert "default" not in liar.run("ip", "-6", "route"), "there is no router"
    for guest in (near, far):
        serves(guest, 80), serves(guest, 81)
        assert seen_as(liar, guest.port.ipv6[0], 80) == liar.port.ipv6[0]
        assert not seen_as(liar, guest.port.ipv6[0], 81) and not seen_as(liar, guest.port.ip, 80)
    assert liar.pings("fd00:88::1") and not liar.pings(far.port.ipv6[0])
    assert seen_as(near, far.port.ipv6[0], 80)

    own, local, theirs = mac(liar.port.mac), link_local(liar.port.mac), far.port.ipv6[0]
    prefix = bytes([3, 4, 64, 0xC0]) + b"\xff" * 8 + bytes(4) + ip_address("fd00:bad::").packed
    advert = (134, b"\x40\0\xff\xff" + bytes(8) + prefix)
    taken = [(136, b"\x20\0\0\0" + ip_address(ip).packed + b"\x02\x01" + own) for ip in (theirs, "fd00:88::1")]
    asking = (135, bytes(4) + ip_address(near.port.ipv6[0]).packed + b"\x01\x01" + own)
    lies = [(local, *one) for one in (advert, *taken)] + [(theirs, *asking)]
    cloud.replace(network, near, Rule(direction="ingress", ethertype="IPv6"), web, replace(web, direction="egress"))
    packets = [ip6_packet(source, "ff02::1", 58, icmp6(source, "ff02::1", kind, rest)) for source, kind, rest in lies]
    liar.sends(*(ether(mac("33:33:00:00:00:01"), own, 0x86DD, packet) for packet in packets))
    assert liar.pings(near.port.ipv6[0])
    assert "bad" not in near.run("ip", "-6", "route")
    assert far.port.mac in near.run("ip", "neigh", "show", theirs)
    liar.run("ip", "addr", "add", "fd00:88::99/64", "dev", "eth0", "nodad")
    assert not liar.pings(near.port.ipv6[0], "-I", "fd00:88::99")

    change(cloud, network, far, pairs=(AddressPair(mac=far.port.mac, address="fd00:88::200/120"),))
    far.run("ip", "addr", "add", "fd00:88::207/128", "dev", "eth0", "nodad")
    assert seen_as(near, "fd00:88::207", 80) == near.port.ipv6[0]


def test_dhcpv6_gives_a_port_its_address(cloud):
    network = cloud.network(89, six="dhcpv6-stateful")
    guest = cloud.boot(network, cloud.hosts[0], 5, PING6)
    wait_until(lambda: "fd00:89::/64" in guest.run("ip", "-6", "route"), "no router advertisement")
    solicit = """
import socket, time
link = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM); link.bind(("::", 546)); link.settimeout(1)
for _ in range(9):
    try:
        link.sendto(bytes.fromhex("01123456" "0001000a00030001020000000001" "0003000c" + "00" * 12),
                    ("ff02::1:2", 547, 0, socket.if_nametoindex("eth0")))
        print(link.recv(999).hex())
        break
    except OSError:
        time.sleep(0.3)
"""
    assert ip_address("fd00:89::5").packed.hex() in guest.python(solicit).first


def test_guests_find_each_other_by_name(cloud):
    network = cloud.network(90, six="slaac", domain="lab.nova0.internal")
    options = (DhcpOption(name="bootfile-name", value="pxelinux.0"), DhcpOption(name="nonsense", value="x"))
    guest = cloud.boot(network, cloud.hosts[0], 5, dhcp_options=options)
    far = cloud.boot(network, cloud.hosts[1], 6)
    name = "g6.lab.nova0.internal"
    wait_until(lambda: is_ready(guest), "no IPv6 address")
    assert resolved(guest, network.gateway, name) == socket.inet_aton(far.port.ip)
    assert resolved(guest, "fd00:90::1", name, 28) == ip_address(far.port.ipv6[0]).packed
    assert resolved(guest, network.gateway, ip_address(far.port.ip).reverse_pointer, 12).startswith(b"\2g6\3lab")
    script = cloud.hosts[0].state_dir / "asked.sh"
    script.write_text('#!/bin/sh\necho "$dns $domain $bootfile$boot_file"\n')
    script.chmod(0o755)
    asks = ("busybox", "udhcpc", "-i", "eth0", "-s", str(script), "-fqn", "-O", "bootfile")
    assert f"{network.gateway} lab.nova0.internal pxelinux.0" in guest.run(*asks)
    assert "pxelinux" not in far.run(*asks)
    del network.ports[far.port.id]
    cloud.apply(network)
    wait_until(lambda: resolved(guest, network.gateway, name) == b"", "its name outlives it")


@pytest.mark.parametrize("direction", ["ingress", "egress"])
@also_timed
def test_a_limit_holds_one_way_and_goes(cloud, direction, timed):
    network = cloud.network(91)
    limited = cloud.boot(network, cloud.hosts[0], 5, tcp(80), limits=(BandwidthLimit(direction=direction, kbps=8000),))
    other = cloud.boot(network, cloud.hosts[0], 6, tcp(80))
    sink = "import socket\ns = socket.create_server(('', 80)); print()\n"
    sink += "while 1: c = s.accept()[0]; c.makefile('rb').read(); c.close()"
    source = "import socket,sys\nc = socket.create_connection((sys.argv[1], 80)); print()\n"
    source += "c.sendall(bytes(2 << 20)); c.shutdown(1); c.recv(1)"
    limited.python(sink), other.python(sink)

    def seconds(sender, receiver) -> float:
        child, began = sender.python(source, receiver.port.ip), time.monotonic()
        assert child.wait() == 0
        return time.monotonic() - began

    slow, fast = ((other, limited), (limited, other))[:: 1 if direction == "ingress" else -1]
    unlimited_s = 1.8 if timed else math.inf
    assert seconds(*slow) > 1.8 and seconds(*fast) < unlimited_s
    change(cloud, network, limited, limits=())
    assert seconds(*slow) < unlimited_s
    assert "n0q" not in cloud.hosts[0].run("ip", "link")
