"""The rules of the Load Balancer API, and the views that its hosts receive."""

from functools import partial

import pytest

from nova0.controller import tls
from nova0.controller.balancer import change, consistency, placement, service, validation
from nova0.controller.balancer.api.v2 import views as api_views
from nova0.controller.db import store
from nova0.controller.network import views
from nova0.objects.network.balancers import MAX_PARTS
from tests.operations import balancers
from tests.operations.balancers import MONITOR, NETWORK, POOL, member

api, admin = balancers.api, balancers.admin
RULE = {"type": "PATH", "compare_type": "STARTS_WITH", "value": "/api"}
HOSTILE = ("a\nlisten x", "a\rb", "a\0b", "\u2028", "x" * 3000)


def test_a_populated_load_balancer_reaches_its_host_without_the_disabled_parts(api):
    rules = [RULE, RULE | {"admin_state_up": False}]
    policies = [{"action": "REDIRECT_TO_POOL", "redirect_pool": {"name": "api"}, "rules": rules}, {"action": "REJECT"}]
    headers = {"X-Forwarded-For": "True", "X-Forwarded-Port": "false"}
    made = api.create(
        provider="amphora",
        pools=[POOL | {"name": "api", "members": [member(1), member(2, admin_state_up=False)]}],
        listeners=[
            {"protocol": "HTTP", "protocol_port": "80", "l7policies": policies, "insert_headers": headers},
            {"protocol": "UDP", "protocol_port": 80, "admin_state_up": False},
        ],
    )
    view = api.view(made)
    [listener], [pool] = view.listeners, view.pools
    assert (view.vips, view.port_ids) == ((made["vip_address"],), (made["vip_port_id"],))
    assert [(one.redirect_pool_id, len(one.rules)) for one in listener.policies] == [(pool.id, 1)]
    assert listener.headers == ("X-Forwarded-For",) and [one.address for one in pool.members] == ["192.0.2.1"]
    api.refused(409, "in use by an L7 policy", "DELETE", f"pools/{pool.id}")
    api.refused(400, "cascade", "DELETE", f"loadbalancers/{made['id']}")
    api("PUT", f"pools/{pool.id}", pool={"admin_state_up": False})
    assert api.view(made).pools[0].members == ()
    api("PUT", f"loadbalancers/{made['id']}", loadbalancer={"admin_state_up": False})
    assert api.view(made).listeners == () and api.show(made)["operating_status"] == "OFFLINE"


def test_invalid_settings_are_refused_by_name(api):
    made = api.create()
    listener_id, pool_id = made["listeners"][0]["id"], made["pools"][0]["id"]
    listener = {"loadbalancer_id": made["id"], "protocol": "TCP", "protocol_port": 81}
    for status, words, values in [
        (409, "TCP port 80", {"protocol_port": 80}),
        (501, "SCTP", {"protocol": "SCTP"}),
        (400, "colour", {"colour": "red"}),
        (400, "insert_headers", {"insert_headers": {"X-Forwarded-For": "true"}}),
        (400, "default_tls_container_ref", {"protocol": "TERMINATED_HTTPS"}),
        (400, "IP version", {"allowed_cidrs": ["::/0"]}),
        (400, "cannot use", {"protocol": "UDP", "default_pool_id": pool_id}),
        (400, "L7 policy", {"l7policies": [{"action": "REJECT"}]}),
        (400, "wrong type", {"l7policies": "x"}),
        (404, "pool", {"default_pool_id": api.create()["pools"][0]["id"]}),
    ]:
        api.refused(status, words, "POST", "listeners", listener=listener | values)
    api.refused(400, "cannot be changed", "PUT", f"listeners/{listener_id}", listener={"protocol_port": 8})
    for name, value in {"tls_ciphers": "ROT13", "tls_versions": ["TLSv1", "TLSv1.3"]}.items():
        api.refused(400, name, "PUT", f"pools/{pool_id}", pool={"tls_enabled": True, name: value})
    api.refused(409, "default pool", "POST", "pools", pool=POOL | {"listener_id": listener_id})
    api.refused(409, "health monitor", "POST", "healthmonitors", healthmonitor=MONITOR | {"pool_id": pool_id})
    api.refused(409, "Another member", "POST", f"pools/{pool_id}/members", member=member(1))
    api.refused(501, "amphorae", "GET", "/load-balancer/v2/octavia/amphorae")
    rules = [RULE | {"compare_type": "REGEX", "value": "("}]
    api.refused(
        400, "regular", "POST", "l7policies", l7policy={"listener_id": listener_id, "action": "REJECT", "rules": rules}
    )


