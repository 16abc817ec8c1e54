"""Subnets and routers accept the gateways that Neutron accepts."""

from network_requests import (
    V2,
    host_view,
    make_external,
    make_inside,
    make_network,
    make_port,
    make_router,
    make_subnet,
    refused,
)

from nova0.controller.network.routing import views
from nova0.objects import fields


def at(address):
    return [{"ip_address": address}]


def gateway_view(cloud, router):
    return fields.checked(cloud.store.read(lambda: views.view(router["id"]))).gateway


def test_a_port_with_the_gateway_address_replaces_the_built_in_gateway(cloud):
    network, subnet = make_inside(cloud.demo, "10.1.0.0/24")
    client = make_port(cloud.demo, network)
    before = host_view(cloud, client)
    make_port(cloud.demo, network, fixed_ips=at("10.1.0.1"))
    after = host_view(cloud, client)
    assert (before.gateways, after.gateways) == (("10.1.0.1",), ()) and after.revision > before.revision
    assert [(one.destination, one.nexthop) for one in after.subnets[0].routes] == [("0.0.0.0/0", "10.1.0.1")]
    for gateway in (None, "10.1.0.1"):
        assert cloud.demo.put(f"{V2}/subnets/{subnet['id']}", {"subnet": {"gateway_ip": gateway}}).ok


def test_such_a_port_can_become_a_router_interface(cloud):
    network, subnet = make_inside(cloud.demo, "10.2.0.0/24")
    port, router = make_port(cloud.demo, network, fixed_ips=at("10.2.0.1")), make_router(cloud.demo)
    assert cloud.demo.put(f"{V2}/routers/{router['id']}/add_router_interface", {"port_id": port["id"]}).ok
    assert host_view(cloud, make_port(cloud.demo, network)).routed == {"10.2.0.0/24": port["mac_address"]}
    refused(cloud.demo.put(f"{V2}/subnets/{subnet['id']}", {"subnet": {"gateway_ip": None}}), 409, "router")


def test_the_gateway_of_another_projects_network_or_of_an_external_one_is_refused(cloud):
    shared = make_network(cloud.admin, shared=True)
    make_subnet(cloud.admin, shared, "10.3.0.0/24")
    make_subnet(cloud.admin, shared, "fd00:3::/64", ip_version=6)
    own = make_port(cloud.demo, shared)
    for address in ("10.3.0.1", "FD00:3:0::1"):
        wanted = {"fixed_ips": at(address)}
        refused(cloud.demo.post(f"{V2}/ports", {"port": wanted | {"network_id": shared["id"]}}), 403, "owner")
        refused(cloud.demo.put(f"{V2}/ports/{own['id']}", {"port": wanted}), 403, "owner")
    port = {"network_id": make_external(cloud.admin, "10.4.0.0/24")["id"], "fixed_ips": at("10.4.0.1")}
    refused(cloud.admin.post(f"{V2}/ports", {"port": port}), 400, "gateway")


def test_the_first_ipv6_address_can_be_the_gateway(cloud):
    network = make_network(cloud.demo)
    subnet = make_subnet(cloud.demo, network, "fd00:1::/64", ip_version=6, gateway_ip="fd00:1::")
    assert subnet["allocation_pools"][0]["start"] == "fd00:1::1"
    make_router(cloud.demo, None, subnet)
    assert list(host_view(cloud, make_port(cloud.demo, network)).routed) == ["fd00:1::/64"]


def test_a_router_gateway_has_one_address_of_each_ip_version(cloud):
    outside = make_external(cloud.admin, "10.5.0.0/24")
    earlier = make_router(cloud.demo, outside)
    six = make_subnet(cloud.admin, outside, "2001:db8:5::/64", ip_version=6)
    router = make_router(cloud.demo, outside)
    info, path = router["external_gateway_info"], f"{V2}/routers/{router['id']}"
    assert [one["ip_address"] for one in info["external_fixed_ips"]] == ["10.5.0.3", "2001:db8:5::3"]
    ipv6 = gateway_view(cloud, earlier).ipv6
    assert (ipv6.address, ipv6.nexthop) == ("2001:db8:5::2/64", "2001:db8:5::1")

    def set_addresses(http, fixed):
        return http.put(path, {"router": {"external_gateway_info": info | {"external_fixed_ips": fixed}}})

    for same in ([], info["external_fixed_ips"]):
        assert set_addresses(cloud.demo, same).json()["router"]["external_gateway_info"] == info
    refused(set_addresses(cloud.demo, at("2001:db8:5::9")), 403, "admin")
    refused(set_addresses(cloud.admin, at("2001:db8:5::8") + at("2001:db8:5::9")), 400, "only one gateway address")
    assert set_addresses(cloud.admin, [{"subnet_id": six["id"]}]).ok
    gateway = gateway_view(cloud, router)
    assert (gateway.snat, gateway.ipv6.snat, gateway.ipv6.address) == (False, True, "2001:db8:5::3/64")
