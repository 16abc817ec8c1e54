"""Requests that stock clients send get the answers that Neutron gives."""

import json

import pytest
from identity_requests import member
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
from test_floating_ips import forward, shown


@pytest.fixture
def me(cloud):
    return member(cloud)


@pytest.fixture(scope="module")
def outside(cloud):
    return make_external(cloud.admin, "203.0.113.0/24", is_default=True)


@pytest.fixture
def routed_port(me, outside):
    network, subnet = make_inside(me, "10.0.0.0/24")
    make_router(me, outside, subnet)
    return make_port(me, network)


@pytest.mark.parametrize("forwarded", [False, True])
def test_a_port_keeps_the_address_that_a_floating_ip_leads_to(me, outside, routed_port, forwarded):
    address = make_floating(me, outside, port_id=None if forwarded else routed_port["id"])
    assert not forwarded or forward(me, address, routed_port, 2222).ok
    before, path, other = shown(me, address), f"{V2}/ports/{routed_port['id']}", {"ip_address": "10.0.0.99"}
    for fixed_ips in ([other], []):
        refused(me.put(path, {"port": {"fixed_ips": fixed_ips}}), 400, address["floating_ip_address"])
    assert me.get(path).json()["port"] == routed_port
    assert me.put(path, {"port": {"fixed_ips": [other, *routed_port["fixed_ips"]]}}).ok
    assert shown(me, address) == before


def test_a_floating_ip_with_port_forwardings_is_not_deleted(me, outside, routed_port):
    address = make_floating(me, outside)
    forward(me, address, routed_port, 2222)
    refused_as(me.delete(f"{V2}/floatingips/{address['id']}"), 409, "FipInUseByPortForwarding")
    assert len(shown(me, address)["port_forwardings"]) == 1


def test_a_forwarding_of_port_ranges_is_refused_by_name(me, outside, routed_port):
    body = {"internal_port_id": routed_port["id"], "internal_ip_address": "10.0.0.2"}
    body |= {"external_port_range": "80:81", "internal_port_range": "80:81"}
    path = f"{V2}/floatingips/{make_floating(me, outside)['id']}/port_forwardings"
    refused(me.post(path, {"port_forwarding": body}), 400, "port ranges")


def test_the_default_external_network_stays_available_to_everybody(cloud, outside):
    [policy] = cloud.admin.get(f"{V2}/rbac-policies?object_id={outside['id']}").json()["rbac_policies"]
    path = f"{V2}/rbac-policies/{policy['id']}"
    refused(cloud.admin.delete(path), 409, "default external network")
    refused(cloud.admin.put(path, {"rbac_policy": {"target_tenant": "other"}}), 409, "default external network")


def test_members_read_the_subnets_of_an_external_network_but_cannot_use_them(me, outside):
    [subnet] = me.get(f"{V2}/subnets?router:external=true&dns_publish_fixed_ip=false&shared=false").json()["subnets"]
    path = f"{V2}/subnets/{subnet['id']}"
    assert me.get(path).json()["subnet"]["network_id"] == outside["id"]
    assert me.put(path, {"subnet": {"name": "mine"}}).status_code == me.delete(path).status_code == 403
    assert not me.put(f"{V2}/routers/{make_router(me)['id']}/add_router_interface", {"subnet_id": subnet["id"]}).ok


def test_the_compute_api_lists_external_networks(me, outside):
    assert outside["id"] in me.get("/v2.1/os-networks").text
    assert me.get(f"/v2.1/os-networks/{outside['id']}").ok


def test_an_mtu_of_zero_selects_the_default(me):
    usual, small = make_network(me)["mtu"], make_network(me, mtu=1300)
    assert make_network(me, mtu=0)["mtu"] == usual
    assert me.put(f"{V2}/networks/{small['id']}", {"network": {"mtu": 0}}).json()["network"]["mtu"] == usual
    refused(me.put(f"{V2}/networks/{small['id']}", {"network": {"mtu": 575}}), 400, "mtu")
    refused(me.post(f"{V2}/networks", {"network": {"mtu": 575}}), 400, "mtu")


