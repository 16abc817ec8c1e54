"""Floating IPs and port forwardings as clients see them, through the network service and through compute."""

import pytest
from network_requests import V2, make_external, make_floating, make_inside, make_port, make_router, refused, refused_as

pytestmark = pytest.mark.covers("S299")


@pytest.fixture(scope="module")
def outside(cloud):
    return make_external(cloud.admin, "203.0.113.0/24")


@pytest.fixture(scope="module")
def inside(cloud, outside):
    network, subnet = make_inside(cloud.demo, "10.1.0.0/24")
    return network | {"subnet": subnet["id"], "router": make_router(cloud.demo, outside, subnet)["id"]}


def change(http, address, **values):
    return http.put(f"{V2}/floatingips/{address['id']}", {"floatingip": values})


def shown(http, address):
    return http.get(f"{V2}/floatingips/{address['id']}").json()["floatingip"]


def forward(http, address, port, outer, inner=22, **more):
    body = {"internal_port_id": port["id"], "internal_ip_address": port["fixed_ips"][0]["ip_address"]}
    body |= {"external_port": outer, "internal_port": inner, **more}
    return http.post(f"{V2}/floatingips/{address['id']}/port_forwardings", {"port_forwarding": body})


@pytest.mark.covers("S172")
def test_an_address_moves_from_port_to_port_and_is_free_when_its_port_goes(cloud, outside, inside):
    demo, address = cloud.demo, make_floating(cloud.demo, outside)
    first, second = make_port(demo, inside, name="first"), make_port(demo, inside)
    assert (address["status"], address["router_id"], address["port_details"]) == ("DOWN", None, None)
    now = change(demo, address, port_id=first["id"]).json()["floatingip"]
    assert (now["status"], now["router_id"], now["port_details"]["name"]) == ("ACTIVE", inside["router"], "first")
    assert demo.get(f"{V2}/floatingips?port_id={first['id']}&status=ACTIVE").json()["floatingips"] == [now]
    assert change(demo, address, description="kept").json()["floatingip"]["port_id"] == first["id"]
    refused_as(change(demo, make_floating(demo, outside), port_id=first["id"]), 409, "FloatingIPPortAlreadyAssociated")
    router = f"{V2}/routers/{inside['router']}"
    refused(demo.put(router, {"router": {"external_gateway_info": None}}), 409, "floating")
    refused(demo.put(f"{router}/remove_router_interface", {"subnet_id": inside["subnet"]}), 409, "floating")
    change(demo, address, port_id=second["id"])
    assert shown(demo, address)["fixed_ip_address"] == second["fixed_ips"][0]["ip_address"]
    demo.put(f"{V2}/ports/{second['id']}", {"port": {"fixed_ips": [{"ip_address": "10.1.0.200"}]}})
    assert shown(demo, address)["port_id"] == second["id"]
    change(demo, address, port_id=first["id"])
    demo.delete(f"{V2}/ports/{first['id']}")
    assert shown(demo, address)["status"] == "DOWN"
    [own] = cloud.admin.get(f"{V2}/ports?device_id={address['id']}").json()["ports"]
    refused_as(cloud.admin.delete(f"{V2}/ports/{own['id']}"), 409, "ServicePortInUse")
    assert demo.delete(f"{V2}/floatingips/{address['id']}").status_code == 204
    assert make_floating(demo, outside)["floating_ip_address"] == address["floating_ip_address"]


def test_what_cannot_be_associated_takes_no_address(cloud, outside, inside):
    demo, before = cloud.demo, cloud.admin.get(f"{V2}/ports?network_id={outside['id']}").json()
    apart = make_port(demo, make_inside(demo, "10.2.0.0/24")[0])
    two = make_port(demo, inside, fixed_ips=[{}, {}])
    for http, more, code, word in (
        (demo, {"port_id": apart["id"]}, 404, "not reachable"),
        (demo, {"port_id": two["id"]}, 400, "multiple fixed"),
        (demo, {"port_id": two["id"], "fixed_ip_address": "10.1.0.250"}, 400, "does not have"),
        (demo, {"fixed_ip_address": "10.1.0.250"}, 400, "port_id"),
        (demo, {"floating_network_id": inside["id"]}, 400, "external"),
        (demo, {"floating_ip_address": "203.0.113.99"}, 403, "admin"),
        (cloud.stranger, {"port_id": two["id"]}, 404, "could not be found"),
        (cloud.admin, {"port_id": two["id"]}, 400, "different tenant"),
        (cloud.admin, {"floating_ip_address": "203.0.113.2"}, 409, "already allocated"),
    ):
        refused(
            http.post(f"{V2}/floatingips", {"floatingip": {"floating_network_id": outside["id"]} | more}), code, word
        )
    assert cloud.admin.get(f"{V2}/ports?network_id={outside['id']}").json() == before


