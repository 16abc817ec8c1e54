"""Conntrack entries can be moved with a port, and a neighbour cannot forge them."""

import pytest

from nova0.objects.errors import NetworkError
from nova0.objects.network import Rule
from tests.vm.test_ports import is_ready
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
        with pytest.raises(NetworkError, match="is not one of port"):
            driver.add_connections(network.port(host, 7), connections)
        for _ in range(2):
            driver.add_connections(guest.port, connections)
    sender.communicate("\n")
    assert int(receiver.communicate()[0]) == 8 << 20
