"""Networks that are shared with single projects, subnets that are cut from pools, and a network for who has none."""

from __future__ import annotations

import pytest
from network_requests import V2, make_network, make_port, make_subnet, refused


def share(http, network, target, **more):
    body = {"object_type": "network", "object_id": network["id"], "action": "access_as_shared", "target_tenant": target}
    return http.post(V2 + "/rbac-policies", {"rbac_policy": body | more})


def make_pool(http, *prefixes, **more):
    return http.post(V2 + "/subnetpools", {"subnetpool": {"prefixes": prefixes, **more}})


def cut(http, **more):
    return http.post(V2 + "/subnets", {"subnet": {"network_id": make_network(http)["id"], "ip_version": 4, **more}})


def test_a_network_is_shared_with_one_project_until_that_has_left_it(cloud, compute):
    friend, network = cloud.new_user("friend", "friend", "member"), make_network(cloud.demo, "lent")
    subnet, place = make_subnet(cloud.demo, network), f"{V2}/networks/{network['id']}"
    assert friend.get(place).status_code == 404
    policy = f"{V2}/rbac-policies/{share(cloud.demo, network, friend.project_id).json()['rbac_policy']['id']}"
    refused(share(cloud.demo, network, friend.project_id), 409, "already exists")
    assert friend.get(place).json()["network"]["shared"] and friend.get(f"{V2}/subnets/{subnet['id']}").ok
    assert network["id"] in friend.get(V2 + "/networks?shared=true").text
    assert cloud.stranger.get(place).status_code == friend.get(policy).status_code == 404
    refused(share(friend, network, cloud.stranger.project_id), 403, "another project")
    refused(share(cloud.demo, network, "*"), 403, "target_tenant")
    refused(cloud.demo.put(policy, {"rbac_policy": {"target_tenant": "*"}}), 403, "target_tenant")
    refused(share(cloud.demo, network, "x", object_type="address_scope"), 400, "object_type")
    server = compute.boot("guest", friend, networks=[{"uuid": network["id"]}])
    refused(cloud.demo.delete(policy), 409, "delete their ports first")
    refused(cloud.demo.put(policy, {"rbac_policy": {"target_tenant": "other"}}), 409, "delete their ports first")
    friend.delete(f"/v2.1/servers/{server}")
    compute.rest()
    assert cloud.demo.put(policy, {"rbac_policy": {"target_tenant": "other"}}).ok and not friend.get(place).ok
    assert cloud.demo.delete(place).ok and cloud.demo.get(policy).status_code == 404


def test_shared_and_a_policy_for_all_are_one_thing(cloud):
    network = make_network(cloud.admin, "for all", shared=True)
    place, listed = f"{V2}/networks/{network['id']}", f"{V2}/rbac-policies?object_id={network['id']}"
    [policy] = cloud.admin.get(listed).json()["rbac_policies"]
    port = make_port(cloud.demo, network)
    refused(cloud.admin.delete(f"{V2}/rbac-policies/{policy['id']}"), 409, "Multiple tenants")
    narrowed = {"rbac_policy": {"target_tenant": cloud.demo.project_id}}
    assert policy["target_tenant"] == "*" and cloud.admin.put(f"{V2}/rbac-policies/{policy['id']}", narrowed).ok
    assert not cloud.admin.get(place).json()["network"]["shared"] and not cloud.stranger.get(place).ok
    assert share(cloud.admin, network, "*").ok and cloud.stranger.get(place).ok
    assert cloud.admin.put(place, {"network": {"shared": False}}).ok
    assert len(cloud.admin.get(listed).json()["rbac_policies"]) == 1
    assert cloud.demo.delete(f"{V2}/ports/{port['id']}").ok and cloud.admin.delete(place).ok


