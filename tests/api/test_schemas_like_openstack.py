"""Verify that values which the original services accept are accepted here and have the same effect."""

import uuid

import pytest
from identity_requests import V3, ask_token, by_password, make, member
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
)
from served import PASSWORD
from volume_requests import V
from volume_requests import make as make_volume

from nova0.controller.db.identity_tables import UserRow

DOMAIN_ID = "d" * 32


def result(answer):
    """Return the resource or the list in a successful response."""
    assert answer.ok, answer.text
    return next(iter(answer.json().values()))


@pytest.mark.parametrize(
    ("path", "kind", "sent", "shown"),
    [
        ("/v2.1/os-keypairs", "keypair", {"name": "key", "user_id": ""}, {}),
        (f"{V}/types", "volume_type", {"name": "null", "extra_specs": {"a:b": None}}, {"extra_specs": {"a:b": ""}}),
        (f"{V}/qos-specs", "qos_specs", {"name": "null", "key": None, "zero": 0}, {"specs": {"key": "", "zero": "0"}}),
        (f"{V3}/regions", "region", {"id": None}, {}),
        (f"{V3}/regions", "region", {"id": ""}, {}),
        (f"{V3}/users", "user", {"name": "no-password", "password": ""}, {}),
        (f"{V3}/domains", "domain", {"name": "explicit", "explicit_domain_id": DOMAIN_ID}, {"id": DOMAIN_ID}),
        (f"{V2}/address-groups", "address_group", {"addresses": None}, {"addresses": []}),
        (f"{V2}/security-groups", "security_group", {}, {"name": ""}),
        (f"{V2}/security-groups", "security_group", {"name": ""}, {"name": ""}),
        (f"{V2}/networks", "network", {"qinq": False}, {}),
        (f"{V2}/routers", "router", {"enable_default_route_bfd": False, "enable_default_route_ecmp": False}, {}),
        (f"{V}/types", "volume_type", {"name": "f", "os-volume-type-access:is_public": "f"}, {"is_public": False}),
        (f"{V}/types", "volume_type", {"name": "y", "os-volume-type-access:is_public": "y"}, {"is_public": True}),
    ],
)
def test_create(cloud, path, kind, sent, shown):
    assert shown.items() <= result(cloud.admin.post(path, {kind: sent}, version="2.10")).items()


@pytest.mark.parametrize(
    "path",
    [
        *(f"{V3}/users?{name}=other" for name in ("idp_id", "protocol_id", "unique_id")),
        *(f"{V2}/networks?{name}=true" for name in ("vlan_transparent", "qinq", "pvlan")),
        f"{V}/types?description=other",
    ],
)
def test_a_filter_that_matches_nothing(cloud, path):
    assert result(cloud.admin.get(path)) == []


def test_a_server_with_a_one_letter_host_name_and_an_unnamed_security_group(compute):
    http = compute.cloud.demo
    group = result(http.post(f"{V2}/security-groups", {"security_group": {}}))
    port = make_port(http, make_inside(http, "10.31.0.0/24")[0], security_groups=[group["id"]])
    server = compute.boot("short", version="2.94", hostname="a", networks=[{"port": port["id"]}])
    assert compute.told(server).hostname == "a"


def test_an_empty_cidr_in_a_compute_rule_means_any_address(cloud):
    group = result(cloud.demo.post(f"{V2}/security-groups", {"security_group": {"name": "open"}}))
    rule = {"parent_group_id": group["id"], "ip_protocol": "tcp", "from_port": 22, "to_port": 22, "cidr": ""}
    answer = cloud.demo.post("/v2.1/os-security-group-rules", {"security_group_rule": rule})
    assert result(answer)["ip_range"] == {"cidr": "0.0.0.0/0"}


def test_one_letter_booleans_of_block_storage(compute):
    http, version = compute.cloud.demo, {"OpenStack-API-Version": "volume 3.66"}  # This version refuses force=false.
    volume = make_volume(http, size=1)
    for force, status in (("n", 400), ("y", 202)):
        answer = http.post(f"{V}/snapshots", {"snapshot": {"volume_id": volume, "force": force}}, headers=version)
        assert answer.status_code == status, answer.text


def test_a_login_with_empty_ids_uses_the_names(cloud):
    demo = {"id": "", "name": "demo", "domain": {"id": "default", "name": ""}}
    proof = {"password": {"user": demo | {"password": PASSWORD}}}
    assert result(ask_token(cloud, proof, {"project": demo}))["project"]["id"] == cloud.demo.project_id
    assert ask_token(cloud, proof, {"project": {"id": ""}}).status_code in (400, 401)


