"""Routers and external networks as clients see them."""

import pytest
from network_requests import (
    V2,
    host_view,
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

from nova0.controller.network.routing.tables import RouterRow
from nova0.host.network.firewall import namespaces

pytestmark = pytest.mark.covers("S096")


@pytest.fixture(scope="module")
def outside(cloud):
    cloud.admin.put(f"{V2}/quotas/{cloud.demo.project_id}", {"quota": {"router": -1}})
    return make_external(cloud.admin, "203.0.113.0/24")


def add(http, router, **named):
    return http.put(f"{V2}/routers/{router['id']}/add_router_interface", named)


def remove(http, router, **named):
    return http.put(f"{V2}/routers/{router['id']}/remove_router_interface", named)


def change(http, router, **values):
    return http.put(f"{V2}/routers/{router['id']}", {"router": values})


def test_a_router_from_making_to_removal(cloud, outside):
    demo, (network, subnet) = cloud.demo, make_inside(cloud.demo, "10.1.0.0/24")
    router = make_router(demo, outside, name="first")
    path, gateway = f"{V2}/routers/{router['id']}", router["external_gateway_info"]
    assert gateway["enable_snat"] and gateway["external_fixed_ips"][0]["ip_address"].startswith("203.0.113.")
    added = add(demo, router, subnet_id=subnet["id"]).json()
    [port] = demo.get(f"{V2}/ports?device_id={router['id']}").json()["ports"]
    assert (port["id"], port["device_owner"]) == (added["port_id"], "network:router_interface")
    assert port["fixed_ips"] == [{"subnet_id": subnet["id"], "ip_address": "10.1.0.1"}]
    assert len(cloud.admin.get(f"{V2}/ports?device_id={router['id']}").json()["ports"]) == 2
    assert demo.put(f"{path}/tags/red").status_code == 201
    [listed] = demo.get(f"{V2}/routers?tags=red&name=first").json()["routers"]
    assert listed["revision_number"] > router["revision_number"]
    assert cloud.stranger.get(path).status_code == add(cloud.stranger, router, port_id=port["id"]).status_code == 404
    refused_as(demo.delete(path), 409, "RouterInUse")
    refused_as(demo.delete(f"{V2}/subnets/{subnet['id']}"), 409, "SubnetInUse")
    refused_as(demo.put(f"{V2}/subnets/{subnet['id']}", {"subnet": {"gateway_ip": None}}), 409, "GatewayIpInUse")
    assert remove(demo, router, subnet_id=subnet["id"]).json() == added
    refused_as(remove(demo, router, subnet_id=subnet["id"]), 404, "RouterInterfaceNotFoundForSubnet")
    refused_as(remove(demo, router, port_id=port["id"]), 404, "RouterInterfaceNotFound")
    assert demo.delete(path).status_code == demo.delete(f"{V2}/networks/{network['id']}").status_code == 204
    assert cloud.admin.get(f"{V2}/ports?device_id={router['id']}").json()["ports"] == []


def test_several_routers_share_a_network_but_one_has_no_ranges_that_overlap(cloud, outside):
    demo, (network, subnet) = cloud.demo, make_inside(cloud.demo, "10.2.0.0/24")
    first, second = make_router(demo, outside, subnet), make_router(demo)
    refused(add(demo, first, subnet_id=subnet["id"]), 400, "already has a port")
    refused_as(add(demo, second, subnet_id=subnet["id"]), 409, "IpAddressAlreadyAllocated")
    port = make_port(demo, network)
    assert add(demo, second, port_id=port["id"]).status_code == 200
    refused_as(add(demo, make_router(demo), port_id=port["id"]), 409, "PortInUse")
    like_outside = make_inside(demo, "203.0.113.0/25")[1]
    for other in (make_inside(demo, "10.2.0.0/16")[1], like_outside):
        refused(add(demo, first, subnet_id=other["id"]), 400, "overlaps")
    assert add(demo, second, subnet_id=like_outside["id"]).status_code == 200
    refused(change(demo, second, external_gateway_info={"network_id": outside["id"]}), 400, "overlaps")
    refused(
        add(demo, first, subnet_id=make_subnet(demo, network, "10.3.0.0/24", gateway_ip=None)["id"]), 400, "gateway"
    )
    refused(add(demo, first), 400, "Either")


def test_nobody_forges_or_changes_the_port_of_a_router(cloud, outside):
    demo, (network, subnet) = cloud.demo, make_inside(cloud.demo, "10.4.0.0/24")
    router = make_router(demo)
    path = f"{V2}/ports/{add(demo, router, subnet_id=subnet['id']).json()['port_id']}"
    refused_as(cloud.admin.delete(path), 409, "ServicePortInUse")
    for wanted in ({"fixed_ips": [{"ip_address": "10.4.0.9"}]}, {"device_owner": ""}, {"device_id": "other"}):
        refused_as(demo.put(path, {"port": wanted}), 409, "ServicePortInUse")
    same = demo.put(path, {"port": {"name": "leg", "fixed_ips": [{"subnet_id": subnet["id"]}]}}).json()["port"]
    assert (same["name"], same["fixed_ips"][0]["ip_address"]) == ("leg", "10.4.0.1")
    assert demo.put(path, {"port": {"binding:vnic_type": "normal"}}).status_code == 200  # Horizon's form sends it
    forged = {"network_id": network["id"], "device_id": router["id"], "device_owner": "network:router_interface"}
    assert demo.post(f"{V2}/ports", {"port": forged}).status_code == 403
    policy = {"object_type": "network", "object_id": network["id"], "action": "access_as_shared"}
    demo.post(f"{V2}/rbac-policies", {"rbac_policy": policy | {"target_tenant": cloud.stranger.project_id}})
    theirs = make_router(cloud.stranger)
    for named in ({"subnet_id": subnet["id"]}, {"port_id": make_port(cloud.stranger, network)["id"]}):
        refused(add(cloud.stranger, theirs, **named), 400, "not owned")


def test_routes_lead_to_neighbours_of_the_router(cloud, outside):
    demo, subnet = cloud.demo, make_inside(cloud.demo, "10.5.0.0/24")[1]
    router = make_router(demo, outside, subnet)
    path = f"{V2}/routers/{router['id']}"
    one, two = ({"destination": "10.50.0.0/16", "nexthop": hop} for hop in ("10.5.0.9", "203.0.113.200"))
    for hop in ("10.6.0.9", "10.5.0.1", "10.5.0.255", "fd00::1"):
        refused_as(change(demo, router, routes=[one | {"nexthop": hop}]), 400, "InvalidRoutes")
    refused_as(change(demo, router, routes=[one, one]), 400, "InvalidRoutes")
    many = [one | {"destination": f"10.50.{n}.0/24"} for n in range(31)]
    refused_as(change(demo, router, routes=many), 400, "RoutesExhausted")
    assert change(demo, router, routes=[one]).json()["router"]["routes"] == [one]
    cloud.store.write(lambda: RouterRow.change({"id": router["id"]}, routes=[two]))  # Release 0.1.0 accepted it.
    both = {"router": {"routes": [one, two]}}
    assert demo.put(f"{path}/add_extraroutes", both).json()["router"]["routes"] == [one, two]
    refused_as(remove(demo, router, subnet_id=subnet["id"]), 409, "RouterInterfaceInUseByRoute")
    refused(change(demo, router, external_gateway_info=None), 409, "routes")
    assert demo.put(f"{path}/remove_extraroutes", {"router": {"routes": [one]}}).json()["router"]["routes"] == [two]
    left = change(demo, router, routes=None, external_gateway_info={}).json()["router"]
    assert (left["routes"], left["external_gateway_info"]) == ([], None)


def test_address_and_translation_of_a_gateway_are_for_admins(cloud, outside):
    router, named = make_router(cloud.demo), {"network_id": outside["id"]}
    own = named | {"enable_snat": False, "external_fixed_ips": [{"ip_address": "203.0.113.77"}]}
    for key in ("enable_snat", "external_fixed_ips"):
        refused(change(cloud.demo, router, external_gateway_info=named | {key: own[key]}), 403, key)
    shown = change(cloud.admin, router, external_gateway_info=own).json()["router"]["external_gateway_info"]
    assert (shown["enable_snat"], shown["external_fixed_ips"][0]["ip_address"]) == (False, "203.0.113.77")
    assert change(cloud.demo, router, external_gateway_info=shown).json()["router"]["external_gateway_info"] == shown
    other = make_router(cloud.demo)
    refused_as(change(cloud.admin, other, external_gateway_info=own), 409, "IpAddressAlreadyAllocated")
    refused(change(cloud.demo, other, external_gateway_info={"network_id": make_network(cloud.demo)["id"]}), 400, "ext")
    assert cloud.admin.get(f"{V2}/ports?device_id={other['id']}").json()["ports"] == []


def test_an_external_network_is_seen_by_all_and_changed_by_admins(cloud):
    network = make_external(cloud.admin, "198.51.100.0/24", project_id=cloud.stranger.project_id)
    path = f"{V2}/networks/{network['id']}"
    assert network["id"] in cloud.demo.get(f"{V2}/networks?router:external=true").text
    assert len(cloud.demo.get(f"{V2}/subnets?network_id={network['id']}").json()["subnets"]) == 1
    refused(cloud.demo.post(f"{V2}/ports", {"port": {"network_id": network["id"]}}), 403, "external")
    refused(cloud.demo.post(f"{V2}/networks", {"network": {"router:external": True}}), 403, "router:external")
    subnet = {"network_id": network["id"], "cidr": "192.168.0.0/16", "ip_version": 4}
    refused(cloud.stranger.post(f"{V2}/subnets", {"subnet": subnet}), 403, "admin")
    router = make_router(cloud.demo, network)
    refused_as(cloud.admin.put(path, {"network": {"router:external": False}}), 409, "ExternalNetworkInUse")
    refused_as(cloud.admin.delete(path), 409, "NetworkInUse")
    cloud.demo.delete(f"{V2}/routers/{router['id']}")
    unused = make_floating(cloud.demo, network)
    assert cloud.admin.delete(path).status_code == 204
    assert cloud.demo.get(f"{V2}/floatingips/{unused['id']}").status_code == 404


def test_a_policy_makes_a_network_external_for_one_project(cloud):
    network, policies = make_inside(cloud.admin, "198.51.100.0/24")[0], f"{V2}/rbac-policies"
    wanted = {"object_type": "network", "action": "access_as_external", "target_tenant": cloud.demo.project_id}
    own = wanted | {"object_id": make_network(cloud.demo)["id"]}
    refused(cloud.demo.post(policies, {"rbac_policy": own}), 403, "admin")
    policy = cloud.admin.post(policies, {"rbac_policy": wanted | {"object_id": network["id"]}}).json()["rbac_policy"]
    seen = cloud.demo.get(f"{V2}/networks/{network['id']}").json()["network"]
    assert (seen["router:external"], seen["shared"]) == (True, False)
    assert cloud.stranger.get(f"{V2}/networks/{network['id']}").status_code == 404
    router, path = make_router(cloud.demo, network), f"{policies}/{policy['id']}"
    refused_as(cloud.admin.put(path, {"rbac_policy": {"target_tenant": "other"}}), 409, "RbacPolicyInUse")
    refused_as(cloud.admin.delete(path), 409, "RbacPolicyInUse")
    cloud.demo.delete(f"{V2}/routers/{router['id']}")
    assert cloud.admin.delete(path).status_code == 204
    assert not cloud.admin.get(f"{V2}/networks/{network['id']}").json()["network"]["router:external"]


def test_a_network_on_request_is_routed_to_the_default_external_one(cloud, outside):
    default = make_external(cloud.admin, "192.0.2.0/24", is_default=True)
    second = cloud.admin.put(f"{V2}/networks/{outside['id']}", {"network": {"is_default": True}})
    refused_as(second, 409, "DefaultExternalNetworkExists")
    http = cloud.new_user("newcomer", "new", "member")
    path = f"{V2}/auto-allocated-topology/{http.project_id}"
    assert http.get(path).json() == http.get(path).json()
    [router] = http.get(f"{V2}/routers").json()["routers"]
    assert router["external_gateway_info"]["network_id"] == default["id"]
    assert [port["device_id"] for port in http.get(f"{V2}/ports").json()["ports"]] == [router["id"]]
    assert "1 routers" in cloud.admin.delete(f"/identity/v3/projects/{http.project_id}").text
    assert http.delete(path).status_code == 204
    assert cloud.admin.delete(f"/identity/v3/projects/{http.project_id}").status_code == 204


def test_a_router_that_is_set_down_opens_no_other_way_out(cloud):
    network, subnet = make_inside(cloud.demo, "10.31.0.0/24")
    port, router = make_port(cloud.demo, network), f"{V2}/routers/{make_router(cloud.demo, None, subnet)['id']}"

    def leaves_by_its_host() -> bool:
        rules = namespaces.of_gateway(host_view(cloud, port))["inet"].chains["forward"]
        return any('oifname "up"' in rule for rule in rules)

    assert not leaves_by_its_host()
    cloud.demo.put(router, {"router": {"admin_state_up": False}})
    assert not leaves_by_its_host()
    cloud.demo.put(f"{router}/remove_router_interface", {"subnet_id": subnet["id"]})
    assert leaves_by_its_host()
