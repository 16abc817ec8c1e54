"""The NICs that nova0 refuses to move into a bridge, whichever program has configured them."""

import pytest

from nova0.host.network.physical import addressing, segments
from nova0.objects.errors import NetworkError
from nova0.objects.network.topology import Segment
from tests.vm.networks import CLUSTER, Network, network_driver

pytestmark = pytest.mark.root
IPV6 = "sysctl -qw net.ipv6.conf.up0.disable_ipv6=0 net.ipv6.conf.lo.disable_ipv6=0"


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ("ip addr add 10.77.0.99/24 dev up0 valid_lft 900 preferred_lft 900", "10.77.0.99 from DHCP"),
        (f"{IPV6}; ip addr add fd00::9/128 dev up0 valid_lft 900 preferred_lft 900", "fd00::9 from DHCP"),
        ("ip route add 192.0.2.0/24 nexthop via 10.77.0.1 nexthop via 10.77.0.2", "cannot move the route to 192.0.2"),
        ("ip rule add iif up0 table 7", "a routing rule names up0"),
    ],
)
def test_the_host_reports_the_reason_and_leaves_the_nic_alone(switch, change, reason):
    host = switch.host()
    host.run("sh", "-ec", change)
    with host.inside():
        driver = network_driver(host, physical_networks=segments.default_mapping(host.name, CLUSTER, host.address))
        obstacle = driver.carries().unbridgeable["lan"]
        assert reason in obstacle.what and "br0" in obstacle.remedy and driver.troubles() == []
        with pytest.raises(NetworkError, match=reason):
            driver.apply(Network(mtu=1500, segment=Segment(physical_network="lan")).view(host))
        driver.close()
    assert "br-up0" not in host.run("ip", "link")


def test_an_advertised_route_with_a_nexthop_object_moves(switch):
    """systemd-networkd 257 installs the default route like this."""
    host = switch.host()
    route = "ip nexthop add id 7 via fe80::1 dev up0; ip -6 route add default nhid 7 proto ra expires 600"
    host.run("sh", "-ec", f"{IPV6}; {route}; ip link add name other up type veth peer name end; ip link set end up")
    host.run("sysctl", "-qw", "net.ipv6.conf.other.disable_ipv6=0")
    with host.inside():
        had = addressing.Addressing.of(host.name, "up0")
    had.check_movable()
    for line in (*had.taken_from("up0"), *had.given_to("other")):
        host.run("ip", *line.split())
    [moved] = host.run("ip", "-6", "route", "show", "default").splitlines()
    assert "via fe80::1 dev other" in moved and "expires" in moved