def test_null_parts_of_an_ec2_request_reach_the_credential_check(cloud):
    signed = {"access": "a", "signature": "s", "headers": None, "params": None, "body_hash": None}
    assert cloud.admin.post(f"{V3}/ec2tokens", {"credentials": signed}).status_code == 401


@pytest.mark.parametrize(
    ("sent", "status"), [({"password": None}, 200), ({"password": ""}, 400), ({"federated": [{"idp_id": "a"}]}, 400)]
)
def test_a_user_update_does_not_remove_the_password(cloud, sent, status):
    user = member(cloud)
    assert cloud.admin.patch(f"{V3}/users/{user.user_id}", {"user": sent}).status_code == status
    assert ask_token(cloud, by_password(user.user_id, PASSWORD)).ok


def test_a_subnet_from_a_pool_may_have_a_null_cidr(cloud):
    pool = result(cloud.demo.post(f"{V2}/subnetpools", {"subnetpool": {"name": "p", "prefixes": ["10.34.0.0/16"]}}))
    subnet = make_subnet(cloud.demo, make_network(cloud.demo), None, subnetpool_id=pool["id"], prefixlen=24)
    assert subnet["cidr"] == "10.34.0.0/24"


def test_an_encryption_update_may_leave_the_provider_empty(cloud):
    kind = result(cloud.admin.post(f"{V}/types", {"volume_type": {"name": "secret"}}))
    path = f"{V}/types/{kind['id']}/encryption"
    assert cloud.admin.post(path, {"encryption": {"provider": "luks", "control_location": "front-end"}}).ok
    assert cloud.admin.put(f"{path}/provider", {"encryption": {"provider": "", "key_size": "256"}}).ok
    assert {"provider": "luks", "key_size": 256}.items() <= cloud.admin.get(path).json().items()


@pytest.mark.parametrize("kind", ["project", "domain"])
def test_a_null_description_clears_the_description(cloud, kind):
    path = f"{V3}/{kind}s/{make(cloud.admin, kind, description='old')}"
    assert result(cloud.admin.patch(path, {kind: {"enabled": True}}))["description"] == "old"
    assert result(cloud.admin.patch(path, {kind: {"description": None}}))["description"] == ""


def test_an_explicit_domain_id_must_be_valid_and_unused(cloud):
    for id, status in ((make(cloud.admin, "project"), 409), (make(cloud.admin, "domain"), 409), ("a/b", 400)):
        answer = cloud.admin.post(f"{V3}/domains", {"domain": {"name": uuid.uuid4().hex, "explicit_domain_id": id}})
        assert answer.status_code == status and "explicit_domain_id" in answer.text


def test_users_are_filtered_by_password_expiry(cloud):
    user, group = make(cloud.admin, "user"), make(cloud.admin, "group")
    cloud.admin.put(f"{V3}/groups/{group}/users/{user}")
    cloud.store.write(lambda: UserRow.change({"id": user}, password_expires_at=60.5))
    for path in (f"{V3}/users", f"{V3}/groups/{group}/users"):
        for prefix, expected in (("", [user]), ("lte:", [user]), ("lt:", []), ("neq:", [])):
            found = result(cloud.admin.get(f"{path}?password_expires_at={prefix}1970-01-01T00:01:00Z"))
            assert [one["id"] for one in found] == expected
        assert cloud.admin.get(f"{path}?password_expires_at=lt:soon").status_code == 400


def test_a_null_mac_address_generates_one(cloud):
    port = make_port(cloud.demo, make_inside(cloud.demo, "10.32.0.0/24")[0], mac_address=None)
    path, body = f"{V2}/ports/{port['id']}", {"port": {"mac_address": None}}
    assert result(cloud.demo.put(path, body))["mac_address"] not in (None, port["mac_address"])
    host_view(cloud, port)
    refused(cloud.demo.put(path, body), 409, "mac_address")


def test_a_network_update_may_repeat_the_provider_attributes(cloud):
    path = f"{V2}/networks/{make_network(cloud.demo)['id']}"
    same = {key: value for key, value in result(cloud.admin.get(path)).items() if key.startswith("provider:")}
    assert result(cloud.admin.put(path, {"network": same | {"name": "new"}}))["name"] == "new"
    refused(cloud.admin.put(path, {"network": {"provider:network_type": "flat"}}), 400, "provider:network_type")
    refused(cloud.demo.put(path, {"network": same}), 403, "provider:")