def test_no_text_with_a_line_break_is_accepted(api):
    made = api.create()
    pool, policy = POOL | {"loadbalancer_id": made["id"]}, {"listener_id": made["listeners"][0]["id"]}
    for text in HOSTILE:
        for name, values in {
            "cookie_name": {"session_persistence": {"type": "APP_COOKIE", "cookie_name": text}},
            "url_path": {"healthmonitor": MONITOR | {"type": "HTTP", "url_path": f"/{text}"}},
            "domain_name": {"healthmonitor": MONITOR | {"type": "HTTP", "http_version": 1.1, "domain_name": text}},
            "tls_ciphers": {"tls_enabled": True, "tls_ciphers": text},
        }.items():
            api.refused(400, name, "POST", "pools", pool=pool | values)
        for name, values in {
            "redirect_url": {"action": "REDIRECT_TO_URL", "redirect_url": f"http://{text}"},
            "value": {"action": "REJECT", "rules": [RULE | {"value": text}]},
            "key": {"action": "REJECT", "rules": [RULE | {"type": "HEADER", "key": text}]},
        }.items():
            api.refused(400, name, "POST", "l7policies", l7policy=policy | values)


def test_a_member_cannot_be_a_host_or_in_another_projects_network(api, admin, monkeypatch):
    made, foreign = api.create(), admin.subnet()
    path = f"pools/{made['pools'][0]['id']}/members"
    resources = api.world.machines["lab2"].resources
    monkeypatch.setattr(resources, "_ipv4_addresses", lambda: ["198.51.100.7"])
    resources.report()
    assert "198.51.100.7" in api.view(api.create()).host_addresses
    for address in (
        "127.0.0.1",
        "0.0.0.1",
        "169.254.0.7",
        "::1",
        "::ffff:7f00:1",
        "fe80::1",
        "198.51.100.7",
        made["vip_address"],
    ):
        api.refused(400, address, "POST", path, member=member(3, address=address))
        api.refused(400, address, "POST", path, member=member(3, monitor_address=address))
    api.refused(400, "could not be found", "POST", path, member=member(3, subnet_id=foreign["id"]))
    api.refused(400, "could not be found", "POST", "loadbalancers", loadbalancer={"vip_subnet_id": foreign["id"]})
    other = admin.create(vip_subnet_id=foreign["id"])
    api.refused(400, "no port", "POST", "loadbalancers", loadbalancer={"vip_port_id": other["vip_port_id"]})
    api.refused(403, "another project", "PUT", f"pools/{other['pools'][0]['id']}/members", members=[])
    api.refused(404, "member", "DELETE", f"{path}/{other['pools'][0]['members'][0]['id']}")


@pytest.mark.postgresql
def test_it_has_an_address_in_each_members_subnet_only_while_that_is_needed(api):
    first, far = api.subnet(), api.subnet()
    near, made = api.subnet(first["network_id"]), api.create(vip_subnet_id=first["id"])
    path, kept = f"pools/{made['pools'][0]['id']}/members", made["pools"][0]["members"][0]["id"]

    def subnets():
        return [
            {ip["subnet_id"] for ip in api("GET", f"{NETWORK}/ports/{id}")["fixed_ips"]}
            for id in api.view(made).port_ids
        ]

    api("PUT", path, members=[member(1, weight=3), member(3, subnet_id=near["id"])])
    api("PUT", f"{path}?additive_only=true", members=[member(4, subnet_id=far["id"])])
    assert subnets() == [{first["id"], near["id"]}, {far["id"]}]
    assert [(one["id"] == kept, one["weight"]) for one in api("GET", path)] == [(True, 3), (False, 1), (False, 1)]
    api.refused(400, "overlapping", "POST", path, member=member(5, subnet_id=api.subnet(cidr=far["cidr"])["id"]))
    api("PUT", path, members=[])
    assert subnets() == [{first["id"]}]
    api("DELETE", f"{NETWORK}/networks/{far['network_id']}")


