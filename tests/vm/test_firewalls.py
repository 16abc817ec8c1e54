"""Real firewalls block guests, nova0 detects that with packets, and `nova0 doctor --fix` repairs it persistently."""

from __future__ import annotations

import contextlib
import ipaddress
from collections.abc import Iterator

import pytest

from nova0.host.network.firewall import monitor, probe
from tests.vm.firewalls import DOCKER, Sandbox
from tests.vm.hosts import run
from tests.vm.networks import NetworkDrivers, network_driver, python, tcp, without_counters
from tests.waiting import wait_until

pytestmark = pytest.mark.root
ALL_PATHS = [probe.BRIDGED4, probe.BRIDGED6, probe.OUTBOUND, probe.INBOUND]
LISTEN = "import socket,sys\ns=socket.create_server(('',int(sys.argv[1])))\nprint('on')\nsys.stdin.read()"
NFTABLES = """nft 'add table inet filter
add chain inet filter input { type filter hook input priority 0; policy drop; }
add rule inet filter input ct state established,related accept
add rule inet filter input iif lo accept
add chain inet filter forward { type filter hook forward priority 0; }
add rule inet filter forward reject'"""
IPTABLES = (
    "for p in iptables ip6tables; do $p -P FORWARD DROP; $p -A INPUT -i lo -j ACCEPT; $p -A INPUT -j REJECT; done"
)
# name -> the script that starts the firewall, and the script that restores the stored rules after a boot
FIREWALLS = {
    "ufw": ("ufw --force enable", "/usr/lib/ufw/ufw-init start"),
    "firewalld": ("", "firewall-cmd --complete-reload"),
    "Docker": (DOCKER, f"ip link del docker0; sh /etc/nova0/firewall.sh; {DOCKER}"),
    "iptables": (IPTABLES, f"{IPTABLES}; sh /etc/nova0/firewall.sh"),
    "nftables": (NFTABLES, f"{NFTABLES}; sh /etc/nova0/firewall.sh"),
}


@pytest.fixture
def sandbox(switch, tmp_path) -> Iterator[Sandbox]:
    with contextlib.closing(Sandbox(switch.host(), tmp_path)) as made:
        yield made


def start(sandbox: Sandbox, name: str) -> None:
    if name == "firewalld":
        sandbox.start_firewalld()
    sandbox.shell(FIREWALLS[name][0])


def levels(findings: dict[str, dict[str, str]]) -> dict[str, str]:
    return {subject: finding["level"] for subject, finding in findings.items()}


@contextlib.contextmanager
def listening(namespace: str, port: int) -> Iterator[None]:
    with python(namespace, LISTEN, str(port)):
        yield


def connects(namespace: str, address: str, port: int, timeout_s: float = 10) -> bool:
    code = f"import socket; socket.create_connection(('{address}', {port}), {timeout_s}); print('connected')"
    return "connected" in run("ip", "netns", "exec", namespace, "python3", "-Sc", code, check=False)


def test_doctor_fixes_ufw(sandbox):
    start(sandbox, "ufw")
    findings, shown = sandbox.doctor("--fix", "--yes")
    assert "ufw route allow in on n0b+ out on n0b+" in shown
    assert levels(findings) == {"firewall": "ok", "firewall ports": "ok"}
    assert "n0b+" in sandbox.shell("cat /etc/ufw/user6.rules")


def test_a_host_reports_a_firewall_that_starts_later_until_it_is_fixed(switch, monkeypatch):
    monkeypatch.setattr(monitor, "AFTER_CHANGE_OPEN_S", 0)
    monkeypatch.setattr(monitor, "AFTER_CHANGE_BLOCKED_S", 0)
    host = switch.host()
    devices = host.run("ip", "-br", "link")
    with contextlib.closing(network_driver(host)) as driver, host.inside():

        def reported() -> list[str]:
            driver.tend()
            driver.check_firewall()
            return [trouble.what for trouble in driver.troubles()]

        assert reported() == []
        host.run("sh", "-c", NFTABLES)
        assert reported() == [monitor.describe(ALL_PATHS)]
        host.run("nft", "flush ruleset")
        assert reported() == []
        monkeypatch.setattr(probe, "blocked_paths", lambda host: pytest.fail("tested again without a change"))
        assert reported() == []
    assert host.run("ip", "-br", "link") == devices and host.run("nft", "list", "ruleset") == ""
    assert host.run("cat", "/proc/sys/net/ipv4/ip_forward") == "0\n"


