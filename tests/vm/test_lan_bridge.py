"""A host keeps its DNS, IPv6 and routes when its NIC moves into the LAN bridge, or nova0 refuses the move.

The hosts run the real systemd-networkd, systemd-resolved, NetworkManager and ifupdown. The switch is the LAN's router:
it answers DNS queries, advertises IPv6, and has an address behind each kind of route.
"""

import contextlib
import itertools
import os
import re
import subprocess
import time

import msgspec
import pytest

from nova0.objects.network.topology import Segment
from tests.tiers import sample
from tests.vm.hosts import Switch, run
from tests.vm.managed_hosts import PACKAGES, REQUIRED, ManagedHost
from tests.vm.networks import CLUSTER, Network
from tests.waiting import wait_until

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(
        not all((PACKAGES / name).is_dir() for name in REQUIRED), reason="scripts/test unpacks packages"
    ),
]
ROUTER, ADDRESS, BRIDGE = "10.77.0.1", "10.77.0.11", "br-up0"
BEHIND_DEFAULT, BEHIND_STATIC, BEHIND_IPV6 = "198.51.100.1", "203.0.113.1", "2001:db8::1"
NETWORK_FILE = "/etc/systemd/network/10-lan.network"
_numbers = itertools.count()


class Lan(ManagedHost):
    """A host with the NIC up0, which nothing has configured yet."""

    def __init__(self, switch, scratch):
        super().__init__(switch.host(), scratch)
        self.switch = switch
        self.view = Network(77, mtu=1500, first="10.77.0", segment=Segment(physical_network="lan")).view(self.host)
        self.shell("ip addr flush up0; ip link set up0 down; sysctl -qw net.ipv6.conf.all.disable_ipv6=0")
        self.mac = self.shell("cat /sys/class/net/up0/address").strip()

    def on_router(self, script):
        return run("ip", "netns", "exec", self.switch.namespace, "sh", "-ec", script)

    def problems(self):
        """Return what does not work. Each name is new, so no cache can answer, and needs the search domain."""
        probes = {"DNS": f"getent ahostsv4 name{next(_numbers)}", "static route": "ip route | grep ^203.0.113.0/24"}
        probes |= {f"ping {ip}": f"ping -c1 -W1 {ip}" for ip in (BEHIND_DEFAULT, BEHIND_STATIC, BEHIND_IPV6)}
        script = "\n".join(f"RES_OPTIONS=timeout:1 {probe} >/dev/null || echo {name}" for name, probe in probes.items())
        return self.shell(script).splitlines()

    def wait_until_everything_works(self):
        wait_until(lambda: not self.problems(), lambda: f"{self.problems()}\n{self.shell('ip a; ip r; ip -6 r')}")

    def wait_for_new_prefix(self, device):
        """Verify that the host still processes router advertisements."""
        prefix = f"fd00:{next(_numbers) + 100}:"
        self.on_router(f"ip addr add {prefix}:1/64 dev br0 nodad")
        wait_until(lambda: prefix in self.shell(f"ip addr show {device}"), f"an address in {prefix}:/64")

    def fail_link(self):
        self.on_router("ip link set p1 down")
        wait_until(lambda: "NO-CARRIER" in self.shell("ip link show up0"), "the link is down")
        time.sleep(2)  # The daemons react within this time, and the correct reaction leaves nothing to wait for.
        self.on_router("ip link set p1 up")

    def move_as_release_0_2(self):
        """Leave the host as that release did: addresses, routes and accept_ra have moved, and nothing else has."""
        routes = self.shell("ip -4 route show dev up0 | grep via; ip -6 route show dev up0 proto ra | grep via")
        addresses = self.shell("ip -br addr show up0 scope global").split()[2:]
        lines = [
            f"ip link add {BRIDGE} address {self.mac} type bridge",
            f"ip link set {BRIDGE} alias 'nova0 {CLUSTER} physical up0'",
            f"sysctl -qw net.ipv6.conf.{BRIDGE}.accept_ra=$(sysctl -n net.ipv6.conf.up0.accept_ra)",
            f"ip link set {BRIDGE} up; ip link set up0 master {BRIDGE}",
            "ip -6 route flush dev up0 proto ra; ip addr flush up0 scope global",
            *(f"ip addr add {one} dev {BRIDGE} {'nodad' * (':' in one)}" for one in addresses),
            *(
                f"ip route add {one.replace('sec', '')} dev {BRIDGE} {'proto ra' * (':' in one)}"
                for one in routes.splitlines()
            ),
        ]
        self.shell("\n".join(lines))
        self.store_view()

    def store_view(self):
        path = self.host.state_dir / "networks" / self.view.id / "view.json"
        path.parent.mkdir(parents=True)
        path.write_bytes(msgspec.json.encode(self.view))

    def health_issues(self):
        self.call("tend")
        return [one for one in self.call("troubles") if one["what"].startswith(("physical", "automatic"))]


