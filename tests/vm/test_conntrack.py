"""Conntrack entries can be moved with a port, and a neighbour can neither forge nor exhaust them."""

import pytest
from msgspec.structs import replace

from nova0.config import CONF
from nova0.host.network.firewall import conntrack
from nova0.objects.errors import NetworkError
from nova0.objects.network.connections import TrackedConnection
from nova0.objects.network.topology import AddressPair, Rule
from tests.vm.networks import PING, PING6
from tests.vm.talk import Connection, serves
from tests.vm.test_ports import change, is_ready
from tests.waiting import wait_until

pytestmark = pytest.mark.root
OPEN = (Rule(direction="ingress"), Rule(direction="ingress", ethertype="IPv6"))
SENDER = """
import socket
server = socket.create_server(("", 80), family=socket.AF_INET6, dualstack_ipv6=True)
print("on")
link = server.accept()[0]
print("accepted")
input()
link.sendall(bytes(8 << 20))
link.close()
"""
RECEIVER = """
import socket, sys
link = socket.create_connection((sys.argv[1], 80), 60)
print("connected")
print(len(link.makefile("rb").read()))
"""


def boot(cloud, network, host, last, *rules):
    guest = cloud.boot(network, host, last, *rules)
    wait_until(lambda: is_ready(guest), interval_s=0.2)
    return guest


@pytest.mark.parametrize("family", ["ipv4", "ipv6"])
def test_a_connection_on_which_the_guest_only_waits_continues_with_its_moved_entry(cloud, family):
    network, host = cloud.network(91, six="slaac"), cloud.hosts[0]
    guest, peer = boot(cloud, network, host, 5), boot(cloud, network, cloud.hosts[1], 6, *OPEN)
    sender, driver = peer.python(SENDER), cloud.network_drivers[host]
    receiver = guest.python(RECEIVER, getattr(peer.port, family)[0])
    assert sender.stdout.readline() == "accepted\n"
    with host.inside():
        connections = driver.connections(guest.port)
        host.run("conntrack", "-F")
        assert connections and not driver.connections(guest.port)
        with pytest.raises(NetworkError, match="does not belong to port"):
            driver.add_connections(network.port(host, 7), connections)
        for _ in range(2):
            driver.add_connections(guest.port, connections)
    sender.communicate("\n")
    assert int(receiver.communicate()[0]) == 8 << 20


def test_a_connection_continues_if_its_port_is_plugged_again_before_the_view_has_followed_a_migration(cloud):
    """A host plugs all ports again whenever it hears from a controller that has missed heartbeats."""
    network, (host, source) = cloud.network(91, six="slaac"), cloud.hosts[:2]
    guest, peer = boot(cloud, network, host, 5), boot(cloud, network, source, 6, *OPEN)
    sender, driver, port = peer.python(SENDER), cloud.network_drivers[host], guest.port
    receiver = guest.python(RECEIVER, peer.port.ip)
    assert sender.stdout.readline() == "accepted\n"
    network.ports[port.id], network.prepared[port.id] = (source, port), host
    with host.inside():
        driver.apply(network.view(host))
        driver.plug(port)
        network.ports[port.id] = host, port
        driver.apply(network.view(host))
        assert driver.connections(port)
    sender.communicate("\n")
    assert int(receiver.communicate()[0]) == 8 << 20


@pytest.mark.parametrize(
    ("family", "shared", "peer"), [("ipv4", "10.91.0.99", "192.0.2.1"), ("ipv6", "fd00:91::99", "2001:db8::1")]
)
def test_a_moved_entry_replaces_a_reversed_one_unless_its_address_is_shared(cloud, family, shared, peer):
    network, host = cloud.network(91, six="slaac"), cloud.hosts[0]
    port, driver = boot(cloud, network, host, 5).port, cloud.network_drivers[host]
    port, fixed = replace(port, pairs=(AddressPair(mac=port.mac, address=shared),)), getattr(port, family)[0]
    ends = [(protocol, address) for protocol in ("tcp", "udp") for address in (fixed, shared)]
    with host.inside():
        driver.add_connections(port, [TrackedConnection(kind, peer, ip, 80, 4000, 600) for kind, ip in ends])
        driver.add_connections(port, [TrackedConnection(kind, ip, peer, 4000, 80, 600) for kind, ip in ends])
        found = [(one.source, one.destination) for one in driver.connections(port)]
    assert sorted(one for one in found if peer in one) == sorted([(fixed, peer), (peer, shared)] * 2)