@pytest.mark.covers("S347")
def test_one_too_many_is_refused(cloud, outside):
    http, quota = cloud.stranger, f"{V2}/quotas/{cloud.stranger.project_id}"
    cloud.admin.put(quota, {"quota": {"floatingip": 1, "router": 0}})
    make_floating(http, outside)
    refused_as(http.post(f"{V2}/floatingips", {"floatingip": {"floating_network_id": outside["id"]}}), 409, "OverQuota")
    refused_as(http.post(f"{V2}/routers", {"router": {}}), 409, "OverQuota")
    assert http.post("/v2.1/os-floating-ips", {}).status_code == 403
    assert http.get(f"{quota}/details").json()["quota"]["floatingip"] == {"limit": 1, "used": 1, "reserved": 0}
    limits = http.get("/v2.1/limits").json()["limits"]["absolute"]
    assert (limits["maxTotalFloatingIps"], limits["totalFloatingIpsUsed"]) == (1, 1)


def test_single_ports_are_forwarded(cloud, outside, inside):
    demo, address, port = cloud.demo, make_floating(cloud.demo, outside), make_port(cloud.demo, inside)
    path = f"{V2}/floatingips/{address['id']}/port_forwardings"
    first = forward(demo, address, port, 2222).json()["port_forwarding"]
    assert forward(demo, address, port, 2222, protocol="udp").status_code == 201
    refused(forward(demo, address, port, 2222, 23), 400, "duplicate")
    refused(forward(demo, address, port, 2223), 400, "duplicate")
    changed = demo.put(f"{path}/{first['id']}", {"port_forwarding": {"external_port": "2200"}}).json()
    assert changed == {"port_forwarding": first | {"external_port": 2200}} == demo.get(f"{path}/{first['id']}").json()
    assert demo.get(f"{path}?protocol=tcp").json()["port_forwardings"] == [changed["port_forwarding"]]
    assert cloud.stranger.get(path).status_code == 404
    other = make_port(demo, inside)
    refused_as(change(demo, address, port_id=other["id"]), 409, "FipInUseByPortForwarding")
    whole = make_floating(demo, outside, port_id=other["id"])
    refused_as(change(demo, whole, port_id=port["id"]), 409, "PortHasPortForwarding")
    refused_as(forward(demo, address, other, 80), 409, "PortHasBindingFloatingIP")
    assert forward(demo, whole, port, 80, 80).status_code == 409
    assert demo.delete(f"{path}/{first['id']}").status_code == 204
    assert (len(shown(demo, address)["port_forwardings"]), shown(demo, address)["status"]) == (1, "ACTIVE")
    demo.delete(f"{V2}/ports/{port['id']}")
    assert (shown(demo, address)["port_forwardings"], shown(demo, address)["router_id"]) == ([], None)


def test_a_server_shows_its_floating_address_and_leaves_it_behind(cloud, compute, outside, inside):
    demo, server = cloud.demo, compute.boot("reached", networks=[{"uuid": inside["id"]}])

    def addresses():
        found = demo.get(f"/v2.1/servers/{server}").json()["server"]["addresses"][inside["name"]]
        return [(one["OS-EXT-IPS:type"], one["addr"]) for one in found]

    [fixed] = addresses()
    assert demo.get("/v2.1/os-floating-ip-pools").json() == {"floating_ip_pools": [{"name": outside["name"]}]}
    assert [one["cidr"] for one in demo.get(f"{V2}/floatingip_pools").json()["floatingip_pools"]] == ["203.0.113.0/24"]
    assert demo.post("/v2.1/os-floating-ips", {"pool": "none"}).status_code == 404
    address = demo.post("/v2.1/os-floating-ips", {"pool": outside["name"]}).json()["floating_ip"]
    named, path = {"address": address["ip"]}, f"/v2.1/os-floating-ips/{address['id']}"
    assert compute.act(server, "removeFloatingIp", named).status_code == 409
    assert compute.act(server, "addFloatingIp", named, version="2.44").status_code == 400
    assert compute.act(server, "addFloatingIp", named).status_code == 202
    for action, status in (("shelve", "SHELVED_OFFLOADED"), ("unshelve", "ACTIVE")):
        compute.act(server, action)
        compute.wait(server, status)
        assert addresses() == [fixed, ("floating", address["ip"])]
    assert compute.host.records.get(server).instance.public_ipv4 == address["ip"]
    assert demo.get(path).json()["floating_ip"] == address | {"instance_id": server, "fixed_ip": fixed[1]}
    assert compute.act(server, "removeFixedIp", {"address": fixed[1]}).status_code == 400
    assert compute.act(server, "addFixedIp", {"networkId": inside["id"]}).status_code == 202
    assert compute.act(server, "removeFixedIp", {"address": fixed[1]}).status_code == 202
    assert [kind for kind, _ in addresses()] == ["fixed"]
    for action in ("addFloatingIp", "removeFloatingIp", "addFloatingIp"):
        assert compute.act(server, action, named).status_code == 202
    demo.delete(f"/v2.1/servers/{server}")
    compute.wait(server, "gone")
    assert address in demo.get("/v2.1/os-floating-ips").json()["floating_ips"]
    assert demo.delete(path).status_code == 202
    refusal = demo.post("/v2.1/servers", compute.body("outside", [{"uuid": outside["id"]}]))
    assert (refusal.status_code, "external" in refusal.text) == (403, True)
