"""The UDP flow cache forwards only packets that the current rules allow, and the rules work without it."""

from __future__ import annotations

import struct

import pytest
from msgspec.structs import replace

from nova0.host.network.firewall import flow_cache, nft
from nova0.objects.network.topology import Rule
from tests.tiers import sample
from tests.vm import packets
from tests.vm.networks import CLUSTER, network_driver
from tests.vm.packets import ether, mac, udp_packet
from tests.vm.test_network_attacks import Listener
from tests.waiting import wait_until

pytestmark = pytest.mark.root
TABLE = nft.table_name(CLUSTER)
STREAM = """
import socket, sys, time
link = socket.socket(type=socket.SOCK_DGRAM)
print("on")
while True:
    link.sendto(b"stream", (sys.argv[1], 7))
    time.sleep(0.001)
"""


@pytest.fixture
def no_expiry(monkeypatch):
    """Keep entries for an hour, so that no test passes because an entry has expired."""
    monkeypatch.setattr(flow_cache, "TIMEOUT_MS", 3_600_000)


@pytest.fixture(autouse=True)
def counters(two_hosts):
    """Count the UDP packets that enter a bridge, which cached packets do not."""
    chain = "chain count { type filter hook prerouting priority -300; udp sport != 67 counter; }"
    for host in two_hosts:
        host.run("nft", f"table bridge test {{ {chain}; }}")
    yield
    for host in two_hosts:
        host.run("nft", "delete table bridge test")


def bridged(host) -> int:
    return int(host.run("nft", "list table bridge test").partition("packets ")[2].split()[0])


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
def test_a_cached_flow_skips_the_bridge_until_its_rule_is_removed(cloud, no_expiry, server_host):
    network, host = cloud.network(140), cloud.hosts[server_host]
    client, server = cloud.boot(network, cloud.hosts[0], 5), cloud.boot(network, host, 6, udp(7), udp(8))
    requests = {words: frame(client, server, words) for words in (b"first", b"second", b"third")}
    replies = {words: frame(server, client, words, 5000, 7) for words in requests}
    assert delivered(client, server, requests) == delivered(server, client, replies) == list(requests)
    assert bridged(cloud.hosts[0]) == bridged(host) == 2

    cloud.replace(network, server, udp(8))
    assert delivered(client, server, requests | {b"other": frame(client, server, b"other", 8)}) == [b"other"]
    assert delivered(server, client, replies) == []


def test_an_entry_admits_no_packet_that_the_rules_would_drop(cloud, no_expiry):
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


def test_a_flooded_copy_does_not_open_a_closed_port(cloud, no_expiry):
    network, host = cloud.network(142), cloud.hosts[0]
    client, closed = cloud.boot(network, host, 5), cloud.boot(network, host, 6)
    unsecured = cloud.boot(network, host, 7, port_security=False)
    frames = {words: frame(client, closed, words) for words in (b"first", b"second")}
    witness = Listener(unsecured)
    assert delivered(client, closed, frames) == []
    assert witness.heard(*frames) == list(frames)


def test_a_restarted_host_caches_for_running_guests_and_cuts_a_removed_member(cloud):
    network, host = cloud.network(143), cloud.hosts[0]
    client = cloud.boot(network, host, 5)
    group = Rule(direction="ingress", any_remote=False, remote_id=network.id, remotes=(client.port.ip,))
    server = cloud.boot(network, host, 6, group)
    cloud.network_drivers[host].close()
    host.run("nft", f"delete table netdev {TABLE}; add chain inet {TABLE} tracked")  # as in the previous release
    cloud.network_drivers[host] = network_driver(host)
    assert "tracked" not in host.run("nft", "list", "chains", "inet").split()
    client.python(STREAM, server.port.ip)
    wait_until(lambda: "expires" in host.run("nft", f"list set netdev {TABLE} flows"), "no flow was cached")
    cloud.replace(network, server, replace(group, remotes=()))
    wait_until(lambda: "expires" not in host.run("nft", f"list set netdev {TABLE} flows"), "a busy flow never expires")
    assert Listener(server).heard(b"stream") == []


def test_security_groups_work_on_a_kernel_that_refuses_the_cache(cloud, monkeypatch, caplog):
    monkeypatch.setattr(flow_cache, "_CACHEABLE", "jump missing")
    network, host = cloud.network(144), cloud.hosts[0]
    client, server = cloud.boot(network, host, 5), cloud.boot(network, host, 6, udp(7))
    frames = {b"open": frame(client, server, b"open"), b"closed": frame(client, server, b"closed", 8)}
    assert delivered(client, server, frames) == [b"open"]
    assert caplog.text.count("without the flow cache") == len(cloud.hosts)
