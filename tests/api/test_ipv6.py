"""IPv6 subnets and pools: which addresses ports get, what is refused, and what hosts and guests are told."""

from __future__ import annotations

import hashlib
import uuid
from ipaddress import IPv6Address

import pytest
from network_requests import V2, host_view, make_network, make_port, make_subnet, refused
from served import FakeGuests

from nova0.config import CONF
from nova0.controller.compute import instance_view
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import PortRow
from nova0.controller.network.extensions import ipv6
from nova0.objects import metadata

SLAAC = {"ip_version": 6, "ipv6_address_mode": "slaac", "ipv6_ra_mode": "slaac"}


def addresses(http, port):
    return [one["ip_address"] for one in http.get(f"{V2}/ports/{port['id']}").json()["port"]["fixed_ips"]]


def test_a_port_gets_an_address_of_each_family_written_in_one_way(cloud):
    http = cloud.demo
    network = make_network(http)
    six = make_subnet(http, network, "FD00:0001:0::/64", ip_version=6, dns_nameservers=["FD00:0::53"])
    make_subnet(http, network)
    assert (six["cidr"], six["gateway_ip"], six["dns_nameservers"]) == ("fd00:1::/64", "fd00:1::1", ["fd00::53"])
    assert six["allocation_pools"] == [{"start": "fd00:1::2", "end": "fd00:1::ffff:ffff:ffff:ffff"}]
    assert addresses(http, make_port(http, network)) == ["10.20.0.2", "fd00:1::2"]
    named = make_port(http, network, fixed_ips=[{"ip_address": "FD00:1:0::00A"}])
    assert addresses(http, named) == ["fd00:1::a"]
    again = {"port": {"network_id": network["id"], "fixed_ips": [{"ip_address": "fd00:1:0:0::a"}]}}
    refused(http.post(V2 + "/ports", again), 409, "fd00:1::a")
    assert len(http.get(V2 + "/ports?fixed_ips=ip_address=FD00:1::0A").json()["ports"]) == 1
    refused(http.delete(f"{V2}/subnets/{six['id']}"), 409, "IP allocation")
    refused(http.put(f"{V2}/networks/{network['id']}", {"network": {"mtu": 1279}}), 409, "1280")


@pytest.mark.covers("S102", "S305")
def test_with_slaac_every_port_has_the_address_of_its_mac(cloud):
    http = cloud.demo
    network = make_network(http)
    make_subnet(http, network)
    before = make_port(http, network, mac_address="34:56:78:9a:bc:de")  # the example of RFC 2464
    subnet = make_subnet(http, network, "fd00:2::/64", **SLAAC)
    after = make_port(http, network, mac_address="fa:16:3e:00:00:01", fixed_ips=[{"ip_address": "10.20.0.9"}])
    assert addresses(http, before) == ["10.20.0.2", "fd00:2::3656:78ff:fe9a:bcde"]
    assert ipv6.RFC2462.mac(addresses(http, before)[1]) == before["mac_address"]
    assert http.put(f"{V2}/ports/{after['id']}", {"port": {"mac_address": "fa:16:3e:00:00:02"}}).ok
    assert addresses(http, after) == ["10.20.0.9", "fd00:2::f816:3eff:fe00:2"]
    chosen = {"port": {"network_id": network["id"], "fixed_ips": [{"ip_address": "fd00:2::9"}]}}
    refused(http.post(V2 + "/ports", chosen), 400, "automatic")
    refused(http.put(f"{V2}/subnets/{subnet['id']}", {"subnet": {"enable_dhcp": False}}), 400, "enable_dhcp")
    assert http.delete(f"{V2}/subnets/{subnet['id']}").status_code == 204
    assert addresses(http, before) == ["10.20.0.2"]