def test_qos_rules_are_sorted_and_paged(cloud):
    policy = result(cloud.admin.post(f"{V2}/qos/policies", {"policy": {"name": "paged"}}))
    path = f"{V2}/qos/policies/{policy['id']}/bandwidth_limit_rules"
    for direction, rate in (("ingress", 1000), ("egress", 200)):
        cloud.admin.post(path, {"bandwidth_limit_rule": {"direction": direction, "max_kbps": rate}})
    path += "?limit=1&sort_key=max_kbps&sort_dir=asc"
    [first] = result(cloud.admin.get(path))
    [second] = result(cloud.admin.get(f"{path}&marker={first['id']}"))
    assert (first["max_kbps"], second["max_kbps"]) == (200, 1000)


def test_port_bindings_and_floating_ip_pools_are_paged(cloud):
    port = make_port(cloud.demo, make_inside(cloud.demo, "10.33.0.0/24")[0])
    host_view(cloud, port)
    make_external(cloud.admin, "192.0.2.0/24")
    for path, key in ((f"ports/{port['id']}/bindings", "host"), ("floatingip_pools", "subnet_id")):
        [first] = result(cloud.admin.get(f"{V2}/{path}?limit=1"))
        assert first not in result(cloud.admin.get(f"{V2}/{path}?limit=1&marker={first[key]}"))


def test_the_subnets_of_an_external_network_agree_with_the_extension(cloud):
    assert cloud.demo.get(f"{V2}/extensions/subnet-external-network").ok
    outside = make_subnet(cloud.admin, make_network(cloud.admin, **{"router:external": True}), "198.51.100.128/25")
    inside = make_inside(cloud.demo, "10.35.0.0/24")[1]
    listed = {one["id"]: one["router:external"] for one in result(cloud.demo.get(f"{V2}/subnets"))}
    for subnet, is_external in ((outside, True), (inside, False)):
        shown = result(cloud.demo.get(f"{V2}/subnets/{subnet['id']}"))
        assert subnet["router:external"] is shown["router:external"] is listed[subnet["id"]] is is_external


def test_image_requests_ignore_unknown_keys(cloud):
    http, unknown = cloud.demo, {"unknown": "value"}
    image = http.post("/image/v2/images", {"disk_format": "raw", "container_format": "bare"}).json()
    path = f"/image/v2/images/{image['id']}"
    assert http("PUT", f"{path}/stage", data=b"data", headers={"Content-Type": "application/octet-stream"}).ok
    assert http.post(f"{path}/import", {"method": {"name": "glance-direct"} | unknown} | unknown).status_code == 202
    assert "unknown" not in http.get(f"{path}/tasks").text
    assert http.post(f"{path}/members", {"member": cloud.admin.project_id} | unknown).status_code == 200
    answer = cloud.admin.put(f"{path}/members/{cloud.admin.project_id}", {"status": "accepted"} | unknown)
    assert answer.status_code == 200


@pytest.fixture(scope="module")
def parents(cloud):
    """Return the paths and the required attributes of the network resources that need another resource."""
    network, _ = make_inside(cloud.admin, "10.36.0.0/24")
    group = result(cloud.admin.post(f"{V2}/security-groups", {"security_group": {}}))
    return {
        "port": (f"{V2}/ports", {"network_id": network["id"]}),
        "security_group_rule": (
            f"{V2}/security-group-rules",
            {"security_group_id": group["id"], "direction": "ingress"},
        ),
    }


@pytest.mark.parametrize(
    ("kind", "sent", "shown"),
    [
        ("port", {"tags": ["red", "blue"]}, {"tags": ["blue", "red"]}),
        ("port", {"tags": []}, {"tags": []}),
        ("security_group_rule", {"ethertype": "IPV6"}, {"ethertype": "IPv6"}),
        ("security_group_rule", {"protocol": "ip"}, {"protocol": None}),
    ],
)
def test_create_in_another_network_resource(cloud, parents, kind, sent, shown):
    path, required = parents[kind]
    created = result(cloud.admin.post(path, {kind: required | sent}))
    assert shown.items() <= created.items()
    assert shown.items() <= result(cloud.admin.get(f"{path}/{created['id']}")).items()


