"""Frames between ports without port security skip conntrack, and every filter still has its effect."""

import contextlib
from functools import partial

import pytest

from nova0.config import CONF
from nova0.objects.network.topology import AddressPair
from tests.tiers import sample
from tests.vm import test_routers
from tests.vm.firewalls import DOCKER, Sandbox
from tests.vm.networks import NetworkDrivers, tcp
from tests.vm.packets import ether, mac, tcp_packet, udp_packet
from tests.vm.talk import Connection, seen_as, serves
from tests.vm.test_conntrack import FLOOD
from tests.vm.test_network_attacks import Listener
from tests.vm.test_ports import change, is_ready
from tests.vm.test_routers import WORLD
from tests.vm.test_udp_flows import delivered, frame, udp
from tests.waiting import wait_until

pytestmark = pytest.mark.root
lab, three_hosts = test_routers.lab, test_routers.three_hosts
ACK = 0x10
ONLY_PORT_80 = """
{0} -A FORWARD -m conntrack --ctstate ESTABLISHED -j ACCEPT
{0} -A FORWARD -p tcp --dport 80 -m conntrack --ctstate NEW -j ACCEPT
{0} -P FORWARD DROP
"""
# Each firewall allows port 80 and blocks port 25, and needs conntrack for one of the two.
FIREWALLS = {
    "nftables": "nft add rule inet theirs c ct state new tcp dport 25 drop",
    "ufw": "ufw --force enable; ufw route allow 80/tcp",
    "Docker": DOCKER + ONLY_PORT_80.format("iptables"),
    "iptables-legacy": ONLY_PORT_80.format("xtables-legacy-multi iptables"),
}
BULK_SERVER = """
import socket
server = socket.create_server(("", 80))
print("on")
link = server.accept()[0]
while link.recv(1):
    link.sendall(bytes(32 << 20))
"""
BULK_CLIENT = """
import socket, sys
link = socket.create_connection((sys.argv[1], 80), 20)
print("on")
for line in sys.stdin:
    link.send(b"?")
    print(len(link.makefile("rb").read(32 << 20)))
"""


def unsecured_pair(cloud, network, server_host=0):
    client = cloud.boot(network, cloud.hosts[0], 5, port_security=False)
    return client, cloud.boot(network, cloud.hosts[server_host], 6, tcp(80), port_security=False)


def entries(cloud, source: str, destination: str) -> list[int]:
    """Count the conntrack entries from one address to another on each host."""
    return [len(host.run("conntrack", "-L", "-s", source, "-d", destination).splitlines()) for host in cloud.hosts]


@pytest.mark.parametrize("family", sample(["ipv4", "ipv6"], gate=["ipv4"]))
def test_only_connections_between_unsecured_ports_are_untracked(cloud, family):
    network = cloud.network(150, six="slaac" if family == "ipv6" else "")
    client, near = unsecured_pair(cloud, network)
    far = cloud.boot(network, cloud.hosts[1], 7, port_security=False)
    secured = cloud.boot(network, cloud.hosts[1], 8)
    if family == "ipv6":
        wait_until(lambda: all(map(is_ready, cloud.guests)), interval_s=0.2)
    for server in (near, far):
        serves(server, 80)
    for one, other, tracked in ((client, near, 0), (client, far, 0), (secured, near, 1)):
        source, destination = (getattr(guest.port, family)[0] for guest in (one, other))
        wait_until(lambda: seen_as(one, destination, 80) == source)  # noqa: B023
        assert [min(count, 1) for count in entries(cloud, source, destination)] == [tracked] * 2


@pytest.mark.parametrize("host", sample([0, 1], gate=[1]))
def test_a_secured_port_is_filtered_against_a_peer_that_forges_addresses(cloud, host):
    network = cloud.network(151)
    sender, other = unsecured_pair(cloud, network, host)
    secured = cloud.boot(network, cloud.hosts[host], 7, udp(7))
    to_secured = frame(sender, secured, b"")[:14]
    frames = {
        b"closed": frame(sender, secured, b"closed", 9),
        b"forged": frame(other, secured, b"forged", 9),
        b"flooded": mac(other.port.mac) + frame(sender, secured, b"flooded")[6:],
        # An untracked request in the secured port's name must not admit a reply.
        b"request": frame(sender, other, b"")[:14] + udp_packet(secured.port.ip, other.port.ip, 53, words=b"request"),
        b"reply": frame(other, secured, b"reply", 5000, 53),
        b"\x00\x50\xc3\x50": to_secured + tcp_packet(sender.port.ip, secured.port.ip, ACK, 0xC350, 0x50),
        b"allowed": frame(sender, secured, b"allowed"),
    }
    assert delivered(sender, secured, frames) == [b"allowed"]


