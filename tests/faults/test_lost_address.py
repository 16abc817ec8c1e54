"""A controller and its standby in two network namespaces lose an address, a port, and the controller's machine."""

import os
import re
import shlex
import shutil
import socket

import pytest

from nova0.cli.cluster import first_start
from tests import alert_receivers
from tests.faults.lab import tracebacks
from tests.faults.test_controllers import Lab, leader_among
from tests.machine import FakeMachine
from tests.mesh import namespaces
from tests.mesh.namespaces import ip
from tests.waiting import wait_until

pytestmark = [pytest.mark.once, pytest.mark.full]
PUBLIC = "192.0.2.4"
SOONER = {
    "nova0.processes.api_listeners": "RETRY_INTERVAL_S = 0.2",
    "nova0.processes.api_ports": "RELEASE_TIMEOUT_S = 0.2",
    "nova0.mesh.metrics.server": "RETRY_INTERVAL_S = 0.2",
    "nova0.system.tasks": "FAILING_AFTER_S = 0.5",
}


@pytest.fixture
def pair(tmp_path):
    variables = alert_receivers.overriding(tmp_path, SOONER) | {"OS_CLOUD": "nova0-admin"}
    machines = [FakeMachine(tmp_path / f"lab{number}", **variables) for number in (1, 2)]
    names = [f"n0lost{os.getpid()}-{number}" for number in (1, 2)]
    try:
        for name in names:
            ip("netns", "add", name)
        ip("-n", names[0], "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", names[1])
        for number, (one, name) in enumerate(zip(machines, names, strict=True), 1):
            one.namespace, one.inside = name, ("nsenter", f"--net=/run/netns/{name}")
            one.environment |= dict.fromkeys(("NOVA0_MY_IP", "NOVA0_MESH__LISTEN"), f"192.0.2.{number}")
            ip("-n", name, "addr", "add", f"192.0.2.{number}/24", "dev", "eth0")
            for link in ("lo", "eth0"):
                ip("-n", name, "link", "set", link, "up")
        yield machines
        assert not tracebacks(machines)
    finally:
        for one in machines:
            one.kill()
        namespaces.remove(names, [])


def take_port(machine):
    """Listen on the API's port of a machine that was killed, whose socket can outlive its lock for a moment."""
    wait_until(lambda: first_start.is_free("127.0.0.1", int(machine.port)))
    return socket.create_server(("127.0.0.1", int(machine.port)))


def findings(machine, subject):
    return [one for one in machine.json("doctor", "--fake", code=None) if one["subject"] == subject]


@pytest.mark.root
def test_guests_and_local_commands_outlive_the_address_and_the_machine_of_the_controller(pair):
    first, second = pair

    def address(verb):
        ip("-n", first.namespace, "addr", verb, f"{PUBLIC}/24", "dev", "eth0")

    address("add")
    first.run("up", "--daemon", "--public", PUBLIC)
    second.join(first.run("token").stdout)
    first.run("standby", "add", "lab2")
    first.run("launch", "tiny", "web", "--host", "lab2")

    first.kill()
    address("del")
    assert "--public 192.0.2.1`" in findings(first, "API port")[0]["remedy"]
    assert f"{PUBLIC} is not an address of this machine" in first.run("up", "--daemon", code=1).stderr
    assert len(first.pids("controller", "host")) == 2
    [issue] = findings(first, "api")
    address("add")
    wait_until(lambda: not first.ask("health.issues")["api"], "the API listens")
    assert [one["status"] for one in first.json("ps")] == ["ACTIVE"]
    address("del")
    for command in re.findall(r"`nova0 (.*?)`", issue["remedy"]):
        first.run(*shlex.split(command))
    shutil.copytree(first.home / ".config", second.home / ".config", dirs_exist_ok=True)
    assert [one["status"] for one in second.json("ps")] == ["ACTIVE"]

    first.kill()
    ip("-n", first.namespace, "addr", "flush", "dev", "eth0")  # Nothing answers ARP, as with a machine that is off.
    ip("-n", second.namespace, "neigh", "flush", "all")
    listed = second.run("ps")
    assert "the controller lab1 is unreachable" in listed.stderr and "web" in listed.stdout
    assert "web has restarted" in second.run("restart", "web", "--hard").stdout
    wait_until(lambda: second.ask("replica.status", "host")["age_s"] > 10, "the copy is old")
    ip("-n", second.namespace, "link", "set", "eth0", "down")  # The error is now "Network is unreachable".
    assert "web is stopped" in second.run("stop", "web").stdout
    assert "the controller is notified" in second.run("start", "web").stdout
    assert "only this host's guests" in second.run("log", "web").stderr

    wait_until(
        lambda: [one["status"] for one in second.ask("members", "host") if "controller" in one["roles"]] == ["down"]
    )
    remedies = [
        one["remedy"]
        for one in second.json("doctor", "--fake", code=None)
        if one["subject"] in ("controller", "standby")
    ]
    assert len(remedies) == 2 and all("`nova0 standby promote` on lab2" in one for one in remedies)