@pytest.fixture
def lan(tmp_path):
    with contextlib.closing(Switch(f"n0lb{os.getpid()}")) as switch, contextlib.closing(Lan(switch, tmp_path)) as made:
        made.on_router(
            "sysctl -qw net.ipv6.conf.all.forwarding=1 net.ipv6.conf.all.disable_ipv6=0\n"
            "ip link set br0 address 02:00:00:00:77:01; ip link add spare type veth peer spare2\n"
            "ip link set spare master br0 up; ip link set spare2 up; ip addr add fd00:77::1/64 dev br0 nodad\n"
            f"for ip in {BEHIND_DEFAULT} {BEHIND_STATIC} {BEHIND_IPV6}; do ip addr add $ip dev lo; done"
        )
        options = "--conf-file=/dev/null --no-resolv --leasefile-ro --pid-file= --address=/lan.test/192.0.2.7 -k"
        options += " --enable-ra --dhcp-range=::,constructor:br0,ra-only,10m --ra-param=br0,4,600"
        with subprocess.Popen(["ip", "netns", "exec", switch.namespace, "dnsmasq", *options.split()]) as router:
            try:
                made.start("dbus")
                yield made
            finally:
                router.kill()


def use_resolved(lan):
    lan.write("/etc/systemd/resolved.conf", "[Resolve]\nFallbackDNS=\nLLMNR=no\nMulticastDNS=no")
    lan.shell("ln -s /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf")
    lan.start("resolved")


def use_networkd(lan):
    """The file matches the NIC by name and driver, and a drop-in adds the static route."""
    settings = f"Address={ADDRESS}/24\nGateway={ROUTER}\nDNS={ROUTER}\nDomains=lan.test"
    lan.write(NETWORK_FILE, f"[Match]\nName=up0\nKind=veth\n[Network]\n{settings}")
    lan.write(f"{NETWORK_FILE}.d/route.conf", f"[Route]\nDestination=203.0.113.0/24\nGateway={ROUTER}")
    use_resolved(lan)
    lan.start("networkd")
    lan.wait_until_everything_works()


def use_ifupdown(lan):
    """ifupdown's hook gives the name server to resolved, as a setting of the link."""
    stanza = f"address {ADDRESS}/24\ngateway {ROUTER}\nup ip route add 203.0.113.0/24 via {ROUTER}"
    hook = f"up resolvectl dns up0 {ROUTER}\nup resolvectl domain up0 lan.test"
    lan.write("/etc/network/interfaces", f"auto up0\niface up0 inet static\n{stanza}\n{hook}")
    use_resolved(lan)
    lan.shell("ifup --no-scripts up0")
    lan.wait_until_everything_works()


def use_network_manager(lan):
    """Without udev's rules, the configuration must exclude nova0's devices."""
    main = "[main]\nplugins=keyfile\nno-auto-default=*\nhostname-mode=none\nrc-manager=file\nauth-polkit=root-only"
    devices = "[keyfile]\nunmanaged-devices=interface-name:n0*\n[device]\ncarrier-wait-timeout=200"
    lan.write("/etc/NetworkManager/NetworkManager.conf", f"{main}\n{devices}")
    lan.start("NetworkManager")
    lan.shell(
        f"nmcli connection add type ethernet con-name wired ifname up0 ipv4.method manual ipv4.addresses {ADDRESS}/24 "
        f"ipv4.gateway {ROUTER} ipv4.dns {ROUTER} ipv4.dns-search lan.test ipv4.routes '203.0.113.0/24 {ROUTER} 7'"
    )
    lan.wait_until_everything_works()


def assert_nic_is_as_before(lan):
    wait_until(lambda: BRIDGE not in lan.shell("ip link"), "no bridge")
    wait_until(lambda: "nova0" not in lan.shell("find /run/systemd /run/NetworkManager", check=False), "no files")
    lan.wait_until_everything_works()
    assert ADDRESS in lan.shell("ip addr show up0")