@pytest.mark.full
def test_no_test_packet_leaves_the_host_and_a_killed_test_is_cleaned_up(switch):
    host = switch.host()
    rules = f"""add table ip theirs
        add chain ip theirs pre {{ type nat hook prerouting priority dstnat; }}
        add rule ip theirs pre iifname "n0u*" dnat to 10.77.0.1
        add chain ip theirs in {{ type filter hook input priority 0; }}
        add rule ip theirs in reject
        add chain ip theirs out {{ type filter hook postrouting priority 0; }}
        add rule ip theirs out oifname up0 counter
        add table inet {probe.TABLE}"""
    host.run("nft", rules)
    host.run("ip", "link", "add", "n0bprobe", "type", "bridge")
    nic, ports = probe.Nic("up0", ipaddress.IPv4Interface(f"{host.address}/24")), [probe.Port("tcp", 7740)]
    with host.inside():
        assert probe.blocked_paths(host.name) == [probe.OUTBOUND]
        assert probe.closed_ports(host.name, nic, ports) == ports
        host.run("ip", "route", "add", "default", "via", "10.77.0.1", "table", "52")  # as a VPN client does
        host.run("ip", "rule", "add", "lookup", "52")
        assert probe.blocked_paths(host.name) == []
    assert "counter packets 0 " in host.run("nft", "list", "chain", "ip", "theirs", "out")
    assert "probe" not in host.run("ip", "-br", "link") + host.run("nft", "list", "tables")


@pytest.mark.full
@pytest.mark.parametrize("nova0_first", [False, True], ids=["firewall first", "nova0 first"])
@pytest.mark.parametrize("name", FIREWALLS)
def test_guests_work_after_the_fix_and_after_the_firewall_restarts(switch, sandbox, name, nova0_first):
    host = sandbox.host
    if not nova0_first:
        start(sandbox, name)
    with contextlib.ExitStack() as stack:
        cloud = NetworkDrivers([host])
        stack.callback(cloud.close)
        network = cloud.network(30)
        client, server = cloud.boot(network, host, 5), cloud.boot(network, host, 6, tcp(80))
        for namespace, port in ((server.namespace, 80), (switch.namespace, 80), (host.namespace, 7740)):
            stack.enter_context(listening(namespace, port))
        stack.enter_context(listening(host.namespace, 2222))
        if nova0_first:
            start(sandbox, name)

        def works() -> bool:
            paths = [(client.namespace, server.port.ip, 80), (client.namespace, "10.77.0.1", 80)]
            return all(connects(*path) for path in [*paths, (switch.namespace, host.address, 7740)])

        assert not connects(client.namespace, server.port.ip, 80, 0.5)
        findings, _ = sandbox.doctor()
        assert findings["firewall"]["found"] == monitor.describe(ALL_PATHS)
        assert findings["firewall ports"]["level"] == ("ok" if name == "Docker" else "warning")

        findings, shown = sandbox.doctor("--fix", "--yes")
        assert f"Changes for {name}:" in shown
        assert levels(findings) == {"firewall": "ok", "firewall ports": "ok"}, shown
        assert works()
        assert name == "Docker" or not connects(switch.namespace, host.address, 2222, 0.5)
        assert not connects(server.namespace, client.port.ip, 80, 0.5), "security groups still apply"
        assert not connects(client.namespace, host.address, 7740, 0.5), "guests still cannot reach the host"

        rules = without_counters(sandbox.shell("nft -s list ruleset"))
        assert "was not changed" in sandbox.doctor("--fix", "--yes")[1]
        sandbox.shell("if [ -e /etc/nova0/firewall.sh ]; then sh /etc/nova0/firewall.sh; fi")
        assert without_counters(sandbox.shell("nft -s list ruleset")) == rules

        sandbox.shell(("" if name == "firewalld" else "nft flush ruleset; ") + FIREWALLS[name][1])
        with host.inside():
            cloud.network_drivers[host].tend()
            assert probe.blocked_paths(host.name) == []
        assert works()


@pytest.mark.full
@pytest.mark.parametrize("name", ["ufw", "firewalld"])
def test_a_firewall_and_docker_are_fixed_together(sandbox, name):
    start(sandbox, name)
    start(sandbox, "Docker")
    findings, shown = sandbox.doctor("--fix", "--yes")
    assert levels(findings) == {"firewall": "ok", "firewall ports": "ok"}, shown


@pytest.mark.full
def test_up_launch_and_ps_warn_until_the_firewall_is_fixed(sandbox):
    warning = "firewall blocks IPv4 on guest networks"
    sandbox.environment |= {"NOVA0_NETWORK_DRIVER": "linux", "NOVA0_COMPUTE_DRIVER": "fake"}
    start(sandbox, "ufw")
    try:
        up = sandbox.nova0("up", "--fake", "--daemon")
        assert warning in up.stdout, up.stderr
        launch = sandbox.nova0("launch", "--json")
        assert launch.returncode == 0 and warning in launch.stderr and warning not in launch.stdout
        assert warning in sandbox.nova0("ps").stdout
        unconfirmed = sandbox.nova0("doctor", "--fix")
        assert unconfirmed.returncode == 2 and "Changes for ufw" in unconfirmed.stderr
        assert "n0b" not in sandbox.shell("cat /etc/ufw/user.rules")
        fixed = sandbox.nova0("doctor", "--fix", "--yes")
        assert "Changes for ufw" in fixed.stderr and warning not in fixed.stdout
        wait_until(lambda: warning not in sandbox.nova0("ps").stdout, "the host tests the firewall again")
        assert warning not in sandbox.nova0("launch").stderr
    finally:
        sandbox.nova0("destroy", "--force", "--purge", "--yes")
