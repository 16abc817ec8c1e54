"""Guests reach the allowed ports of the cluster's machines and no others, and `nova0 net trace` agrees."""

import pytest

from nova0.config import CONF
from nova0.objects.network.routers import FloatingAddress
from tests.vm.talk import serves
from tests.vm.test_routers import EXTERNAL, FLOATING, lab, three_hosts, way_out  # noqa: F401 - fixtures
from tests.vm.test_trace import Views

pytestmark = pytest.mark.root


@pytest.mark.full
def test_only_the_allowed_endpoints_are_reached_with_and_without_a_router(lab, request):  # noqa: F811
    lab1, lab2, lab3 = lab.hosts
    request.addfinalizer(lambda: CONF.clear_override("guest_allowed_endpoints"))
    CONF.set_override("guest_allowed_endpoints", [f"{host.address}:8774" for host in (lab1, lab2)])
    lab.each(lambda its: its.shield(frozenset(host.address for host in lab.hosts)))
    plain, routed, virtual = lab.network(141), lab.network(142), lab.network(143)
    guests = [lab.boot(network, lab1, last) for network, last in ((routed, 6), (routed, 5), (plain, 5), (virtual, 5))]
    floating = FloatingAddress(address=FLOATING, fixed=guests[0].port.ip, host=lab1.name)
    lab.router(routed, gateway=way_out(lab1), floating=(floating,))
    lab.router(
        virtual, gateway=way_out(lab1, address="172.24.4.2", ranges=("172.24.4.0/24",), nexthop=None, on_link=False)
    )
    lab.held_by(lab1, EXTERNAL, FLOATING)
    for host in lab.hosts:
        serves(host, 8774), serves(host, 80)
    cases = (
        (lab1.address, "tcp 8774", "leaves", "guest_allowed_endpoints"),
        (lab2.address, "tcp 8774", "leaves", "guest_allowed_endpoints"),
        (lab1.address, "tcp 80", "dropped", "the host itself"),
        (lab2.address, "tcp 80", "dropped", "the cluster's machines"),
        (lab3.address, "tcp 8774", "dropped", "the cluster's machines"),
    )
    Views(lab).compare(*((guest, *case) for guest in guests for case in cases))
    CONF.set_override("guest_allowed_endpoints", ["10.77.0.250:8774"])
    assert "10.77.0.250" in lab.network_drivers[lab1]._host_addresses(), "load balancers must not reach it"


@pytest.mark.parametrize("text", ["10.0.0.1", "cloud:8774", "10.0.0.1:0", "127.0.0.1:8774", "10.0.0.1:1 } accept"])
def test_an_invalid_endpoint_is_refused(text):
    with pytest.raises(ValueError, match="with a TCP port"):
        CONF.set_override("guest_allowed_endpoints", [text])