def test_a_users_port_admits_clients_and_returns_to_the_user(api, world):
    subnet = api.subnet()
    port = api("POST", f"{NETWORK}/ports", port={"network_id": subnet["network_id"]})
    six = api.subnet(subnet["network_id"], "fd00:77::/64")
    made, path = (
        api.create(vip_port_id=port["id"], additional_vips=[{"subnet_id": six["id"]}]),
        f"{NETWORK}/ports/{port['id']}",
    )

    def admits_everyone():
        host = api.host(made)
        [bound] = world.store.read(lambda: views.view(port["network_id"], host)).ports
        return any(one.direction == "ingress" and one.any_remote for one in bound.rules)

    assert admits_everyone() and len(api.view(made).vips) == 2
    api.refused(409, "load_balancer", "DELETE", path)
    api.refused(409, "in use by load balancer", "PUT", path, port={"fixed_ips": []})
    api.refused(
        409, "in use", "POST", "loadbalancers", loadbalancer={"vip_port_id": port["id"], "vip_subnet_id": six["id"]}
    )
    for groups in (port["security_groups"], []):
        api("PUT", f"loadbalancers/{made['id']}", loadbalancer={"vip_sg_ids": groups})
        assert admits_everyone() != bool(groups)
    api("DELETE", f"loadbalancers/{made['id']}?cascade=true")
    after = api("GET", path)
    assert (after["device_id"], after["status"], after["security_groups"]) == ("", "DOWN", port["security_groups"])
    api("DELETE", path)


def test_policies_keep_consecutive_positions_and_lose_the_targets_of_other_actions(api):
    values = {
        "listener_id": api.create()["listeners"][0]["id"],
        "action": "REDIRECT_TO_URL",
        "redirect_url": "http://a",
    }
    a, b, _ = (api("POST", "l7policies", l7policy=values | {"name": name})["id"] for name in "abc")
    changed = api("PUT", f"l7policies/{a}", l7policy={"position": 9, "action": "REJECT"})
    assert (changed["position"], changed["redirect_url"], changed["redirect_http_code"]) == (3, None, None)
    api("DELETE", f"l7policies/{b}")
    assert api("GET", "l7policies?sort=position&fields=name,position") == [
        {"name": "c", "position": 1},
        {"name": "a", "position": 2},
    ]


@pytest.mark.postgresql
def test_lists_are_filtered_and_paged(api):
    made = [api.create(name=name, tags=list(name)) for name in ("b", "ab", "a")]
    for query, names in {
        "": "b ab a",
        "name=a": "a",
        "tags=a,b": "ab",
        "not-tags-any=a": "b",
        "sort=name:asc&limit=2": "a ab",
        f"limit=1&marker={made[0]['id']}": "ab",
        "admin_state_up=false": "",
    }.items():
        assert [one["name"] for one in api("GET", f"loadbalancers?{query}")] == names.split()
    assert len(api("GET", f"pools?loadbalancer_id={made[0]['id']}")) == 1
    api.refused(400, "colour", "GET", "pools?colour=red")


def test_a_page_formats_only_its_own_pools(api, monkeypatch):
    made = [api.create(pools=[POOL | {"name": f"{name}{number}"} for number in range(3)]) for name in "ab"]
    monkeypatch.setattr(service, "PARTS_PER_READ", 1)
    ids, formatted, resource = [one["id"] for one in api("GET", "pools")], set(), api_views.resource
    assert ids == [pool["id"] for one in made for pool in one["pools"]]
    monkeypatch.setattr(api_views, "resource", lambda *args: formatted.add(args[2].id) or resource(*args))
    assert [one["id"] for one in api("GET", f"pools?limit=2&marker={ids[2]}")] == ids[3:5]
    assert formatted == set(ids[2:6])
    assert [one["id"] for one in api("GET", f"pools?limit=2&marker={ids[5]}&page_reverse=true")] == ids[3:5]
    assert [one["name"] for one in api("GET", "pools?limit=1&name=b2")] == ["b2"]