def test_a_gateway_and_a_floating_ip_agree_with_their_extensions(cloud):
    outside = make_external(cloud.admin, "198.51.100.0/25")
    router = make_router(cloud.admin, external_gateway_info={"network_id": outside["id"], "enable_snat": 0})
    assert router["external_gateway_info"]["enable_snat"] is False
    assert {"dns_name": "", "dns_domain": ""}.items() <= make_floating(cloud.admin, outside).items()


def test_unknown_keys_of_compute_security_groups_are_ignored(cloud):
    http, unknown = cloud.demo, {"tenant_id": "other", "stateful": False}
    group = result(http.post("/v2.1/os-security-groups", {"security_group": {"name": "old"} | unknown}))
    path = f"/v2.1/os-security-groups/{group['id']}"
    assert result(http.put(path, {"security_group": group | {"name": "new"} | unknown}))["name"] == "new"
    shown = result(http.get(f"{V2}/security-groups/{group['id']}"))
    assert (shown["tenant_id"], shown["stateful"]) == (http.project_id, True)


def test_an_encryption_type_can_be_sent_back_as_it_was_shown(cloud):
    path = f"{V}/types/{result(cloud.admin.post(f'{V}/types', {'volume_type': {'name': 'again'}}))['id']}/encryption"
    assert cloud.admin.post(path, {"encryption": {"provider": "luks", "control_location": "front-end", "a": 1}}).ok
    shown = cloud.admin.get(path).json()
    assert cloud.admin.put(f"{path}/provider", {"encryption": shown | {"key_size": 256, "encryption_id": "other"}}).ok
    assert {"key_size": 256, "encryption_id": shown["encryption_id"]}.items() <= cloud.admin.get(path).json().items()


def test_an_access_rule_can_be_sent_back_as_it_was_shown(cloud):
    path, call = f"{V3}/users/{cloud.demo.user_id}", {"service": "compute", "method": "GET", "path": "/v2.1/servers"}

    def create(name, rule):
        body = {"application_credential": {"name": name, "access_rules": [rule]}}
        return result(cloud.demo.post(f"{path}/application_credentials", body))["access_rules"]

    first = create("first", call | {"unknown": "value"})
    assert create("second", result(cloud.demo.get(f"{path}/access_rules/{first[0]['id']}"))) == first


@pytest.mark.parametrize(
    ("api", "aliases"),
    [
        (V2, "aap-reject-multicast agent_sort_key floating-ip-port-forwarding-detail l3-port-ip-change-not-allowed"),
        (V2, "port-mac-address-regenerate port-security-groups-filtering tag-ports-during-bulk-creation"),
        (V2, "security-groups-normalized-cidr security-groups-rules-belongs-to-default-sg"),
        ("/v2.1", "os-attach-interfaces os-block-device-mapping-v2-boot os-floating-ips os-shelve os-volumes"),
        (V, "os-vol-mig-status-attr"),
    ],
)
def test_implemented_extensions_are_listed(cloud, api, aliases):
    assert set(aliases.split()) <= {one["alias"] for one in result(cloud.demo.get(f"{api}/extensions"))}


def test_every_view_of_a_rule_tells_whether_its_group_is_the_default(cloud):
    http, path = cloud.stranger, f"{V2}/security-group-rules"
    [default] = result(http.get(f"{V2}/security-groups?name=default"))
    other = result(http.post(f"{V2}/security-groups", {"security_group": {"name": "other"}}))
    for group in (default, other):
        sent = {"security_group_id": group["id"], "direction": "ingress", "protocol": "udp"}
        created = result(http.post(path, {"security_group_rule": sent}))
        views = [created, result(http.get(f"{path}/{created['id']}")), *group["security_group_rules"]]
        views += result(http.get(f"{path}?security_group_id={group['id']}"))
        assert {one["belongs_to_default_sg"] for one in views} == {group is default}


@pytest.mark.parametrize("key", ["tenant", "project"])
def test_the_quota_extension_names_the_project_of_the_caller(cloud, key):
    assert cloud.demo.get(f"{V2}/quotas/{key}").json() == {key: {f"{key}_id": cloud.demo.project_id}}


def test_an_update_of_a_port_binding_is_refused_by_name(cloud):
    refused(cloud.admin.put(f"{V2}/ports/{uuid.uuid4()}/bindings/lab1", {"binding": {}}), 404, "updating port bindings")