@pytest.mark.parametrize("configure", sample([use_networkd, use_ifupdown], gate=[use_networkd]))
def test_everything_moves_to_the_bridge_survives_a_link_failure_and_moves_back(lan, configure):
    configure(lan)
    lan.start_agent()
    assert lan.call("apply", lan.view) is True
    assert lan.problems() == [] and ADDRESS in lan.shell(f"ip addr show {BRIDGE}")
    assert lan.health_issues() == []

    lan.stop("agent")  # The host must not depend on nova0 for any of this.
    lan.fail_link()
    lan.stop("resolved")
    lan.start("resolved")
    lan.wait_for_new_prefix(BRIDGE)
    lan.wait_until_everything_works()
    assert "global" not in lan.shell("ip addr show up0")

    lan.start_agent()
    assert lan.health_issues() == [] and lan.call("carries")["unbridgeable"] == {}
    assert "up0 has its addresses and routes again" in " ".join(lan.call("sweep"))
    assert_nic_is_as_before(lan)
    lan.wait_for_new_prefix("up0")


def test_a_nic_of_network_manager_is_refused_and_the_printed_commands_create_a_working_bridge(lan):
    use_network_manager(lan)
    lan.start_agent()
    obstacle = lan.call("carries")["unbridgeable"]["lan"]
    assert "NetworkManager manages up0" in obstacle["what"] and obstacle["remedy"] in lan.call("apply", lan.view)
    assert_nic_is_as_before(lan)

    lan.shell(re.search("`(.*)`", obstacle["remedy"])[1])
    wait_until(lambda: "br0:connected\n" in lan.shell("nmcli -t -f DEVICE,STATE device"), "the bridge is active")
    lan.start_agent()
    assert lan.call("apply", lan.view) is True and lan.health_issues() == []
    assert "n0f" in lan.shell("ip link show master br0")
    lan.fail_link()
    wait_until(lambda: "master br0" in lan.shell("ip link show up0"), "the port is active")
    lan.wait_until_everything_works()


@pytest.mark.full
@pytest.mark.parametrize("configure", [use_networkd, use_ifupdown])
def test_an_upgrade_completes_the_move_of_an_earlier_release(lan, configure):
    configure(lan)
    lan.move_as_release_0_2()
    wait_until(lambda: "DNS" in lan.problems(), "the earlier release has broken DNS")
    lan.start_agent()
    lan.wait_until_everything_works()
    lan.fail_link()
    lan.wait_for_new_prefix(BRIDGE)
    lan.wait_until_everything_works()
    assert lan.call("apply", lan.view) is True and lan.health_issues() == []


@pytest.mark.full
@pytest.mark.parametrize("has_rebooted", [False, True])
def test_a_host_of_network_manager_that_has_servers_on_the_lan_keeps_them_and_reports_the_risk(lan, has_rebooted):
    use_network_manager(lan)
    lan.store_view() if has_rebooted else lan.move_as_release_0_2()
    lan.start_agent()
    assert lan.call("carries")["unbridgeable"] == {} and lan.call("apply", lan.view) is True
    [issue] = lan.health_issues()
    assert "NetworkManager manages up0" in issue["what"] and f"ipv4.dns {ROUTER}" in issue["remedy"]
    lan.fail_link()
    lan.wait_for_new_prefix(BRIDGE)
    wait_until(lambda: lan.call("tend") is not None and not lan.problems(), lan.problems)


@pytest.mark.full
@pytest.mark.parametrize("controller", ["lost", "fatal"])
@pytest.mark.parametrize(("configure", "advice"), [(use_networkd, NETWORK_FILE), (use_ifupdown, "bridge_ports up0")])
def test_a_move_that_is_not_confirmed_is_undone_completely(lan, configure, advice, controller):
    configure(lan)
    lan.start_agent(roll_back_s=15, controller=controller)
    answer = lan.call("apply", lan.view)
    assert answer == "the agent has exited" if controller == "fatal" else advice in answer
    assert_nic_is_as_before(lan)
    lan.wait_for_new_prefix("up0")


@pytest.mark.full
def test_networkd_gets_the_nic_back_if_the_bridge_is_deleted(lan):
    use_networkd(lan)
    lan.start_agent()
    assert lan.call("apply", lan.view) is True
    lan.stop("agent")
    lan.shell(f"rm -r {lan.host.state_dir}/networks/*/view.json; ip link del {BRIDGE}")
    lan.start_agent(interface="up0")
    assert_nic_is_as_before(lan)
