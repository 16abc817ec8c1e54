"""`nova0 expose` on two hosts with real networks and a real mesh: TCP from the world to a stand-in guest that moves."""

from __future__ import annotations

import json
import os
import signal

import pytest

from nova0.objects.network.topology import kept_view
from tests.vm.hosts import run
from tests.vm.networks import StandIn
from tests.vm.talk import Connection, seen_as, serves
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long]


class Guest(StandIn):
    """In place of the fake guest of the one port that a host has: a veth takes the place of its tap."""

    def __init__(self, host) -> None:
        views = (kept_view(one.read_bytes()) for one in host.state_dir.glob("networks/*/view.json"))
        [(view, port)] = [(view, port) for view in views for port in view.ports]
        self.host, self.port, self.namespace = host, port, f"{host.namespace}-guest"
        alias = json.loads(host.run("ip", "-j", "link", "show", port.tap))[0]["ifalias"]
        run("ip", "netns", "add", self.namespace)
        lines = [
            f"link del {port.tap}",
            f"link add {port.tap} type veth peer eth0 netns {self.namespace}",
            f'link set {port.tap} alias "{alias}" mtu {port.mtu} master {view.bridge} up',
        ]
        run("ip", "-n", host.namespace, "-batch", "-", given="\n".join(lines))
        self.run("ip", "link", "set", "eth0", "address", port.mac, "mtu", str(port.mtu), "up", check=True)
        assert self.dhcp()
        serves(self, 22)


@pytest.fixture
def lab(switch, capability_cache, tiny_image):
    made = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=2)
    made.options = {"NOVA0_COMPUTE_DRIVER": "fake", "NOVA0_NETWORK_DRIVER": "linux"}
    try:
        made.nova0("lab1", "up", "--daemon", "--host", "lab1", timeout_s=120)
        token = made.nova0("lab1", "token").split()[-1]
        made._run("lab2", ("join", "-", "--daemon", "--host", "lab2"), 60, token).check_returncode()
        yield made
    finally:
        made.end()


def test_an_exposed_port_follows_its_server_and_outlives_agent_and_controller(lab, switch, request):
    def guest_on(name: str) -> Guest:
        made = Guest(lab.hosts[name])
        request.addfinalizer(made.close)
        return made

    lab.nova0("lab1", "launch", "tiny", "web")
    first = lab.servers()["web"]["host"]
    [second] = lab.hosts.keys() - {first}
    gateway = guest_on(first).port.addresses[0].gateway
    exposed = json.loads(lab.nova0("lab1", "expose", "web", "22:8022", "--json"))
    where = (lab.first.address, 8022)
    assert (exposed["address"], exposed["blocked"]) == (lab.first.address, None)
    running = Connection(switch, *where)
    assert running.seen_as(10) == gateway
    assert json.loads(lab.nova0("lab1", "expose", "web", "80", "--json"))["blocked"] is None
    assert lab.first.run("ss", "-Hltn", "sport", "8022").split()[3] == f"{lab.first.address}:8022"

    lab.nova0("lab1", "migrate", "web", second)
    guest_on(second)
    assert not running.seen_as() and seen_as(switch, *where) == gateway
    running.close()

    stopped = [lab.lock_holder("lab1", "controller")]
    os.kill(stopped[0], signal.SIGSTOP)
    try:
        assert seen_as(switch, *where) == gateway
        os.kill(lab.lock_holder("lab1", "host"), signal.SIGKILL)
        wait_until(lambda: seen_as(switch, *where) == gateway, "its agent listens again without the controller")
    finally:
        os.kill(stopped[0], signal.SIGKILL)
    wait_until(lambda: "8022" in lab.nova0("lab1", "expose", check=False), "the controller is back")
    assert seen_as(switch, *where) == gateway
    lab.nova0("lab1", "rm", "web")
    wait_until(lambda: not lab.first.run("ss", "-Hltn", "sport", "8022"), "nothing listens")