def test_expressions_and_ciphers_are_checked_outside_transactions(api, monkeypatch):
    def record(function, *args):
        in_transaction.append(store._running.get(None) is not None)
        return function(*args)

    in_transaction = []
    for name in ("_check_expression", "_check_ciphers"):
        monkeypatch.setattr(validation, name, partial(record, getattr(validation, name)))
    rules = [RULE | {"compare_type": "REGEX", "value": "^/(?!api)"}, RULE | {"value": "("}]
    pool = POOL | {"tls_enabled": True, "tls_ciphers": "AES256"}
    policy = {"action": "REDIRECT_TO_POOL", "redirect_pool": pool, "rules": rules}
    made = api.create(pools=[pool], listeners=[{"protocol": "HTTP", "protocol_port": 80, "l7policies": [policy]}])
    [policy] = made["listeners"][0]["l7policies"]
    regex, plain = (f"l7policies/{policy['id']}/rules/{one['id']}" for one in policy["rules"])
    api.refused(400, "regular expression", "PUT", plain, rule={"compare_type": "REGEX"})
    api.refused(400, "regular expression", "PUT", regex, rule={"value": r"(?i)[\x00-\uffff]"})
    assert in_transaction == [False] * 4


@pytest.mark.full
def test_the_largest_load_balancer_keeps_the_limit_on_the_writers_time(api):
    rules = [RULE | {"compare_type": "REGEX", "value": f"(?i){number}" + r"[\0-\xff]" * 25} for number in range(48)]
    listener = {"protocol": "HTTP", "protocol_port": 80, "l7policies": [{"action": "REJECT", "rules": rules}] * 18}
    assert len(api.create(listeners=[listener], pools=[POOL | {"tls_enabled": True}] * 1000)["pools"]) == 1000


def test_the_subnets_of_a_load_balancer_are_limited(api):
    members = [member(number, subnet_id=api.subnet()["id"]) for number in range(1, 17)]
    api.refused(400, "16 subnets", "PUT", f"pools/{api.create()['pools'][0]['id']}/members", members=members)


@pytest.mark.parametrize(
    ("limit", "value", "words"), [("SERVICE_VERSION", 999, "upgrade"), ("MAX_BALANCERS", 0, "already runs")]
)
def test_an_old_or_full_host_gets_no_load_balancer(api, monkeypatch, limit, value, words):
    monkeypatch.setattr(placement, limit, value)
    api.refused(409, words, "POST", "loadbalancers", loadbalancer={"vip_network_id": api.world.network})


def test_quotas_and_limits_count_nested_parts(api, admin, monkeypatch):
    made = api.create()
    quota, members = f"quotas/{made['project_id']}", f"pools/{made['pools'][0]['id']}/members"
    assert admin("PUT", quota, quota={"member": "1", "load_balancer": 1})["loadbalancer"] == 1
    api.refused(403, "Quota", "POST", "loadbalancers", loadbalancer={"vip_subnet_id": made["vip_subnet_id"]})
    api.refused(403, "Quota", "POST", "pools", pool=POOL | {"loadbalancer_id": made["id"], "members": [member(1)]})
    api("PUT", members, members=[member(3), member(4)])  # A project above its quota can still replace members.
    admin("DELETE", quota)
    assert api("GET", quota) == api("GET", "quotas/defaults")
    api.refused(400, "at most", "PUT", members, members=[{}] * (MAX_PARTS + 1))
    policy = {"action": "REJECT", "listener_id": made["listeners"][0]["id"]}
    api.refused(409, "50 rules", "POST", "l7policies", l7policy=policy | {"rules": [RULE] * 51})
    listener = {"loadbalancer_id": made["id"], "protocol": "HTTP", "protocol_port": 81}
    api.refused(403, "100 L7", "POST", "listeners", listener=listener | {"l7policies": [{"action": "REJECT"}] * 101})
    api.refused(
        400, "64 secrets", "POST", "listeners", listener=listener | {"sni_container_refs": [*map(str, range(65))]}
    )
    monkeypatch.setattr(consistency, "MAX_PATHS", 2)
    api.refused(409, "combinations", "POST", members, member=member(5))
    monkeypatch.setattr(change, "MAX_PARTS", 5)
    api.refused(403, "limit", "POST", members, member=member(5))