def test_a_slaac_subnet_updates_the_servers_and_the_networks_that_depend_on_its_addresses(cloud, monkeypatch):
    http, guests = cloud.demo, FakeGuests()
    network, *others = (make_network(http) for _ in range(3))
    make_subnet(http, network)
    ports = []
    for other in others:  # Each port has a group of its own, which a rule on another network names.
        member, listener = (
            http.post(V2 + "/security-groups", {"security_group": {"name": name}}).json()["security_group"]["id"]
            for name in ("member", "listener")
        )
        rule = {"security_group_id": listener, "direction": "ingress", "remote_group_id": member}
        assert http.post(V2 + "/security-group-rules", {"security_group_rule": rule}).ok
        make_port(http, other, security_groups=[listener])
        ports.append(make_port(http, network, security_groups=[member])["id"])
    server = str(uuid.uuid4())
    cloud.store.write(lambda: PortRow.change({"id": ports[0]}, device_id=server, device_owner="compute:nova"))
    for name in ("update_metadata", "networks_changed"):
        monkeypatch.setattr(cloud.services.guests, name, getattr(guests, name))

    def verify(change):
        guests.changed.clear(), guests.described.clear()
        before = [http.get(f"{V2}/ports/{id}").json()["port"]["revision_number"] for id in ports]
        result = change()
        assert guests.described == [server] and guests.changed == [sorted(one["id"] for one in (network, *others))]
        assert [http.get(f"{V2}/ports/{id}").json()["port"]["revision_number"] - 1 for id in ports] == before
        return result

    subnet = verify(lambda: make_subnet(http, network, "fd00:2::/64", **SLAAC))
    assert verify(lambda: http.delete(f"{V2}/subnets/{subnet['id']}")).status_code == 204


@pytest.mark.covers("S102", "S305")
def test_by_an_option_a_stateful_address_is_made_of_project_and_mac(cloud):
    http = cloud.demo
    network = make_network(http)
    make_subnet(http, network, "fd00:3::/64", ip_version=6)
    CONF.set_override("ipv6_backend", "account_identifier")
    try:
        ports = [make_port(http, network, mac_address=f"{first}:16:3e:12:34:56") for first in ("fa", "02")]
    finally:
        CONF.clear_override("ipv6_backend")
    account = hashlib.sha1(http.project_id.encode(), usedforsecurity=False).hexdigest()
    made = str(IPv6Address(f"fd00:3::{account[:4]}:{account[4:8]}:ff12:3456"))
    assert [addresses(http, port) for port in ports] == [[made], ["fd00:3::2"]]
    assert ipv6.ACCOUNT_IDENTIFIER.mac(made) == "fa:16:3e:12:34:56"


def test_what_would_not_work_is_refused(cloud):
    network = make_network(cloud.demo)
    for more, word in (
        ({"cidr": "ff02::/64"}, "multicast"),
        ({"cidr": "fe80::/64"}, "link"),
        ({"cidr": "::ffff:10.0.0.0/120"}, "IPv4"),
        ({"cidr": "10.0.0.0/24"}, "ip_version"),
        ({"cidr": "fd00::/127"}, "/126"),
        (SLAAC | {"cidr": "fd00::/80"}, "/64"),
        (SLAAC | {"ipv6_ra_mode": "dhcpv6-stateful"}, "the same"),
        (SLAAC | {"enable_dhcp": False}, "enable_dhcp"),
        (SLAAC | {"cidr": "10.0.0.0/24", "ip_version": 4}, "ip_version is 4"),
        ({"gateway_ip": "fd01::1"}, "gateway_ip"),
        ({"gateway_ip": "10.0.0.1"}, "gateway_ip"),
        ({"dns_nameservers": ["9.9.9.9"]}, "dns_nameservers"),
        ({"dns_nameservers": ["::ffff:9.9.9.9"]}, "dns_nameservers"),
        ({"host_routes": [{"destination": "fd01::/64", "nexthop": "10.0.0.1"}]}, "host_routes"),
        ({"allocation_pools": [{"start": "10.0.0.2", "end": "fd00::9"}]}, "allocation_pools"),
    ):
        body = {"network_id": network["id"], "cidr": "fd00::/64", "ip_version": 6} | more
        refused(cloud.demo.post(V2 + "/subnets", {"subnet": body}), 400, word)
    assert cloud.demo.get(f"{V2}/subnets?network_id={network['id']}").json()["subnets"] == []
    body = {"network_id": make_network(cloud.demo, mtu=1200)["id"], "cidr": "fd00::/64", "ip_version": 6}
    refused(cloud.demo.post(V2 + "/subnets", {"subnet": body}), 409, "mtu")