@pytest.mark.parametrize("gives_up", [False, True])
def test_a_replacement_is_repeated_when_a_packet_recreates_the_entry(cloud, monkeypatch, caplog, gives_up):
    network, host, peer = cloud.network(91, six="slaac"), cloud.hosts[0], "192.0.2.2"
    port, driver = boot(cloud, network, host, 5).port, cloud.network_drivers[host]
    inbound = TrackedConnection("tcp", peer, port.ip, 80, 4000, 600)
    send, creations = conntrack._send, []

    def record(netlink, creation):
        creations.extend([creation] * (conntrack.MAX_REPLACEMENTS - (0 if gives_up else 1)))
        return send(netlink, creation)

    def recreate_after_deletion(netlink, *requests):
        if len(requests) == 2 and creations:
            requests = requests[0], creations.pop(), requests[1]
        return send(netlink, *requests)

    with host.inside():
        host.run("conntrack", "-F")
        monkeypatch.setattr(conntrack, "_send", record)
        driver.add_connections(port, [inbound])
        monkeypatch.setattr(conntrack, "_send", recreate_after_deletion)
        driver.add_connections(port, [TrackedConnection("tcp", port.ip, peer, n, 80, 600) for n in (4000, 4001)])
        found = {one.source_port for one in driver.connections(port) if peer in (one.source, one.destination)}
    assert not creations and found == {80 if gives_up else 4000, 4001}
    assert ("cannot replace the conntrack entry" in caplog.text) == gives_up


@pytest.mark.parametrize(
    ("family", "everything", "unused"), [("ipv4", "0.0.0.0/0", "192.168.92.99"), ("ipv6", "::/0", "fd00:92::99")]
)
def test_an_address_range_does_not_cover_the_address_of_another_server(cloud, family, everything, unused):
    network, host = cloud.network(92, six="slaac"), cloud.hosts[0]
    victim, sender, witness = (boot(cloud, network, host, last, PING, PING6) for last in (5, 6, 7))
    taken, target = getattr(victim.port, family)[0], getattr(witness.port, family)[0]

    def opens_a_connection_as(address):
        sender.run("ip", "addr", "replace", address, "dev", "lo")
        sender.run("ping", "-c", "1", "-W", "0.1", "-I", address, target)
        assert sender.pings_soon(target)
        return bool(host.run("conntrack", "-L", "-f", family, "-s", address, "-d", target))

    wide = AddressPair(mac=sender.port.mac, address=everything)
    change(cloud, network, sender, pairs=(wide,))
    sender.run("ip", "neigh", "replace", target, "lladdr", witness.port.mac, "dev", "eth0")
    assert opens_a_connection_as(unused)
    assert not opens_a_connection_as(taken)
    change(cloud, network, sender, pairs=(wide, AddressPair(mac=sender.port.mac, address=taken)))
    assert opens_a_connection_as(taken)


FLOOD = """
import socket, sys
link = socket.socket(type=socket.SOCK_DGRAM)
for port in range(1000, 11000):
    link.sendto(b"x", (sys.argv[1], port))
"""


def test_one_project_cannot_fill_the_hosts_table(cloud, request):
    request.addfinalizer(lambda: CONF.clear_override("max_connections_per_project"))
    CONF.set_override("max_connections_per_project", 1024)
    network, host = cloud.network(93), cloud.hosts[0]
    noisy, peer = (cloud.boot(network, host, last, *OPEN, project_id="noisy") for last in (5, 6))
    quiet, server = (cloud.boot(network, host, last, PING, project_id="quiet") for last in (7, 8))
    serves(peer, 80)
    established = Connection(noisy, peer.port.ip, 80)
    assert established.seen_as()
    noisy.run("python3", "-c", FLOOD, peer.port.ip, check=True)
    assert 900 < len(host.run("conntrack", "-L", "-s", noisy.port.ip).splitlines()) <= 1024
    assert established.seen_as() and quiet.pings_soon(server.port.ip)
    host.run("conntrack", "-F")
    assert noisy.pings_soon(peer.port.ip)
