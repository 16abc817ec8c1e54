"""Guests resolve names through a name server that only the host can reach. The tests send real queries."""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

import pytest

from nova0.host.network import host_dns
from tests.vm.networks import network_driver
from tests.waiting import wait_until

pytestmark = pytest.mark.root
ANSWER = "192.0.2.7"
_QUERY = """
import socket, sys
server, kind, name = sys.argv[1:]
labels = b"".join(bytes([len(x)]) + x.encode() for x in name.split("."))
query = b"id\\1\\0\\0\\1" + bytes(6) + labels + b"\\0\\0\\1\\0\\1"
link = socket.socket(type=socket.SOCK_STREAM if kind == "tcp" else socket.SOCK_DGRAM)
link.settimeout(10)
link.connect((server, 53))
link.send(len(query).to_bytes(2) * (kind == "tcp") + query)
print(socket.inet_ntoa(link.recv(999)[-4:]))
"""


@pytest.fixture
def use_name_server(cloud, tmp_path, monkeypatch):
    def use(address):
        host_dns.RESOLV_CONF.write_text(f"nameserver {address}\n")
        for host, driver in cloud.network_drivers.items():
            with host.inside():
                driver.tend()

    monkeypatch.setattr(host_dns, "RESOLVED_UPSTREAM", tmp_path / "missing")
    monkeypatch.setattr(host_dns, "RESOLV_CONF", tmp_path / "resolv.conf")
    return use


@contextlib.contextmanager
def own_resolver(host):
    host.run("sysctl", "-qw", "net.ipv6.conf.lo.disable_ipv6=0")
    options = f"-k --conf-file=/dev/null --no-resolv --pid-file= --address=/test/{ANSWER} --interface=lo -z"
    with subprocess.Popen(["ip", "netns", "exec", host.namespace, "dnsmasq", *options.split()]) as resolver:
        try:
            wait_until(lambda: host.run("ss", "-Hltn").count(":53 ") == 2, "the resolver listens")
            yield
        finally:
            resolver.kill()


def resolves(guest, name, transport="udp"):
    return guest.run("python3", "-Sc", _QUERY, guest.port.addresses[0].gateway, transport, name).strip() == ANSWER


@pytest.mark.parametrize("server", ["127.0.0.1", "::1"])
def test_a_guest_uses_the_resolver_on_the_hosts_loopback_also_while_the_agent_is_down(cloud, use_name_server, server):
    use_name_server(server)
    host, network = cloud.hosts[0], cloud.network(61)
    relay = host_dns.Relay(host.name, host.state_dir / "networks" / network.id)
    with own_resolver(host):
        guest = cloud.boot(network, host, 5)
        assert resolves(guest, "a.test") and resolves(guest, "b.test", "tcp")
        assert "Uid:\t65534" in Path(f"/proc/{relay.pid()}/status").read_text()

        os.kill(relay.pid(), signal.SIGKILL)
        wait_until(relay.has_exited, "the relay has exited")
        with host.inside():
            cloud.network_drivers[host].tend()
        cloud.network_drivers[host].close()
        assert resolves(guest, "c.test")

        pid = relay.pid()
        cloud.network_drivers[host] = network_driver(host)
        assert relay.pid() == pid and cloud.network_drivers[host].troubles() == []
        with host.inside():
            cloud.network_drivers[host].forget(network.id)
        wait_until(lambda: not Path(f"/proc/{pid}/fd/0").exists(), "the relay has ended")


def test_guests_that_may_not_leave_the_host_get_no_relay(cloud, use_name_server):
    use_name_server("127.0.0.1")
    host = cloud.hosts[0]
    cloud.network_drivers[host].close()
    cloud.network_drivers[host] = network_driver(host, guest_nat="none")
    with own_resolver(host):
        assert not resolves(cloud.boot(cloud.network(62), host, 5), "a.test")


def test_a_host_without_a_name_server_reports_that_until_it_has_one(cloud, use_name_server):
    use_name_server("not-an-address")
    host = cloud.hosts[0]
    driver = cloud.network_drivers[host]
    cloud.boot(cloud.network(63, dns=("192.0.2.53",)), host, 5)
    assert driver.troubles() == []
    guest = cloud.boot(cloud.network(64), host, 5)
    [issue] = driver.troubles()
    assert "cannot resolve public names" in issue.what and "--dns-nameserver" in issue.remedy

    with host.inside():
        driver.tend()
    use_name_server("127.0.0.1")
    with own_resolver(host):
        assert driver.troubles() == [] and resolves(guest, "a.test")