def test_subnets_are_cut_from_a_pool_whose_quota_counts_ranges(cloud):
    http = cloud.demo
    pool = http.post(V2 + "/subnetpools", {"subnetpool": {"prefixes": ["fd10::/48"], "default_quota": 2}})
    pool = pool.json()["subnetpool"]
    assert (pool["ip_version"], pool["default_prefixlen"], pool["max_prefixlen"]) == (6, "64", "128")
    body = {"network_id": make_network(http)["id"], "subnetpool_id": pool["id"], "ip_version": 6}
    cut = [http.post(V2 + "/subnets", {"subnet": body}).json()["subnet"]["cidr"] for _ in range(2)]
    assert cut == ["fd10::/64", "fd10:0:0:1::/64"]
    refused(http.post(V2 + "/subnets", {"subnet": body}), 409, "quota")
    refused(http.post(V2 + "/subnets", {"subnet": body | {"ip_version": 4}}), 400, "IPv6 subnet pool")
    for change in ("add_prefixes", "remove_prefixes"):
        refused(http.put(f"{V2}/subnetpools/{pool['id']}/{change}", {"prefixes": ["10.0.0.0/16"]}), 400, "mix")


def test_hosts_know_how_guests_learn_their_addresses(cloud):
    http = cloud.demo
    network = make_network(http)
    route = {"destination": "fd99::/64", "nexthop": "fd00:4::7"}
    first = make_subnet(http, network, "fd00:4::/64", **SLAAC, host_routes=[route])
    port = make_port(http, network)
    assert host_view(cloud, port).subnets == ()
    refused(http.delete(f"{V2}/subnets/{first['id']}"), 409, "IP allocation")  # a server's last address
    make_subnet(http, network, "fd00:5::/64", ip_version=6, ipv6_address_mode="slaac")
    make_subnet(http, network, "fd00:6::/64", ip_version=6)
    make_subnet(http, network, "fd00:7::/64", ip_version=6, enable_dhcp=False)
    view = host_view(cloud, port)
    assert [one.mode for one in view.subnets6] == ["slaac", None, "dhcpv6-stateful", None]
    assert [(one.mode, len(one.routes)) for one in view.ports[0].addresses] == [("slaac", 1), (None, 0)]


def test_an_admin_sees_how_many_addresses_there_are(cloud):
    network = make_network(cloud.demo)
    make_subnet(cloud.demo, network)
    make_subnet(cloud.demo, network, "fd00:8::/48", ip_version=6)
    make_port(cloud.demo, network)
    place = V2 + "/network-ip-availabilities"
    shown = cloud.admin.get(f"{place}/{network['id']}").json()["network_ip_availability"]
    assert (shown["total_ips"], shown["used_ips"]) == (253 + 2**80 - 2, 2)
    [four] = cloud.admin.get(f"{place}?network_id={network['id']}&ip_version=4").json()["network_ip_availabilities"]
    assert (four["total_ips"], [one["cidr"] for one in four["subnet_ip_availability"]]) == (253, ["10.20.0.0/24"])
    assert cloud.demo.get(place).status_code == 403


def test_other_types_of_networks_are_refused_by_name(cloud):
    for values, word in (
        ({"provider:network_type": "gre"}, "nova0 does not support"),
        ({"provider:segmentation_id": 2**23}, "provider:segmentation_id"),
    ):
        refused(cloud.admin.post(V2 + "/networks", {"network": values}), 400, word)


def test_a_server_shows_its_addresses_and_its_guest_reads_them(cloud, compute):
    network = make_network(cloud.demo, "both")
    make_subnet(cloud.demo, network, "fd00:9::/64", **SLAAC)
    make_subnet(cloud.demo, network, "fd00:a::/64", ip_version=6)
    make_subnet(cloud.demo, network)
    server = compute.boot("six", networks=[{"uuid": network["id"]}])
    shown = cloud.demo.get(f"/v2.1/servers/{server}").json()["server"]["addresses"]["both"]
    assert [one["version"] for one in shown] == [4, 6, 6]
    instance = cloud.store.read(lambda: instance_view.instance_of(InstanceRow.known("uuid", server), "c"))
    described = metadata.network_data(instance)["networks"]
    assert [one["type"] for one in described] == ["ipv4_dhcp", "ipv6_dhcpv6-stateful", "ipv6_slaac"]
    assert [one["ip_address"] for one in described] == [one["addr"] for one in shown]
    assert described[2]["routes"] == [{"network": "::", "netmask": "::", "gateway": "fd00:9::1"}]
    named = compute.boot("named", networks=[{"uuid": network["id"], "fixed_ip": "FD00:A::0099"}])
    assert "fd00:a::99" in cloud.demo.get(f"/v2.1/servers/{named}/ips").text
