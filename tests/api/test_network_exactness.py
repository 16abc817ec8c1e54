"""Bad input gets Neutron's error and changes nothing; what the list of extensions promises is there."""

from __future__ import annotations

import pytest
from network_requests import (
    V2,
    make_external,
    make_floating,
    make_inside,
    make_network,
    make_port,
    make_router,
    make_subnet,
    refused,
    refused_as,
)

from nova0.controller.api.network.resources import declared
from nova0.controller.network.routing import views
from nova0.objects import fields

LISTS = [one.path for one in declared() if one.table is not None]


def everything(cloud):
    return {path: cloud.admin.get(f"{V2}/{path}").json() for path in LISTS}


def test_bad_input_gets_neutrons_error_and_changes_nothing(cloud):
    demo, outside = cloud.demo, make_external(cloud.admin, "198.51.100.0/24")
    network, subnet = make_inside(demo, "10.1.0.0/24")
    router = make_router(demo, outside, subnet)
    port, other = make_port(demo, network), make_port(demo, network)
    floating, taken = make_floating(demo, outside, port_id=port["id"]), port["fixed_ips"]
    on, [group] = {"network_id": network["id"]}, port["security_groups"]
    four, six = on | {"cidr": "10.2.0.0/24", "ip_version": 4}, on | {"cidr": "fd00:2::/64", "ip_version": 6}
    rule = {"security_group_id": group, "direction": "ingress"}

    def pools(*ranges):
        return four | {"allocation_pools": [{"start": start, "end": end} for start, end in ranges]}

    bad = [
        ("POST subnets", pools(("10.2.0.5", "10.2.0.9"), ("10.2.0.9", "10.2.0.20")), 409, "OverlappingAllocationPools"),
        ("POST subnets", pools(("10.2.0.5", "10.3.0.9")), 400, "OutOfBoundsAllocationPool"),
        ("POST subnets", pools(("10.2.0.1", "10.2.0.9")), 409, "GatewayConflictWithAllocationPools"),
        ("POST subnets", pools(("fd00::5", "fd00::9")), 400, "InvalidAllocationPool"),
        ("POST subnets", [four, four | {"cidr": "10.1.0.128/25"}], 400, "InvalidInput"),
        ("POST subnets", four | {"gateway_ip": "10.2.0.255"}, 400, "InvalidInput"),
        ("POST subnets", six | {"gateway_ip": "10.2.0.1"}, 400, "InvalidInput"),
        ("POST subnets", six | {"ip_version": 4}, 400, "InvalidInput"),
        ("POST subnets", four | {"ipv6_ra_mode": "slaac"}, 400, "InvalidInput"),
        (f"PUT subnets/{subnet['id']}", {"name": "x", "gateway_ip": "10.1.0.9"}, 409, "GatewayIpInUse"),
        ("POST ports", [on, on | {"fixed_ips": taken}], 409, "IpAddressAlreadyAllocated"),
        (f"PUT ports/{other['id']}", {"name": "x", "fixed_ips": taken}, 409, "IpAddressAlreadyAllocated"),
        ("POST ports", on | {"fixed_ips": [taken[0] | {"ip_address": "fd00::9"}]}, 400, "InvalidIpForSubnet"),
        ("POST ports", on | {"fixed_ips": [{"ip_address": "10.9.0.9"}]}, 400, "InvalidIpForNetwork"),
        ("POST ports", on | {"mac_address": port["mac_address"].upper()}, 409, "MacAddressInUse"),
        (f"PUT ports/{other['id']}", {"mac_address": port["mac_address"]}, 409, "MacAddressInUse"),
        ("POST security-group-rules", rule | {"remote_ip_prefix": "::/0"}, 400, "SecurityGroupRuleParameterConflict"),
        (
            "POST floatingips",
            {"floating_network_id": outside["id"], "floating_ip_address": floating["floating_ip_address"]},
            409,
            "IpAddressAlreadyAllocated",
        ),
        (f"PUT routers/{router['id']}", {"external_gateway_info": {}}, 409, "RouterExternalGatewayInUseByFloatingIp"),
        (f"DELETE networks/{network['id']}", None, 409, "NetworkInUse"),
        (f"DELETE networks/{outside['id']}", None, 409, "NetworkInUse"),
        (f"DELETE subnets/{subnet['id']}", None, 409, "SubnetInUse"),
        (f"DELETE routers/{router['id']}", None, 409, "RouterInUse"),
        (f"DELETE security-groups/{group}", None, 409, "SecurityGroupInUse"),
    ]
    make_floating(demo, outside)  # it would go with its network
    everything(cloud)  # the first list makes the admin's default group
    before, wrong = everything(cloud), []
    for call, sent, code, kind in bad:
        method, path = call.split()
        plural = path.partition("/")[0].replace("-", "_")
        answer = cloud.admin(
            method, f"{V2}/{path}", json=sent and {plural if type(sent) is list else plural[:-1]: sent}
        )
        if (answer.status_code, answer.json().get("NeutronError", {}).get("type")) != (code, kind):
            wrong.append((call, kind, answer.text))
    assert not wrong
    assert everything(cloud) == before