def test_ports_in_use_refuse_a_first_start_and_only_delay_their_listeners_later(tmp_path, request):
    machine = FakeMachine(tmp_path / "lab1", **alert_receivers.overriding(tmp_path, SOONER))
    request.addfinalizer(machine.kill)
    with socket.create_server(("127.0.0.1", int(machine.port))):
        assert "is in use or cannot be bound" in machine.run("up", "--daemon", "--port", machine.port, code=1).stderr
    with socket.create_server(("127.0.0.1", 0)) as metrics:
        taken = {"NOVA0_MESH__METRICS_LISTEN": str(metrics.getsockname()[1] - 1)}  # The controller uses the next port.
        start = ("up", "--daemon", "--no-host", "--port", machine.port)
        assert "for metrics" in machine.run(*start, code=1, **taken).stderr
        assert not machine.pids("up", "controller")
        machine.run(*start)
        machine.kill()
        with take_port(machine) as squatter:
            refusal = machine.run(*start, code=1, NOVA0_API__API_WORKERS="1", **taken).stderr
            assert f"the API cannot listen: port {machine.port} on 127.0.0.1 is in use" in refusal
            squatter.setblocking(False)
            with pytest.raises(BlockingIOError):  # The password was not sent to it.
                squatter.accept()
            wait_until(lambda: "for metrics" in str(machine.ask("health.issues")["tasks"]))
    wait_until(lambda: not any(machine.ask("health.issues")[check] for check in ("api", "tasks")))
    assert machine.cloud().get("compute", "/servers") == {"servers": []}


def test_a_controller_without_its_port_lets_another_one_lead_and_reports_that_itself(tmp_path):
    lab, variables = Lab(tmp_path), alert_receivers.overriding(tmp_path, alert_receivers.SOONER | SOONER)
    (first := lab.first).environment.update(variables)

    def reported(side):
        return [(one["sender"], issue["check"]) for one in webhook.messages() for issue in one[side]]

    try:
        with alert_receivers.webhook(tmp_path / "webhook") as webhook:
            first.run("up", "--daemon", "--no-host", "--port", first.port)
            first.run("alert", "add", webhook.url)
            second = lab.add_controller("lab2", "--no-host", **variables)
            assert leader_among([first, second]) is first
            wait_until(lambda: "the database has no synchronous replica" in str(webhook.messages()), webhook.messages)
            first.kill()
            with take_port(first):
                assert "the API cannot listen" in first.run("up", "--daemon", code=1).stderr
                assert leader_among([first, second]) is second
                wait_until(lambda: ("lab1", "api") in reported("began"), webhook.messages)
            wait_until(lambda: ("lab1", "api") in reported("ended"), webhook.messages)
            assert first.cloud().get("compute", "/servers") == {"servers": []}
        assert not tracebacks(lab.machines)
    finally:
        for one in lab.machines:
            one.kill()
