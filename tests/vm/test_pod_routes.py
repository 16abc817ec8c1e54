"""The routes and address pairs that Kubernetes creates carry the traffic between pods."""

import pytest

from nova0.objects.network.routers import FloatingAddress
from nova0.objects.network.topology import AddressPair, Route
from tests.vm.networks import tcp
from tests.vm.talk import serves
from tests.vm.test_ports import change
from tests.vm.test_routers import FLOATING, lab, three_hosts, way_out  # noqa: F401 - fixtures
from tests.vm.test_trace import sent

pytestmark = [pytest.mark.root, pytest.mark.full]


@pytest.mark.parametrize("source", ["pod", "node"])
def test_pods_are_reached_through_the_router_of_their_nodes_subnet(lab, source):  # noqa: F811
    network, routes = lab.network(144), []
    nodes = [lab.boot(network, lab.hosts[number // 2], 5 + number, tcp(80)) for number in range(3)]
    for number, node in enumerate(nodes):
        routes.append(Route(destination=f"10.244.{number}.0/24", nexthop=node.port.ip))
        change(lab, network, node, pairs=(AddressPair(mac=node.port.mac, address=routes[-1].destination),))
        node.run("ip", "addr", "add", f"10.244.{number}.2/32", "dev", "lo", check=True)
        serves(node, 80)
    floating = FloatingAddress(address=FLOATING, fixed=nodes[0].port.ip, host=lab.hosts[0].name)
    lab.router(network, routes=tuple(routes), gateway=way_out(lab.hosts[2]), floating=(floating,))
    lab.held_by(lab.hosts[0], FLOATING)
    address = "10.244.0.2" if source == "pod" else nodes[0].port.ip  # The replies to a node bypass the router.
    nodes[0].run("ip", "route", "add", "10.244.0.0/16", "via", network.gateway, "src", address, check=True)
    assert [sent(nodes[0], f"10.244.{number}.2", "tcp 80", 5) for number in (1, 2)] == [address] * 2
