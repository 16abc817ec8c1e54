"""Routers carry IPv6 to the outside, and a guest can be a subnet's gateway. These tests use real packets."""

import subprocess

import pytest
from msgspec.structs import replace

from nova0.objects.network.routers import Ipv6Gateway
from nova0.objects.network.topology import Subnet6
from tests.vm.hosts import run
from tests.vm.networks import PING6, tcp
from tests.vm.talk import received, seen_as, serves
from tests.vm.test_ports import is_ready
from tests.vm.test_routers import EXTERNAL, WORLD, lab, three_hosts, way_out  # noqa: F401

# ruff: noqa: F811
pytestmark = pytest.mark.root
UPSTREAM, ADDRESS, INTERNET, HOST = "2001:db8:77::1", "2001:db8:77::100", "2001:db8:ff::1", "2001:db8:77::13"
GATEWAY = Ipv6Gateway(address=f"{ADDRESS}/64", mac="fa:16:3e:77:00:01", nexthop=UPSTREAM, host_addresses=(HOST,))
WEB = replace(tcp(80), ethertype="IPv6")


@pytest.fixture(scope="module", autouse=True)
def ipv6_lan(switch, three_hosts):
    settings = ("net.ipv6.conf.all.disable_ipv6=0", "net.ipv6.conf.all.forwarding=1")
    run("ip", "netns", "exec", switch.namespace, "sysctl", "-qw", *settings)
    run("ip", "-n", switch.namespace, "addr", "add", f"{UPSTREAM}/64", "dev", "br0", "nodad")
    run("ip", "-n", switch.namespace, "addr", "add", INTERNET, "dev", "lo")
    for host in three_hosts:
        host.run("sysctl", "-qw", "net.ipv6.conf.up0.disable_ipv6=0")
        host.run("ip", "addr", "add", f"2001:db8:77::1{host.number}/64", "dev", "up0", "nodad")


def wait_for_source(lab, guest, source):
    lab.elect_until(lambda: is_ready(guest) and seen_as(guest, INTERNET, 80) == source, f"traffic leaves as {source}")


def test_unique_local_addresses_are_translated_by_whichever_host_holds_the_gateway(lab):
    lab1, lab2, lab3 = lab.hosts
    network = lab.network(121, six="slaac")
    router = lab.router(network, gateway=way_out(lab1, lab2, ipv6=GATEWAY))
    local, remote = lab.boot(network, lab1, 5, WEB), lab.boot(network, lab3, 6)
    serves(local, 80), serves(lab3, 8080)
    lab.held_by(lab1, EXTERNAL)
    for guest in (local, remote):
        wait_for_source(lab, guest, ADDRESS)
    assert seen_as(remote, WORLD, 80) == EXTERNAL
    assert seen_as(lab.world, HOST, 8080) and not seen_as(local, HOST, 8080)
    run("ip", "-n", lab.world.namespace, "route", "add", "fd00:121::/64", "via", ADDRESS)
    assert not seen_as(lab.world, local.port.ipv6[0], 80)
    assert lab1.run("sysctl", "-n", "net.ipv6.conf.all.forwarding").strip() == "0"

    lab.dead = {lab1}
    run("ip", "-n", lab.world.namespace, "link", "set", "p1", "down")
    try:
        lab.elect_until(lambda: lab2 in lab.holders(EXTERNAL), "lab2 takes over")
        wait_for_source(lab, remote, ADDRESS)
        lab.dead = set()
        lab.held_by(lab2, EXTERNAL)
    finally:
        run("ip", "-n", lab.world.namespace, "link", "set", "p1", "up")
    wait_for_source(lab, local, ADDRESS)
    lab.set(router, gateway=way_out(lab1, lab2))
    assert not seen_as(remote, INTERNET, 80)
    lab.elect_until(lambda: seen_as(remote, WORLD, 80) == EXTERNAL, "IPv4 finds the new holder")


def test_global_addresses_are_routed_both_ways_with_anycast_gateways_and_no_ipv4(lab):
    lab1, lab2, _ = lab.hosts
    network = lab.network(122, six="slaac")
    network.prefix = "2001:db8:"
    network.more["subnets6"] = (Subnet6(cidr="2001:db8::/64", gateway="2001:db8::", mode="slaac"),)
    ipv6 = replace(GATEWAY, nexthop="2001:db8:77::")
    gateway = way_out(lab1, address="240.1.2.3", ranges=(), nexthop=None, snat=False, ipv6=ipv6)
    router = lab.router(network, gateway=gateway)
    ports = network.more["router_ports"] = (replace(lab.routers[router].ports[0], addresses=("2001:db8::/64",)),)
    lab.apply(network), lab.set(router, ports=ports)
    guest = lab.boot(network, lab2, 5, WEB, PING6)
    [address] = guest.port.ipv6
    serves(guest, 80), serves(guest, 81)
    run("ip", "-n", lab.world.namespace, "route", "add", "2001:db8::/64", "via", ADDRESS)
    wait_for_source(lab, guest, address)
    assert (seen_as(lab.world, address, 80), seen_as(lab.world, address, 81)) == (UPSTREAM, "")
    assert guest.pings("2001:db8::")
    ping = ("ping", "-c1", "-Mdo", "-s1440", address)
    assert "mtu=1400" in run("ip", "netns", "exec", lab.world.namespace, *ping, check=False)
    with lab1.inside():
        assert lab.network_drivers[lab1].ipv6_addresses() == ["2001:db8:77::11/64"]


@pytest.mark.full
def test_a_router_without_a_next_hop_follows_router_advertisements(lab, request):
    options = ["-k", "--conf-file=/dev/null", "--pid-file", "--port=0", "--dhcp-range=2001:db8:77::,ra-only", "-9"]
    upstream = subprocess.Popen(["ip", "netns", "exec", lab.world.namespace, "dnsmasq", *options])
    request.addfinalizer(lambda: (upstream.kill(), upstream.wait()))
    network = lab.network(124, six="slaac")
    lab.router(network, gateway=way_out(lab.hosts[0], ipv6=replace(GATEWAY, nexthop=None)))
    wait_for_source(lab, lab.boot(network, lab.hosts[1], 5), ADDRESS)


def test_a_scan_through_a_router_does_not_fill_the_neighbour_table(lab):
    lab1, one, two = lab.hosts[0], lab.network(125), lab.network(126)
    router = lab.router(one, two)
    scanner, server = lab.boot(one, lab1, 5), lab.boot(two, lab1, 5, tcp(80))
    serves(server, 80)
    lab.each(lambda driver: driver.tend())
    received(scanner, [f"{two.first}.{last}" for last in range(10, 250)], 9)
    assert seen_as(scanner, server.port.ip, 80)
    assert 100 < lab1.within(router, "ip", "-4", "neigh").count(two.first) < 150


def test_a_guest_with_the_gateway_address_gets_the_traffic_of_its_subnet(lab):
    lab1, lab2, _ = lab.hosts
    network = lab.network(123)
    client = lab.boot(network, lab1, 5)
    assert seen_as(client, WORLD, 80) == lab1.address
    network.more["subnets"] = (network.view(lab1).subnets[0].with_foreign_gateway(),)
    firewall = lab.boot(network, lab2, 1, port_security=False)
    firewall.run("ip", "addr", "add", "198.51.100.7/32", "dev", "lo")
    serves(firewall, 80)
    client.run("ip", "addr", "flush", "eth0")
    assert client.dhcp()
    assert (seen_as(client, "198.51.100.7", 80), seen_as(client, WORLD, 80)) == (client.port.ip, "")
