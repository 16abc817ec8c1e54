"""These requests have the form in which Terraform's provider 3.4 and Gophercloud 2 send them."""

import pytest
from cell_tree import ok
from network_requests import V2, make_external, make_inside, make_network, make_port, make_router, refused

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.network.routing import audit
from nova0.objects.host import Carries

BALANCER = "/load-balancer/v2.0"
SEGMENT = ("provider:network_type", "provider:physical_network", "provider:segmentation_id")


@pytest.mark.parametrize("values", [("flat", "lab", 0), ("vlan", "lab", 7), ("vxlan", "", 4000)])
def test_one_segment_is_the_same_as_the_provider_attributes(cloud, values, monkeypatch):
    def create(http, *segments, **more):
        return http.post(f"{V2}/networks", {"network": {"segments": segments, **more}})

    monkeypatch.setattr(
        "nova0.controller.network.physical.segments._reported",
        lambda: {"lab1": Carries(physical_networks={"lab": 1500})},
    )
    segment = dict(zip(SEGMENT, values, strict=True))
    refused(create(cloud.demo, segment), 403, "only an admin")
    refused(create(cloud.admin, segment, segment), 400, "multi-segment")
    refused(create(cloud.admin, segment, **{SEGMENT[0]: values[0]}), 400, "do not combine")
    network = make_network(cloud.admin, segments=[segment])
    assert [network[name] for name in SEGMENT] == [one or None for one in values]
    assert create(cloud.admin, segment).status_code == 409


def test_members_choose_lan_addresses_only_where_an_administrator_allows_it(cloud):
    def change(http=cloud.admin, **lan):
        return http.post("/nova0/v1/lan", {"lan": lan})

    def choose(address):
        body = {"floating_network_id": lan["network_id"], "floating_ip_address": address}
        return cloud.demo.post(f"{V2}/floatingips", {"floatingip": body})

    assert "not set up" in change(members_choose=True).text
    lan = ok(change(first="192.168.1.200", last="192.168.1.249", cidr="192.168.1.0/24"))["lan"]
    refused(choose("192.168.1.240"), 403, "--members-choose")
    assert change(cloud.demo, members_choose=True).status_code == 403
    ok(change(members_choose=True))
    assert ok(change(first="192.168.1.200", last="192.168.1.245"))["lan"]["members_choose"]
    addresses = ("192.168.1.240", "192.168.1.240", "192.168.1.246", "10.0.0.1", "::1")
    assert [choose(one).status_code for one in addresses] == [201, 409, 403, 400, 400]
    ok(change(members_choose=False))
    assert choose("192.168.1.241").status_code == 403


def test_a_free_port_with_a_compute_owner_is_not_a_lan_address_in_use(cloud):
    body = {"lan": {"first": "192.168.1.200", "last": "192.168.1.249", "cidr": "192.168.1.0/24"}}
    port = {
        "network_id": ok(cloud.admin.post("/nova0/v1/lan", body))["lan"]["network_id"],
        "device_owner": "compute:nova",
    }
    ok(cloud.admin.post(f"{V2}/ports", {"port": port}), 201)
    assert "nova0 expose" not in cloud.admin.delete("/nova0/v1/lan").text


def test_a_second_gateway_address_is_refused_with_the_limit(cloud):
    router = make_router(cloud.admin, make_external(cloud.admin, "198.51.100.0/24"))
    gateway = router["external_gateway_info"]
    [present] = gateway["external_fixed_ips"]
    other = {"subnet_id": present["subnet_id"]}
    for fixed in ([present, other], [other, present], [other, other]):
        body = {"router": {"external_gateway_info": gateway | {"external_fixed_ips": fixed}}}
        refused(cloud.admin.put(f"{V2}/routers/{router['id']}", body), 400, "only one gateway address")


def test_a_free_port_can_have_a_servers_device_owner(cloud, compute):
    def change(port, **values):
        return cloud.demo.put(f"{V2}/ports/{port['id']}", {"port": values})

    network, _ = make_inside(cloud.demo, "10.5.0.0/24")
    port = make_port(cloud.demo, network, device_owner="compute:nova")
    assert ok(change(port, mac_address="fa:16:3e:00:00:05"))["port"]["device_owner"] == "compute:nova"
    assert not cloud.store.read(lambda: audit.faults(DATABASE.rows))
    refused(change(port, device_id="a-future-server"), 403, "Compute API")
    refused(change(make_port(cloud.demo, network, device_id="a"), device_owner="compute:nova"), 403, "Compute API")
    server = compute.boot("owner", networks=[{"port": port["id"]}])
    assert ok(change(port, name="used"))["port"]["device_id"] == server


def test_octavias_paths_also_work_without_lbaas(cloud):
    path = f"{BALANCER}/quotas/{cloud.demo.project_id}"
    assert cloud.demo.put(path, {"quota": {"pool": 3}}).status_code == 403
    ok(cloud.admin.put(path, {"quota": {"pool": 3}}), 202)
    assert ok(cloud.demo.get(path))["quota"]["pool"] == 3
    assert cloud.admin.delete(path).status_code == 202
    assert "loadbalancers" in ok(cloud.demo.get(f"{BALANCER}/loadbalancers"))


def test_a_load_balancer_keeps_the_attributes_without_effect_that_octavia_keeps(cloud, compute):
    def create(path, key, /, **values):
        created = ok(cloud.demo.post(f"{BALANCER}/lbaas/{path}", {key: values}), 201)[key]
        shown = ok(cloud.demo.put(f"{BALANCER}/lbaas/{path}/{created['id']}", {key: {"tags": ["a"]}}))[key]
        assert all(str(shown[name]) == str(value) for name, value in values.items() if not name.endswith("_id"))
        return created["id"]

    vip = {"vip_subnet_id": make_inside(cloud.demo, "10.6.0.0/24")[1]["id"]}
    other = cloud.demo.post(f"{BALANCER}/lbaas/loadbalancers", {"loadbalancer": vip | {"provider": "ovn"}})
    assert "one of nova0, amphora" in ok(other, 400)["faultstring"]
    common = {"loadbalancer_id": create("loadbalancers", "loadbalancer", **vip), "protocol": "HTTP"}
    tls = {"tls_versions": ["TLSv1.3", "TLSv1.2"], "alpn_protocols": ["h2"], "tls_ciphers": "ECDHE+AESGCM"}
    listener = create("listeners", "listener", protocol_port=80, **common, **tls)
    pool = create("pools", "pool", lb_algorithm="ROUND_ROBIN", **common, **tls)
    http = {"http_version": "1.1", "domain_name": "A.example"}
    create("healthmonitors", "healthmonitor", pool_id=pool, type="PING", delay=2, timeout=1, max_retries=1, **http)
    policy = create("l7policies", "l7policy", listener_id=listener, action="REJECT", redirect_http_code=301)
    create(f"l7policies/{policy}/rules", "rule", type="PATH", compare_type="EQUAL_TO", value="/", key="unused")
