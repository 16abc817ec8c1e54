"""Tests that every packet of a UDP flow passes the current rules."""

from __future__ import annotations

import struct

import pytest

from nova0.host.network.firewall import nft
from nova0.objects.network.topology import Rule
from tests.tiers import sample
from tests.vm import packets
from tests.vm.networks import CLUSTER, network_driver
from tests.vm.packets import ether, mac, udp_packet
from tests.vm.test_network_attacks import Listener

pytestmark = pytest.mark.root
TABLE = nft.table_name(CLUSTER)


def udp(port: int) -> Rule:
    return Rule(direction="ingress", protocol="udp", port_min=port, port_max=port)


def frame(source, target, words: bytes, port: int = 7, source_port: int = 5000) -> bytes:
    packet = udp_packet(source.port.ip, target.port.ip, port, source_port, words)
    return ether(mac(target.port.mac), mac(source.port.mac), 0x800, packet)


def delivered(sender, receiver, frames: dict[bytes, bytes]) -> list[bytes]:
    """Send the frames in order, and return the keys that appear in a received packet."""
    listener = Listener(receiver)
    sender.sends(*frames.values())
    return listener.heard(*frames)


@pytest.mark.parametrize("server_host", sample([0, 1], gate=[1]))
def test_a_flow_ends_in_both_directions_when_its_rule_is_removed(cloud, server_host):
    network, host = cloud.network(140), cloud.hosts[server_host]
    client, server = cloud.boot(network, cloud.hosts[0], 5), cloud.boot(network, host, 6, udp(7), udp(8))
    requests = {words: frame(client, server, words) for words in (b"first", b"second", b"third")}
    replies = {words: frame(server, client, words, 5000, 7) for words in requests}
    assert delivered(client, server, requests) == delivered(server, client, replies) == list(requests)

    cloud.replace(network, server, udp(8))
    assert delivered(client, server, requests | {b"other": frame(client, server, b"other", 8)}) == [b"other"]
    assert delivered(server, client, replies) == []


def test_an_allowed_flow_admits_no_packet_that_the_rules_would_drop(cloud):
    network, host = cloud.network(141), cloud.hosts[0]
    client, neighbour = cloud.boot(network, host, 5), cloud.boot(network, host, 6)
    server, closed = cloud.boot(network, host, 7, udp(7)), cloud.boot(network, host, 8)
    gateway = network.view(host).gateway_mac

    def changed(words: bytes, offset: int, value: bytes, replaces: int | None = None) -> dict[bytes, bytes]:
        whole = frame(client, server, words)
        return {words: whole[:offset] + value + whole[offset + (len(value) if replaces is None else replaces) :]}

    head = frame(client, server, b"")[:14]
    frames = {b"allowed": frame(client, server, b"allowed"), b"port": frame(client, server, b"port", 9)}
    frames |= changed(b"mac", 6, mac(gateway)) | changed(b"vlan", 12, struct.pack("!HH", 0x8100, 0), 0)
    frames[b"source"] = head + udp_packet(neighbour.port.ip, server.port.ip, 7, words=b"source")
    for words, protocol, more in ((b"udplite", 136, {}), (b"fragment", 17, {"fragment": 0x2000})):
        datagram = packets.udp(7, 5000, words)
        frames[words] = head + packets.ip_packet(client.port.ip, server.port.ip, protocol, datagram, **more)
    assert delivered(client, server, frames) == [b"allowed"]
    assert delivered(neighbour, server, {b"forged": frame(client, server, b"forged")}) == []
    assert delivered(client, closed, changed(b"diverted", 0, mac(closed.port.mac))) == []


def test_a_flooded_copy_does_not_open_a_closed_port(cloud):
    network, host = cloud.network(142), cloud.hosts[0]
    client, closed = cloud.boot(network, host, 5), cloud.boot(network, host, 6)
    unsecured = cloud.boot(network, host, 7, port_security=False)
    frames = {words: frame(client, closed, words) for words in (b"first", b"second")}
    witness = Listener(unsecured)
    assert delivered(client, closed, frames) == []
    assert witness.heard(*frames) == list(frames)


def test_a_restarted_host_deletes_the_flow_cache_of_release_0_2(cloud):
    network, host = cloud.network(143), cloud.hosts[0]
    client, server = cloud.boot(network, host, 5), cloud.boot(network, host, 6, udp(7))
    cloud.network_drivers[host].close()
    chain = f'chain old {{ type filter hook ingress device "{client.port.tap}" priority filter; drop; }}'
    host.run("nft", f"table netdev {TABLE} {{ {chain}; }}")
    cloud.network_drivers[host] = network_driver(host)
    assert "netdev" not in host.run("nft", "list", "tables")
    assert delivered(client, server, {b"open": frame(client, server, b"open")}) == [b"open"]
