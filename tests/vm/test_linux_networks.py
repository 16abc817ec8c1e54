"""What a network promises its guests, held on real bridges, tunnels and rules between two hosts."""

import contextlib
import os
import subprocess

import msgspec
import pytest

from nova0.host.network.firewall import nft
from nova0.host.network.linux import LinuxNetworkDriver
from nova0.objects.errors import NetworkError
from nova0.objects.network.topology import NO_DNS, HostRoute, Rule, Subnet
from tests.vm.networks import CLUSTER, EMPTY, PING, Network, StandIn, network_driver, tcp

pytestmark = pytest.mark.root


@pytest.mark.covers("S297", "S296")
def test_a_guest_gets_its_address_routes_and_mtu_by_dhcp_and_reaches_the_world(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(50)
    port = network.port(lab1, 5)
    cloud.apply(network)
    guest = StandIn(lab1, cloud.network_drivers[lab1], port)
    cloud.guests.append(guest)
    assert guest.dhcp()
    assert "192.168.50.5/24" in guest.run("ip", "-4", "addr", "show", "eth0")
    assert "mtu 1400" in guest.run("ip", "link", "show", "eth0")
    routes = guest.run("ip", "route")
    assert "169.254.169.254 via 192.168.50.1" in routes and "default via 192.168.50.1" in routes
    assert guest.pings("10.77.0.1")  # the switch knows no 192.168.50.0/24: only NAT brings its answer back
    with lab1.inside():
        assert port.mac in cloud.network_drivers[lab1].inventory()["leases"]


@pytest.mark.covers("S297", "S116")
def test_guests_on_two_hosts_reach_each_other_and_each_its_own_gateway(cloud):
    lab1, lab2 = cloud.hosts
    network = cloud.network(51)
    one, two = cloud.boot(network, lab1, 5, PING), cloud.boot(network, lab2, 6, PING)
    assert one.pings(two.port.ip) and two.pings(one.port.ip)
    assert one.pings(two.port.ip, "-s", "1300", "-M", "do")
    assert one.pings("192.168.51.1") and two.pings("192.168.51.1")
    for guest in (one, two):
        assert "fa:16:3e:33:ff:01" in guest.run("ip", "neigh", "show", "192.168.51.1")


@pytest.mark.covers("S301", "S185")
@pytest.mark.parametrize("apart", [False, True], ids=["one host", "two hosts"])
def test_a_guest_is_closed_until_a_rule_opens_it_and_closed_again_without_it(cloud, apart):
    lab1, lab2 = cloud.hosts
    network = cloud.network(52)
    inner, outer = cloud.boot(network, lab1, 5), cloud.boot(network, lab2 if apart else lab1, 6)
    server = inner.listens(8080)
    try:
        assert not outer.pings(inner.port.ip) and not outer.reaches(inner.port.ip, 8080)
        assert inner.pings("192.168.52.1")  # its own traffic and the answers to it go through
        cloud.replace(network, inner, tcp(8080, outer.port.ip))
        assert outer.reaches(inner.port.ip, 8080) and not outer.pings(inner.port.ip)
        cloud.replace(network, inner, tcp(8080, "192.168.52.99"), PING)
        assert outer.pings(inner.port.ip) and not outer.reaches(inner.port.ip, 8080)
        cloud.replace(network, inner)
        assert not outer.pings(inner.port.ip)
    finally:
        server.kill()
        server.wait()


@pytest.mark.covers("S301")
def test_what_comes_from_the_gateway_obeys_a_guests_rules_and_the_host_has_no_way_in(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(53)
    guest = cloud.boot(network, lab1, 5)
    ping = ["ping", "-c", "1", "-W", "1", guest.port.ip]
    assert " 0% packet loss" not in lab1.within(network.id, *ping, check=False)
    cloud.replace(network, guest, PING)
    assert " 0% packet loss" in lab1.within(network.id, *ping, check=False)
    assert " 0% packet loss" not in lab1.run(*ping, check=False)
    lab1.run("ip", "route", "add", guest.port.ip, "dev", network.view(lab1).bridge)
    assert " 0% packet loss" not in lab1.run(*ping, check=False)


def test_a_guest_cannot_speak_as_another(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(54)
    liar, victim = cloud.boot(network, lab1, 5, PING), cloud.boot(network, lab1, 6, PING)
    assert liar.pings(victim.port.ip)
    liar.run("ip", "addr", "add", "192.168.54.77/24", "dev", "eth0", check=True)
    assert not liar.pings(victim.port.ip, "-I", "192.168.54.77")
    liar.run("ip", "link", "set", "eth0", "address", "fa:16:3e:36:00:99", check=True)
    liar.run("ip", "neigh", "flush", "all")
    assert not liar.pings(victim.port.ip, "-I", "192.168.54.5")


def test_not_even_one_frame_of_a_liar_arrives(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(68)
    liar = cloud.boot(network, lab1, 5)
    victim = cloud.boot(network, lab1, 6, Rule(direction="ingress", protocol="udp"))
    liar.run("ip", "addr", "add", "192.168.68.77/24", "dev", "eth0", check=True)
    assert liar.pings("192.168.68.1")
    mac = victim.port.mac
    liar.run("ip", "neigh", "replace", victim.port.ip, "lladdr", mac, "dev", "eth0", "nud", "permanent", check=True)

    def arrives(source: str, within_s: float = 30) -> bool:
        listen = (
            "import socket\ns=socket.socket(2,2); s.bind(('0.0.0.0',9)); "
            f"s.settimeout({within_s}); print('on',flush=True)\n"
        )
        listen += "try: print(s.recvfrom(9)[1][0])\nexcept OSError: pass"
        child = subprocess.Popen(
            ["ip", "netns", "exec", victim.namespace, "python3", "-c", listen], stdout=subprocess.PIPE, text=True
        )
        child.stdout.readline()
        say = f"import socket; s=socket.socket(2,2); s.bind(('{source}',0)); s.sendto(b'x',('{victim.port.ip}',9))"
        liar.run("python3", "-c", say, check=True)
        return source in child.communicate()[0]

    assert arrives(liar.port.ip)
    assert not arrives("192.168.68.77", within_s=2)


def test_without_port_security_it_may(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(55)
    free, other = cloud.boot(network, lab1, 5, port_security=False), cloud.boot(network, lab1, 6, PING)
    free.run("ip", "addr", "add", "192.168.55.77/24", "dev", "eth0", check=True)
    assert free.pings(other.port.ip, "-I", "192.168.55.77")
    assert other.pings(free.port.ip)


def test_networks_do_not_reach_each_other(cloud):
    lab1, _ = cloud.hosts
    one = cloud.boot(cloud.network(56), lab1, 5, PING)
    two = cloud.boot(cloud.network(57), lab1, 5, PING)
    assert not one.pings(two.port.ip)


@pytest.mark.covers("S078", "S373")
def test_metadata_is_answered_on_the_host_whatever_the_rules_and_nothing_else_of_the_host_is(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(58)
    guest = cloud.boot(network, lab1, 5)
    cloud.replace(network, guest)
    serve = (
        "import http.server as h\nclass H(h.BaseHTTPRequestHandler):\n def do_GET(s):\n"
        "  s.send_response(200); s.end_headers(); s.wfile.write(s.client_address[0].encode())\n"
        " def log_message(s,*a): pass\n"
        "v=h.HTTPServer(('0.0.0.0',PORT),H); print('on',flush=True); v.serve_forever()"
    )
    inside = ["nsenter", f"--net={cloud.network_drivers[lab1].namespace(network.id).path}", "--"]
    outside = ["ip", "netns", "exec", lab1.namespace]
    places = ((inside, 80), (inside, 8775), (outside, 8775))
    servers = []
    for enter, number in places:
        words = [*enter, "python3", "-c", serve.replace("PORT", str(number))]
        servers.append(subprocess.Popen(words, stdout=subprocess.PIPE, text=True))
        servers[-1].stdout.readline()
    try:
        ask = "import urllib.request as u; print(u.urlopen('http://169.254.169.254/', timeout=30).read().decode())"
        assert guest.run("python3", "-c", ask).strip() == guest.port.ip
        assert not guest.reaches("192.168.58.1", 8775) and not guest.reaches(lab1.address, 8775)
        assert not guest.reaches("169.254.169.254", 8775) and not guest.reaches("192.168.58.1", 80)
    finally:
        for server in servers:
            server.kill()
            server.wait()


def test_a_network_driver_started_again_finds_what_it_left_and_mends_what_died(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(59)
    guest = cloud.boot(network, lab1, 5, PING)
    cloud.network_drivers[lab1].close()
    again = LinuxNetworkDriver(lab1.name, CLUSTER, lab1.state_dir, lab1.address)
    before = again._dhcp(network.id).pid()
    os.kill(before, 9)
    lab1.run("nft", "flush", "ruleset")
    with lab1.inside():
        again.open()
        cloud.network_drivers[lab1] = again
        assert again.carried() == {network.id: network.revision - 1}  # lab2 took the last number
        assert again._dhcp(network.id).pid() not in (None, before)
        assert nft.loaded(CLUSTER)
        stale = msgspec.structs.replace(network.view(lab1), revision=0)
        assert again.apply(stale) is False
    assert guest.pings("192.168.59.1")


def test_a_view_kept_by_an_earlier_version_is_asked_for_again_and_guests_go_on(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(70)
    one, two = (cloud.boot(network, lab1, last, PING) for last in (5, 6))
    cloud.network_drivers[lab1].close()
    path = lab1.state_dir / "networks" / network.id / "view.json"
    kept = msgspec.json.decode(path.read_bytes())["view"]
    for port in kept["ports"]:  # one address, not yet in a list
        port |= port.pop("addresses")[0]
    path.write_bytes(msgspec.json.encode(kept))
    again = cloud.network_drivers[lab1] = network_driver(lab1)
    assert again.carried() == {} and one.pings(two.port.ip)
    cloud.apply(network)
    assert network.id in again.carried() and one.pings(two.port.ip)


@pytest.mark.parametrize("apart", [False, True], ids=["one host", "two hosts"])
def test_a_guest_is_reached_at_all_its_addresses_and_takes_no_other(cloud, apart):
    lab1, lab2 = cloud.hosts
    network = cloud.network(69)
    watcher = cloud.boot(network, lab2 if apart else lab1, 5, PING)
    guest = cloud.boot(network, lab1, 6, PING, others=(7,))
    for last in (7, 8):
        guest.run("ip", "addr", "add", f"192.168.69.{last}/24", "dev", "eth0", check=True)
    asked = [f"192.168.69.{last}" for last in (6, 7, 8)]
    assert watcher.reached(*asked) == set(asked[:2]) == set(guest.port.ipv4)
    assert guest.dhcp() and "192.168.69.6/24" in guest.run("ip", "-4", "addr", "show", "eth0")


@pytest.mark.covers("S297")
def test_unplugged_ports_leave_no_tap_rule_or_lease_and_their_address_serves_the_next(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(60)
    first = cloud.boot(network, lab1, 5)
    assert first.dhcp()
    its = cloud.network_drivers[lab1]
    with lab1.inside():
        its.unplug(first.port.id)
        its.unplug(first.port.id)
        assert its.inventory() == {**EMPTY, "bridges": [network.view(lab1).bridge]}
    assert first.port.id.replace("-", "") not in lab1.run("nft", "list", "ruleset")
    del network.ports[first.port.id]
    next_port = msgspec.structs.replace(network.port(lab1, 7), addresses=first.port.addresses)
    network.ports[next_port.id] = (lab1, next_port)
    cloud.apply(network)
    cloud.guests.append(StandIn(lab1, its, next_port))
    assert cloud.guests[-1].dhcp()


def test_a_bridge_somebody_deleted_is_built_again_with_its_guests_on_it(cloud):
    lab1, lab2 = cloud.hosts
    network = cloud.network(66)
    guest, other = cloud.boot(network, lab1, 5, PING), cloud.boot(network, lab2, 6, PING)
    view = network.view(lab1)
    lab1.run("ip", "link", "del", view.bridge)
    lab1.run("ip", "link", "del", view.vxlan)
    assert not guest.pings("192.168.66.1")
    with lab1.inside():
        cloud.network_drivers[lab1].tend()
    assert guest.pings_soon("192.168.66.1") and guest.pings_soon(other.port.ip)


def test_an_address_that_moves_to_another_host_is_followed(cloud):
    lab1, lab2 = cloud.hosts
    network = cloud.network(67)
    watcher, first = cloud.boot(network, lab1, 5, PING), cloud.boot(network, lab2, 6, PING)
    assert watcher.pings(first.port.ip)
    port = first.port
    network.ports[port.id] = (lab1, port)
    cloud.apply(network)
    first.close()
    cloud.guests.append(StandIn(lab1, cloud.network_drivers[lab1], port))
    cloud.guests[-1].configure()
    assert watcher.pings(port.ip)


def test_a_second_host_is_ready_for_a_guest_before_it_comes_and_then_has_its_frames(cloud):
    lab1, lab2 = cloud.hosts
    network = cloud.network(68)
    watchers = [cloud.boot(network, host, last, PING) for host, last in ((lab1, 5), (lab2, 7))]
    before = cloud.boot(network, lab2, 6, PING)
    port = before.port
    network.prepared[port.id] = lab1
    cloud.apply(network)
    after = StandIn(lab1, cloud.network_drivers[lab1], port)
    cloud.guests.append(after)
    assert all(watcher.pings(port.ip) for watcher in watchers), "frames go where they went"
    before.run("ip", "link", "set", "eth0", "down")
    after.configure()
    after.run("ping", "-c", "1", "-W", "0.2", watchers[0].port.ip)  # the bridge learns of it before the driver does
    network.ports[port.id], network.prepared[port.id] = (lab1, port), lab2
    cloud.apply(network)
    assert all(watcher.pings(port.ip) for watcher in watchers)
    with lab2.inside():
        assert port.tap in cloud.network_drivers[lab2].inventory()["taps"], "its guest is still there"


def test_ports_a_new_view_lacks_are_unplugged(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(61)
    guest = cloud.boot(network, lab1, 5)
    network.ports.clear()
    cloud.apply(network)
    with lab1.inside():
        assert cloud.network_drivers[lab1].inventory()["taps"] == []
    assert guest.port.tap not in lab1.run("ip", "link")


def test_what_is_not_ours_is_left_alone(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(62)
    view = network.view(lab1)
    lab1.run("ip", "link", "add", view.bridge, "type", "bridge")
    try:
        with lab1.inside(), pytest.raises(NetworkError, match="does not belong to this cluster"):
            cloud.network_drivers[lab1].apply(view)
        with lab1.inside():
            cloud.network_drivers[lab1].forget(network.id)
        assert view.bridge in lab1.run("ip", "link")
    finally:
        with contextlib.suppress(AssertionError):
            lab1.run("ip", "link", "del", view.bridge)


def test_plugging_into_a_network_not_carried_is_refused(cloud):
    lab1, _ = cloud.hosts
    with lab1.inside(), pytest.raises(NetworkError, match="apply it first"):
        cloud.network_drivers[lab1].plug(Network(63).port(lab1, 5))


def test_a_network_without_a_gateway_serves_dhcp_too(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(64, gateway=None)
    network.gateway = None
    port = network.port(lab1, 5)
    cloud.apply(network)
    guest = StandIn(lab1, cloud.network_drivers[lab1], port)
    cloud.guests.append(guest)
    assert guest.dhcp()
    routes = guest.run("ip", "route")
    assert "default" not in routes and "169.254.169.254 dev eth0" in routes


def test_a_gateway_outside_the_range_is_told_to_be_on_the_link_and_answers(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(56)
    network.gateway = "10.99.99.1"
    port = network.port(lab1, 5)
    cloud.apply(network)
    guest = StandIn(lab1, cloud.network_drivers[lab1], port)
    cloud.guests.append(guest)
    assert guest.dhcp()
    assert "default via 10.99.99.1" in guest.run("ip", "route")
    assert guest.pings("10.99.99.1")


def test_guests_of_several_subnets_get_their_own_routes_and_reach_each_other(cloud):
    lab1, lab2 = cloud.hosts
    # one more than the API takes, in place of that to a gateway outside
    most = tuple(HostRoute(destination=f"172.20.0.{number}/32", nexthop="10.72.0.9") for number in range(15))
    subnets = (
        Subnet(cidr="10.71.0.0/30", gateway="10.71.0.1"),
        Subnet(cidr="10.72.0.0/28", gateway="10.72.0.1", dns=tuple(f"9.9.9.{n}" for n in range(5)), routes=most),
        Subnet(cidr="10.73.0.0/30", gateway=None),
    )
    network, guests = cloud.network(70, subnets=subnets), []
    for number, host in enumerate((lab1, lab1, lab2)):
        port = network.port(host, number + 1, PING)
        own = msgspec.structs.replace(port.addresses[0], ip=f"10.7{number + 1}.0.2")
        port = msgspec.structs.replace(port, addresses=(own,), hostname="h" * 63)
        network.ports[port.id] = (host, port)
        cloud.apply(network)
        guests.append(StandIn(host, cloud.network_drivers[host], port))
        cloud.guests.append(guests[-1])
        assert guests[-1].dhcp() and f"{own.ip}/" in guests[-1].run("ip", "-4", "addr")
    routes = [guest.run("ip", "route") for guest in guests]
    assert "default via 10.71.0.1" in routes[0] and "172.20" not in routes[0] and "default" not in routes[2]
    assert "default via 10.72.0.1" in routes[1] and routes[1].count("via 10.72.0.9") == 15
    assert guests[1].reached("10.71.0.2", "10.73.0.2", "10.77.0.1") == {"10.71.0.2", "10.73.0.2", "10.77.0.1"}
    guests[2].run("ip", "route", "add", "default", "via", "10.71.0.1", check=True)
    assert guests[2].reached("10.71.0.2", "10.77.0.1") == {"10.71.0.2"}, "without a gateway it has no way out"
    with lab1.inside():
        cloud.network_drivers[lab1].tend()
        assert not cloud.network_drivers[lab1]._missing(network.view(lab1))


def test_a_subnet_can_offer_no_name_server(cloud):
    host = cloud.hosts[0]
    network = cloud.network(74, subnets=(Subnet(cidr="192.168.74.0/24", gateway="192.168.74.1", dns=(NO_DNS,)),))
    guest = cloud.boot(network, host, 5)
    script = host.state_dir / "offered.sh"
    script.write_text('#!/bin/sh\necho "ip=$ip dns=$dns."\n')
    script.chmod(0o755)
    assert f"ip={guest.port.ip} dns=." in guest.run("busybox", "udhcpc", "-i", "eth0", "-s", str(script), "-fqn")


def test_a_sweep_takes_all_of_this_cluster_off_the_machine_even_without_records(cloud):
    lab1, _ = cloud.hosts
    network = cloud.network(65)
    guest = cloud.boot(network, lab1, 5)
    lab1.run("ip", "link", "add", "theirs", "type", "bridge")
    its = LinuxNetworkDriver(lab1.name, CLUSTER, lab1.state_dir, lab1.address)
    (lab1.state_dir / "networks" / network.id / "view.json").unlink()
    with lab1.inside():
        removed = its.sweep()
        assert its.inventory() == EMPTY and its.sweep() == []
    assert any(guest.port.tap in line for line in removed) and any("DHCP" in line for line in removed)
    assert lab1.run("nft", "list", "tables").strip() == ""
    assert "theirs" in lab1.run("ip", "link")
    assert lab1.run("cat", "/proc/sys/net/ipv4/ip_forward").strip() == "0"
    lab1.run("ip", "link", "del", "theirs")


def test_rules_of_one_network_that_the_kernel_refuses_keep_no_other_network_from_its_own(cloud):
    """threat: one view that contradicts itself, and from then on no rule of any guest here changes, nor does the host
    start again."""
    lab1, _ = cloud.hosts
    good, bad = cloud.network(57), cloud.network(58)
    outer, inner = cloud.boot(good, lab1, 5), cloud.boot(good, lab1, 6)
    first = bad.port(lab1, 7)
    second = msgspec.structs.replace(bad.port(lab1, 8), id=first.id[:13] + "-4000-8000-000000000001")
    assert second.tap == first.tap and second.id != first.id
    view = msgspec.structs.replace(bad.view(lab1), ports=(first, second))
    network_driver = cloud.network_drivers[lab1]
    with lab1.inside(), pytest.raises(NetworkError, match="loading the firewall rules"):
        network_driver.apply(view)
    cloud.replace(good, inner, PING)
    assert outer.pings(inner.port.ip)
    again = LinuxNetworkDriver(lab1.name, CLUSTER, lab1.state_dir, lab1.address)
    with lab1.inside():
        again.open()
        assert bad.id not in again.carried() and good.id in again.carried()
        again.close()
