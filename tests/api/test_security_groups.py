"""Stateless groups, address groups and the rules that new groups start with; and what hosts get of them."""

from __future__ import annotations

import pytest
from network_requests import V2, host_view, make_network, make_port, make_subnet, refused

RULES, DEFAULTS = V2 + "/security-group-rules", V2 + "/default-security-group-rules"


@pytest.fixture
def network(cloud):
    made = make_network(cloud.demo)
    make_subnet(cloud.demo, made)
    make_subnet(cloud.demo, made, "fd00::/64", ip_version=6)
    return made


def make_group(http, **more):
    answer = http.post(V2 + "/security-groups", {"security_group": {"name": "g", **more}})
    assert answer.status_code == 201, answer.text
    return answer.json()["security_group"]


def allow(http, group, **more):
    return http.post(RULES, {"security_group_rule": {"security_group_id": group["id"], "direction": "ingress", **more}})


def inward(view):
    return {rule.ethertype: (rule.remote_id, rule.remotes) for rule in view.ports[0].rules if not rule.any_remote}


def test_a_ports_groups_are_all_stateless_or_none(cloud, network):
    http = cloud.demo
    stateless, stateful = make_group(http, stateful=False)["id"], make_group(http)["id"]
    both = {"port": {"network_id": network["id"], "security_groups": [stateless, stateful]}}
    refused(http.post(V2 + "/ports", both), 409, "both stateful and stateless")
    port = make_port(http, network, security_groups=[stateless])
    assert host_view(cloud, port).ports[0].stateful is False
    refused(http.put(f"{V2}/security-groups/{stateless}", {"security_group": {"stateful": True}}), 409, "in use")
    assert http.put(f"{V2}/ports/{port['id']}", {"port": {"security_groups": [stateful]}}).ok
    assert host_view(cloud, port).ports[0].stateful is True
    assert http.put(f"{V2}/security-groups/{stateless}", {"security_group": {"stateful": True}}).ok


def test_a_server_is_not_asked_for_with_groups_of_both_kinds(cloud, compute):
    groups = [{"name": make_group(cloud.demo, stateful=stateful)["id"]} for stateful in (True, False)]
    server = {"name": "both", "imageRef": compute.image_id, "flavorRef": "42", "security_groups": groups}
    answer = cloud.demo.post("/v2.1/servers", {"server": server | {"networks": "none"}}, version="2.37")
    assert (answer.status_code, "stateless" in answer.text) == (409, True), answer.text


def test_the_pairs_of_members_count_but_not_all_addresses(cloud, network):
    http, group = cloud.demo, make_group(cloud.demo)
    assert all(allow(http, group, remote_group_id=group["id"], ethertype=kind).ok for kind in ("IPv4", "IPv6"))
    port, other = (make_port(http, network, security_groups=[group["id"]]) for _ in range(2))
    pairs = [{"ip_address": one} for one in ("0.0.0.0/0", "::/0", "10.9.0.1/32", "10.20.0.3/31", "fd00::2")]
    before = host_view(cloud, port).revision
    assert http.put(f"{V2}/ports/{other['id']}", {"port": {"allowed_address_pairs": pairs}}).ok
    view = host_view(cloud, port)
    assert view.revision > before
    assert inward(view) == {
        "IPv4": (group["id"], ("10.9.0.1", "10.20.0.2/31")),
        "IPv6": (group["id"], ("fd00::2", "fd00::3")),
    }


def test_a_rule_follows_its_address_group(cloud, network):
    http, group = cloud.demo, make_group(cloud.demo)
    made = http.post(V2 + "/address-groups", {"address_group": {"addresses": ["10.1.0.9/16", "FD01::1"]}})
    id, place = made.json()["address_group"]["id"], f"{V2}/address-groups/{made.json()['address_group']['id']}"
    assert made.json()["address_group"]["addresses"] == ["10.1.0.0/16", "fd01::1/128"]
    rule = allow(http, group, remote_address_group_id=id).json()["security_group_rule"]
    refused(allow(http, group, remote_address_group_id=id), 409, rule["id"])
    refused(allow(http, group, remote_address_group_id=id, remote_ip_prefix="10.0.0.0/8"), 400, "Only one")
    refused(allow(cloud.stranger, make_group(cloud.stranger), remote_address_group_id=id), 404, id)
    port = make_port(http, network, security_groups=[group["id"]])
    before = host_view(cloud, port).revision
    assert http.put(place + "/add_addresses", {"addresses": ["10.1.2.3", "10.2.0.1"]}).ok
    view = host_view(cloud, port)
    assert (inward(view), view.revision > before) == ({"IPv4": (id, ("10.1.0.0/16", "10.2.0.1"))}, True)
    refused(http.put(place + "/add_addresses", {"addresses": ["10.2.0.1/32"]}), 400, "already")
    refused(http.put(place + "/remove_addresses", {"addresses": ["10.3.0.1"]}), 404, "10.3.0.1")
    assert http.put(place + "/remove_addresses", {"addresses": ["10.1.0.0/16", "10.1.2.3", "10.2.0.1"]}).ok
    assert inward(host_view(cloud, port)) == {"IPv4": (id, ())}
    refused(http.delete(place), 409, "in use")
    assert http.delete(f"{RULES}/{rule['id']}").ok and http.delete(place).ok


def test_new_groups_start_with_the_rules_that_an_admin_chose(cloud):
    assert len(cloud.demo.get(DEFAULTS + "?remote_group_id=PARENT").json()["default_security_group_rules"]) == 2
    ping = {"direction": "ingress", "protocol": "icmp", "port_range_min": 8, "remote_group_id": "PARENT"}
    body = {"default_security_group_rule": ping}
    assert cloud.demo.post(DEFAULTS, body).status_code == 403
    made = cloud.admin.post(DEFAULTS, body).json()["default_security_group_rule"]
    refused(cloud.admin.post(DEFAULTS, body), 409, made["id"])
    refused(cloud.admin.post(DEFAULTS, {"default_security_group_rule": ping | {"port_range_min": 256}}), 400, "ICMP")
    group = make_group(cloud.stranger)
    [rule] = [one for one in group["security_group_rules"] if one["direction"] == "ingress"]
    assert (rule["protocol"], rule["port_range_min"], rule["remote_group_id"]) == ("icmp", 8, group["id"])
    assert cloud.admin.delete(f"{DEFAULTS}/{made['id']}").status_code == 204
    assert len(make_group(cloud.stranger)["security_group_rules"]) == 2