def test_an_overview_opens_the_firewalls_only_for_its_members(api, world):
    servers, ports = [world.boot(), world.boot()], [{"protocol": "TCP", "port": 80, "member_port": 8080}]
    values = {"name": "web", "servers": servers, "ports": ports}

    def rules():
        return world.sql("SELECT remote_ip_prefix FROM security_group_rule WHERE port_range_min = 8080")

    api.refused(404, "LAN is not set up", "POST", "overviews", overview=values | {"lan": True})
    made = api("POST", "overviews", overview=values)
    assert [one["server_id"] for one in made["members"]] == servers and rules() == [(f"{made['vip_address']}/32",)] * 2
    assert api("PUT", f"overviews/{made['id']}", overview={"remove": servers})["members"] == rules() == []
    assert len(api("PUT", f"overviews/{made['id']}", overview={"add": servers[1:]})["members"]) == len(rules()) == 1
    api("DELETE", f"loadbalancers/{made['id']}?cascade=true")
    assert rules() == []


def test_a_takeover_needs_no_secret_and_the_copies_are_encrypted(api, admin, world, tmp_path):
    files = [tls.ensure(tmp_path / name, [f"{name}.test"]) for name in "ab"]
    bodies = [
        {"payload": one.certificate.read_text() + one.key.read_text(), "payload_content_type": "text/plain"}
        for one in files
    ]
    paths = [api("POST", "/key-manager/v1/secrets", **one).removeprefix(world.url) for one in bodies]
    listener = {"protocol": "TERMINATED_HTTPS", "protocol_port": 443, "sni_container_refs": paths}
    values = {"vip_network_id": world.network, "listeners": [listener]}
    admin.refused(400, "You may not use", "POST", "loadbalancers", loadbalancer=values)
    made = api.create(listeners=[listener | {"default_tls_container_ref": paths[1]}])
    for path in paths:
        api("DELETE", path)
    admin("PUT", f"loadbalancers/{made['id']}/failover")
    view = api.view(made)
    assert view.listeners[0].tls.certificates == (bodies[1]["payload"], bodies[0]["payload"])
    api("PUT", f"listeners/{view.listeners[0].id}", listener={"sni_container_refs": []})
    [(sealed,)] = world.sql("SELECT sealed FROM balancer_certificate")
    assert "PRIVATE" not in f"{sealed}{view}"


@pytest.mark.full
def test_every_attribute_refuses_odd_values_or_passes_them_to_the_host(api):
    made = api.create()
    [listener], [pool] = made["listeners"], made["pools"]
    policy = api("POST", "l7policies", l7policy={"listener_id": listener["id"], "action": "REJECT", "rules": [RULE]})
    for key, path in {
        "rule": f"l7policies/{policy['id']}/rules/{policy['rules'][0]['id']}",
        "l7policy": f"l7policies/{policy['id']}",
        "member": f"pools/{pool['id']}/members/{pool['members'][0]['id']}",
        "healthmonitor": f"healthmonitors/{pool['healthmonitor_id']}",
        "pool": f"pools/{pool['id']}",
        "listener": f"listeners/{listener['id']}",
        "loadbalancer": f"loadbalancers/{made['id']}",
    }.items():
        for name in api("GET", path):
            for value in (0, -2, 1 << 63, 0.5, True, "nan", "ü", [None], [[]], {}, {"type": []}, None):
                answer = api.request("PUT", path, {key: {name: value}})
                assert answer.status_code in (200, 400), (key, name, value, answer.text)
                if answer.ok:
                    api.wait(made)


def test_a_batch_update_clears_the_monitor_port_that_it_omits(api):
    path = f"pools/{api.create()['pools'][0]['id']}/members"
    for more in ({"monitor_port": 32000}, {}):
        api("PUT", path, members=[member(1, **more)])
        assert [one["monitor_port"] for one in api("GET", path)] == [more.get("monitor_port")]


def test_another_project_is_refused_whatever_secret_it_names(api, admin):
    other = admin.create()
    secret, listener_id = {"default_tls_container_ref": "missing"}, other["listeners"][0]["id"]
    api.refused(403, "another project", "POST", "listeners", listener=secret | {"loadbalancer_id": other["id"]})
    api.refused(403, "another project", "PUT", f"listeners/{listener_id}", listener=secret)
    api.refused(403, "another project", "POST", "pools", pool={"listener_id": listener_id, "tls_container_ref": "x"})