def test_subnets_of_a_pool_never_overlap(cloud):
    pool = make_pool(cloud.demo, "10.8.1.0/24", "10.8.0.0/24", min_prefixlen=24, default_quota=450).json()["subnetpool"]
    assert (pool["prefixes"], pool["default_prefixlen"]) == (["10.8.0.0/23"], "24")
    of, place = {"subnetpool_id": pool["id"]}, f"{V2}/subnetpools/{pool['id']}"
    asked = ({"cidr": "10.8.0.64/26"}, {}, {"prefixlen": 26})
    made = [cut(cloud.demo, **of, **more).json()["subnet"] for more in asked]
    assert [one["cidr"] for one in made] == ["10.8.0.64/26", "10.8.1.0/24", "10.8.0.0/26"]
    refused(cut(cloud.demo, **of, cidr="10.8.0.96/27"), 409, "is not free")
    refused(cut(cloud.demo, **of, prefixlen=25), 409, "quota")
    refused(cut(cloud.demo, **of, cidr="10.9.0.0/28"), 400, "not within")
    refused(cut(cloud.demo, **of, prefixlen=16), 400, "prefixlen")
    refused(cut(cloud.stranger, **of), 404, pool["id"])
    refused(cut(cloud.demo), 400, "cidr")
    refused(cloud.demo.put(place, {"subnetpool": {"prefixes": ["10.8.0.0/24"]}}), 400, "must include all existing")
    refused(cloud.demo.put(place + "/remove_prefixes", {"prefixes": ["10.8.1.0/25"]}), 409, "in use")
    left = cloud.demo.put(place + "/remove_prefixes", {"prefixes": ["10.8.0.128/25"]}).json()["prefixes"]
    assert left == ["10.8.0.0/25", "10.8.1.0/24"]
    refused(cut(cloud.demo, **of, prefixlen=28), 409, "no /28 is free")
    assert cloud.demo.put(place + "/add_prefixes", {"prefixes": ["10.7.0.0/28"]}).ok
    refused(cloud.demo.delete(place), 400, "it has subnets")
    assert all(cloud.demo.delete(f"{V2}/subnets/{one['id']}").ok for one in made) and cloud.demo.delete(place).ok


@pytest.mark.parametrize(
    ("prefix", "more", "code", "word"),
    [
        ("169.0.0.0/8", {}, 400, "metadata"),
        ("10.0.0.0/16", {"min_prefixlen": 24, "default_prefixlen": 20}, 400, "default_prefixlen"),
        ("10.0.0.0/16", {"shared": True}, 403, "shared"),
        ("10.0.0.0/16", {"is_default": True}, 403, "is_default"),
    ],
)
def test_a_pool_that_cannot_be_is_refused(cloud, prefix, more, code, word):
    refused(make_pool(cloud.demo, prefix, **more), code, word)


def test_who_has_no_network_gets_one_of_their_own_and_not_a_strangers(cloud, compute):
    cloud.admin.put(f"{V2}/networks/{compute.network_id}", {"network": {"shared": False}})
    new, trap = cloud.new_user("new", "new", "member"), make_network(cloud.stranger, "trap")
    make_subnet(cloud.stranger, trap)
    assert share(cloud.stranger, trap, new.project_id).ok
    topology, quota = (f"{V2}/{path}/{new.project_id}" for path in ("auto-allocated-topology", "quotas"))
    cloud.admin.put(quota, {"quota": {"subnet": 0}})
    assert new.post("/v2.1/servers", compute.body("no", "auto"), version="2.37").status_code == 403
    cloud.admin.delete(quota)
    assert new.get(topology + "?fields=dry-run").ok and len(new.get(V2 + "/networks").json()["networks"]) == 1
    servers = [compute.boot(name, new, networks="auto") for name in ("first", "second")]
    [address] = compute.wait(servers[1], "ACTIVE", new)["addresses"]["auto_allocated_network"]
    assert address["addr"] == "10.79.0.3" and cloud.stranger.get(topology).status_code == 403
    refused(new.delete(topology), 409, "ports")
    for server in servers:
        new.delete(f"/v2.1/servers/{server}")
    compute.rest()
    assert new.delete(topology).ok
    assert make_pool(cloud.admin, "10.200.0.0/16", default_prefixlen=26, shared=True, is_default=True).ok
    network = new.get(topology).json()["auto_allocated_topology"]["id"]
    assert new.get(f"{V2}/subnets?network_id={network}").json()["subnets"][0]["cidr"] == "10.200.0.0/26"