@pytest.mark.full
def test_a_mac_address_that_a_secured_port_shares_is_tracked(cloud):
    network = cloud.network(152)
    client, server = unsecured_pair(cloud, network)
    cloud.boot(network, cloud.hosts[1], 7, pairs=(AddressPair(mac=server.port.mac, address=server.port.ip),))
    client.sends(frame(client, server, b"x"))
    assert entries(cloud, client.port.ip, server.port.ip) == [1, 0]


@pytest.mark.parametrize("host", sample([0, 1], gate=[1]))
def test_enabling_port_security_cuts_the_connections_that_no_rule_allows(cloud, host):
    network = cloud.network(153 + host)
    client, server = unsecured_pair(cloud, network, host)
    for port in (25, 80):
        serves(server, port)
    allowed, forbidden = (Connection(client, server.port.ip, port) for port in (80, 25))
    assert allowed.seen_as() and forbidden.seen_as()
    change(cloud, network, server, port_security=True)
    assert allowed.seen_as(20) and not forbidden.seen_as(0.3) and not client.reaches(server.port.ip, 25)

    # The server may send anything, but it cannot revive a forbidden connection by sending first.
    segments = [tcp_packet(server.port.ip, client.port.ip, ACK, 61001, port) for port in (25, 80)]
    listener = Listener(client)
    server.sends(*(ether(mac(client.port.mac), mac(server.port.mac), 0x800, one) for one in segments))
    assert listener.heard(*segments) == segments[1:]


@pytest.mark.full
def test_an_allowed_connection_survives_disabling_and_enabling_port_security(cloud):
    network = cloud.network(155)
    client, server = unsecured_pair(cloud, network, 1)
    change(cloud, network, server, port_security=True)
    server.python(BULK_SERVER)
    download = client.python(BULK_CLIENT, server.port.ip)
    for is_secured in (True, False, True):
        change(cloud, network, server, port_security=is_secured)
        print(file=download.stdin, flush=True)
        assert download.stdout.readline() == f"{32 << 20}\n"


@pytest.mark.parametrize("path", sample(["routed", "translated"], gate=["translated"]))
def test_traffic_that_leaves_the_network_keeps_the_projects_limit(lab, request, path):
    request.addfinalizer(lambda: CONF.clear_override("max_connections_per_project"))
    CONF.set_override("max_connections_per_project", 1024)
    network, host, target = lab.network(156), lab.hosts[0], WORLD
    client, server = unsecured_pair(lab, network)
    if path == "routed":
        other = lab.network(157)
        target = lab.boot(other, host, 5, port_security=False, project_id="other").port.ip
        lab.router(network, other)
    assert client.pings_soon(target)
    client.run("python3", "-c", FLOOD, target, check=True)
    with host.inside():
        assert 900 < len(lab.network_drivers[host].connections(client.port)) <= 1024
    assert client.pings_soon(server.port.ip)
    host.run("conntrack", "-F")


@pytest.mark.parametrize(
    "name", [pytest.param(one, marks=[] if one == "nftables" else pytest.mark.long) for one in FIREWALLS]
)
def test_a_stateful_firewall_of_the_host_allows_and_blocks_as_before(switch, tmp_path, name):
    host = switch.host()
    with contextlib.ExitStack() as stack:
        shell = partial(host.run, "sh", "-ec")
        if name != "nftables":
            shell = stack.enter_context(contextlib.closing(Sandbox(host, tmp_path))).shell
        cloud = stack.enter_context(contextlib.closing(NetworkDrivers([host])))
        client, server = unsecured_pair(cloud, cloud.network(158))
        for port in (25, 80):
            serves(server, port)

        def is_tracked_after(script: str) -> bool:
            shell(f"{script}\nconntrack -F")
            with host.inside():
                cloud.network_drivers[host].tend()
            assert seen_as(client, server.port.ip, 80)
            return entries(cloud, client.port.ip, server.port.ip) != [0]

        assert not is_tracked_after("nft 'table inet theirs { chain c { type filter hook forward priority 0; }; }'")
        established = Connection(client, server.port.ip, 80)
        assert is_tracked_after(FIREWALLS[name])
        assert established.seen_as(20) and not client.reaches(server.port.ip, 25)
        assert is_tracked_after("nft flush ruleset") == (name == "iptables-legacy")