def test_a_route_through_the_external_network_is_refused_by_name(me, outside):
    body = {"router": {"routes": [{"destination": "10.9.0.0/24", "nexthop": "203.0.113.250"}]}}
    refused(me.put(f"{V2}/routers/{make_router(me, outside)['id']}", body), 400, "external network")


@pytest.mark.parametrize("by", ["subnet_id", "port_id"])
def test_a_subnet_that_expects_another_router_is_not_added_to_one(me, by):
    network = make_network(me)
    subnet = make_subnet(me, network, "fd00:1::/64", ip_version=6, ipv6_address_mode="slaac")
    body = {by: (subnet if by == "subnet_id" else make_port(me, network))["id"]}
    refused(me.put(f"{V2}/routers/{make_router(me)['id']}/add_router_interface", body), 400, "ipv6_ra_mode")


def test_a_gateway_does_not_move_into_the_allocation_pool(me):
    path = f"{V2}/subnets/{make_inside(me, '10.0.0.0/24')[1]['id']}"
    refused_as(me.put(path, {"subnet": {"gateway_ip": "10.0.0.50"}}), 409, "GatewayConflictWithAllocationPools")


def test_paths_may_end_in_json(me):
    network = me.post(f"{V2}/networks.json", {"network": {}}).json()["network"]
    assert me.get(f"{V2}/networks/{network['id']}.json").json()["network"] == network
    assert me.get(f"{V2}/ports.json").json() == {"ports": []}
    assert me.put(f"{V2}/networks/{network['id']}/tags/notes.json").ok
    assert me.get(f"{V2}/networks/{network['id']}/tags.json").json() == {"tags": ["notes.json"]}


def test_a_body_needs_no_content_type(me):
    answer = me("PUT", f"{V2}/networks/{make_network(me)['id']}", data=json.dumps({"network": {"name": "new"}}))
    assert "Content-Type" not in answer.request.headers and answer.json()["network"]["name"] == "new"


def test_the_items_of_a_bulk_request_may_be_wrapped(me):
    answer = me.post(f"{V2}/security-groups", {"security_groups": [{"security_group": {"name": "a"}}, {"name": "b"}]})
    assert [one["name"] for one in answer.json()["security_groups"]] == ["a", "b"]


def test_a_rule_takes_an_empty_prefix_but_not_port_zero(me):
    [group] = me.get(f"{V2}/security-groups").json()["security_groups"]

    def create(**more):
        rule = {"security_group_id": group["id"], "direction": "ingress", "protocol": "udp"}
        return me.post(f"{V2}/security-group-rules", {"security_group_rule": rule | more})

    refused_as(create(port_range_min=0, port_range_max=0), 400, "SecurityGroupInvalidPortValue")
    assert create(remote_ip_prefix="").json()["security_group_rule"]["remote_ip_prefix"] is None


def test_the_owner_of_a_shared_network_sees_and_deletes_the_ports_of_others(cloud, me):
    guest, (network, _) = member(cloud), make_inside(me, "10.0.0.0/24")
    policy = {"object_type": "network", "object_id": network["id"], "action": "access_as_shared"}
    assert me.post(f"{V2}/rbac-policies", {"rbac_policy": policy | {"target_tenant": guest.project_id}}).ok
    mine, theirs = (f"{V2}/ports/{make_port(one, network)['id']}" for one in (me, guest))
    assert [len(one.get(f"{V2}/ports").json()["ports"]) for one in (me, guest)] == [2, 1]
    assert me.get(theirs).ok and not me.put(theirs, {"port": {"security_groups": []}}).ok
    assert (guest.delete(mine).status_code, me.delete(theirs).status_code) == (404, 204)


def test_a_full_last_page_links_to_an_empty_one(cloud, me):
    make_network(me, "paged")
    [link] = me.get(f"{V2}/networks?name=paged&limit=1").json()["networks_links"]
    assert (link["rel"], me.get(link["href"].removeprefix(cloud.url)).json()) == ("next", {"networks": []})


def test_the_prefix_lengths_of_a_subnet_pool_are_strings(me):
    pool = me.post(f"{V2}/subnetpools", {"subnetpool": {"name": "p", "prefixes": ["10.0.0.0/8"], "min_prefixlen": 24}})
    assert [pool.json()["subnetpool"][f"{kind}_prefixlen"] for kind in ("min", "default")] == ["24", "24"]
