"""Several subnets on one network, and their routes."""

from __future__ import annotations

from network_requests import V2, make_network, make_subnet, refused

ROUTE = {"destination": "172.20.0.0/16", "nexthop": "10.42.0.9"}


def test_subnets_that_cannot_share_a_link_are_refused(cloud):
    network = make_network(cloud.demo, "two-subnets")
    routes = [ROUTE | {"destination": f"172.{number}.0.0/16"} for number in range(14)]
    first = make_subnet(cloud.demo, network, "10.40.0.0/16", gateway_ip="10.99.0.5", host_routes=routes)

    def add(cidr, **more):
        body = {"network_id": network["id"], "cidr": cidr, "ip_version": 4, **more}
        return cloud.demo.post(V2 + "/subnets", {"subnet": body})

    refused(add("10.40.1.0/24"), 400, "overlaps")
    refused(add("10.99.0.0/24"), 400, "gateway_ip")
    refused(add("10.41.0.0/24", gateway_ip="10.40.0.9"), 400, "gateway_ip")
    refused(add("10.41.0.0/24", host_routes=[ROUTE | {"nexthop": "fd00::1"}]), 400, "host_routes")
    assert add("10.41.0.0/24").ok and add("10.42.0.0/24").ok
    refused(add("10.43.0.0/24"), 400, "exceed the DHCP limit")
    refused(cloud.demo.put(f"{V2}/subnets/{first['id']}", {"subnet": {"gateway_ip": "10.41.0.7"}}), 400, "gateway_ip")
    assert len(cloud.demo.get(f"{V2}/networks/{network['id']}").json()["network"]["subnets"]) == 3


def test_addresses_come_from_the_next_subnet_when_one_is_full_and_a_guest_learns_of_its_own(cloud, compute):
    network = make_network(cloud.demo, "grown")
    small, large = make_subnet(cloud.demo, network, "10.41.0.0/30"), make_subnet(cloud.demo, network, "10.42.0.0/24")
    changed = cloud.demo.put(f"{V2}/subnets/{large['id']}", {"subnet": {"host_routes": [ROUTE]}})
    assert changed.json()["subnet"]["host_routes"] == [ROUTE]

    def addresses(answer):
        return [one["ip_address"] for one in answer.json()["port"]["fixed_ips"]]

    made = cloud.demo.post(V2 + "/ports", {"port": {"network_id": network["id"]}})
    assert addresses(made) == ["10.41.0.2"]
    path, both = f"{V2}/ports/{made.json()['port']['id']}", [{"subnet_id": large["id"]}, {"subnet_id": small["id"]}]
    assert addresses(cloud.demo.put(path, {"port": {"fixed_ips": both}})) == ["10.41.0.2", "10.42.0.2"]
    for wrong in ({"ip_address": "10.43.0.2"}, {"ip_address": "10.42.0.7", "subnet_id": small["id"]}):
        refused(cloud.demo.put(path, {"port": {"fixed_ips": [wrong]}}), 400, wrong["ip_address"])
    [port] = compute.told(compute.boot("late", networks=[{"uuid": network["id"]}])).ports
    [address] = port.addresses
    assert (address.ip, address.gateway, address.routes[0].nexthop) == ("10.42.0.3", "10.42.0.1", "10.42.0.9")