@pytest.mark.parametrize("path", [*LISTS, "agents", "availability_zones", "service-providers"])
def test_every_list_refuses_a_filter_that_it_does_not_have(cloud, path):
    assert cloud.admin.get(f"{V2}/extensions/filter-validation").ok
    refused(cloud.admin.get(f"{V2}/{path}?colour=red"), 400, "colour")


@pytest.mark.parametrize("path", LISTS)
def test_every_list_refuses_a_sort_key_that_it_does_not_have(cloud, path):
    assert cloud.admin.get(f"{V2}/extensions/sort-key-validation").ok
    refused(cloud.admin.get(f"{V2}/{path}?sort_key=colour&sort_dir=asc"), 400, "colour")


def test_zones_and_providers_are_filtered(cloud):
    zones = cloud.demo.get(V2 + "/availability_zones?resource=router&fields=name").json()
    assert zones == {"availability_zones": [{"name": "nova"}]}
    for kind, count in (("L3_ROUTER_NAT", 1), ("VPN", 0)):
        assert len(cloud.demo.get(f"{V2}/service-providers?service_type={kind}").json()["service_providers"]) == count


def test_a_gateway_gets_its_address_with_the_first_subnet_that_has_one_for_it(cloud):
    def addresses(router):
        fields.checked(cloud.store.read(lambda: views.view(router["id"])))  # hosts take it
        shown = cloud.demo.get(f"{V2}/routers/{router['id']}").json()["router"]["external_gateway_info"]
        return [one["ip_address"] for one in shown["external_fixed_ips"]]

    outside = make_network(cloud.admin, **{"router:external": True})
    network, subnet = make_inside(cloud.demo, "203.0.113.0/25")
    router, in_the_way = make_router(cloud.demo, outside), make_router(cloud.demo, outside, subnet)
    assert addresses(router) == []
    make_subnet(cloud.admin, outside, "2001:db8::/64", ip_version=6)
    make_subnet(cloud.admin, outside, "203.0.113.0/24")
    assert (addresses(router), addresses(in_the_way)) == (["203.0.113.2", "2001:db8::2"], ["2001:db8::3"])
    body = {"floatingip": {"floating_network_id": outside["id"], "port_id": make_port(cloud.demo, network)["id"]}}
    refused_as(cloud.demo.post(V2 + "/floatingips", body), 404, "ExternalGatewayForFloatingIPNotFound")
    make_subnet(cloud.admin, outside, "192.0.2.0/24")
    assert (addresses(router), addresses(in_the_way)) == (["203.0.113.2", "2001:db8::2"], ["192.0.2.2", "2001:db8::3"])


def test_a_routers_interface_takes_a_floating_ip_and_its_gateway_one_address(cloud):
    outside, (_, subnet) = make_external(cloud.admin, "198.18.0.0/24"), make_inside(cloud.demo, "10.3.0.0/24")
    path = f"{V2}/routers/{make_router(cloud.demo, outside)['id']}"
    port_id = cloud.demo.put(path + "/add_router_interface", {"subnet_id": subnet["id"]}).json()["port_id"]
    assert make_floating(cloud.demo, outside, port_id=port_id)["fixed_ip_address"] == "10.3.0.1"
    gone = cloud.demo.put(path + "/remove_router_interface", {"port_id": port_id})
    refused_as(gone, 409, "RouterInterfaceInUseByFloatingIP")
    gateway = {"network_id": outside["id"], "external_fixed_ips": [{}, {}]}
    refused(cloud.admin.put(path, {"router": {"external_gateway_info": gateway}}), 400, "only one gateway address")
