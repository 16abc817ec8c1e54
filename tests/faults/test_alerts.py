"""Real processes with simulated guests send alerts to a webhook and an SMTP server, after shortened waits."""

import json
import shutil
import signal
import sqlite3
import subprocess
import sys
import urllib.request
from contextlib import closing, contextmanager

import pytest

from tests import alert_receivers
from tests.faults.lab import boot, tracebacks
from tests.faults.test_controllers import Lab, leader_among
from tests.machine import FakeMachine
from tests.ports import free_port
from tests.waiting import wait_until

pytestmark = pytest.mark.once
BREAKABLE_TASK = """
import pathlib
def broken(self):
    if (pathlib.Path.home() / "{2}").exists():
        open("/missing/{2}")
broken._every = 0.3
{0}.{1} = broken
"""
OVERRIDES = alert_receivers.SOONER | {
    "nova0.agents.conductor": "ConductorAgent.run_backup_plans._every = 0.5\n"
    + BREAKABLE_TASK.format("ConductorAgent", "audit_claims", "controller-fault"),
    "nova0.agents.compute": BREAKABLE_TASK.format("ComputeAgent", "clean_templates", "host-fault"),
    "nova0.controller.compute.backup_plans": "RETRY_S = 1",
    "nova0.controller.db.backends.sqlite": "BUSY_MS = 300",
}


@pytest.fixture
def webhook(tmp_path):
    with alert_receivers.webhook(tmp_path / "webhook") as made:
        yield made


@pytest.fixture
def lab(tmp_path, webhook):
    """lab1 is the controller, lab2 is the only host, and the webhook is a destination."""
    variables = alert_receivers.overriding(tmp_path, OVERRIDES)
    first, second = machines = [FakeMachine(tmp_path / name, **variables) for name in ("lab1", "lab2")]
    try:
        first.run("up", "--daemon", "--no-host", "--port", first.port)
        second.join(first.run("token").stdout)
        first.run("alert", "add", webhook.url)
        wait_until(lambda: first.cloud().get("compute", "/os-hypervisors")["hypervisors"])
        yield machines
        assert "s3cret" not in first.log() + second.log("host")
    finally:
        for one in machines:
            one.kill()


def summary(message):
    return [f"{side} {one['check']} {one['host']}" for side in ("began", "ended") for one in message[side]]


def destination(controller, name="webhook"):
    return controller.cloud().get("nova0", f"/alert-destinations/{name}")["alert_destination"]


def assert_reported(controller, check, text):
    """Verify what tests/contract/test_health.py verifies for the other checks."""
    issues = controller.cloud().get("nova0", "/health-issues")["health_issues"]
    assert [one for one in issues if text in one["what"] and one["remedy"]], issues
    findings = json.loads(controller.run("doctor", "--fake", "--json", code=None).stdout)
    assert "warning" in [one["level"] for one in findings if text in one["found"]]
    [family] = (one for one in controller.ask("metrics") if one["name"] == "nova0_health_issues")
    assert {one["labels"]["check"]: one["value"] for one in family["samples"]}[check] == 1


def test_a_dead_host_is_one_message_that_survives_a_crash_of_the_controller(lab, webhook, tmp_path):
    first, second = lab
    cloud = first.cloud()
    for number in range(3):
        boot(cloud, f"web{number}")
    with alert_receivers.smtp(tmp_path / "smtp") as smtp:
        added = subprocess.run(
            [sys.executable, "-m", "nova0.cli.main", "alert", "add", "-"],
            input=f"{smtp.url}\r\n".encode("utf-16"),
            env=first.environment,
            capture_output=True,
        )
        assert b"added the destination email" in added.stdout, added.stderr
        webhook.answer(503)
        second.kill()
        wait_until(lambda: smtp.messages() and destination(first, "email")["sent_at"] and webhook.requests())
        assert smtp.messages()[0]["Subject"].startswith("Host lab2 is down, with 3 servers")
        assert cloud.get("nova0", "/health-issues")["health_issues"][0]["since"]
        assert "the host is down, with 3 servers and 0 volumes (since " in first.run("doctor", "--fake").stdout
        wait_until(lambda: "Alerts do not reach the destination webhook" in smtp.messages()[-1]["Subject"])
        assert_reported(first, "alerts", "HTTP status 503")

        first.kill()
        webhook.answer(200)
        first.run("up", "--daemon")
        assert summary(webhook.wait_for(1)) == ["began liveness lab2"]
        assert summary(webhook.wait_for(3)) == ["ended alerts alert destination webhook"]
        second.run("up", "--daemon")
        assert summary(webhook.wait_for(4)) == ["ended liveness lab2"]
        wait_until(lambda: smtp.messages()[-1]["Subject"].startswith("Resolved: "))
    assert len(webhook.messages()) == 4
    assert not tracebacks(lab)


def test_a_successful_test_ends_the_long_pause_after_a_refusal(tmp_path, webhook, request):
    slowly = {"nova0.alerting.alerter": "POLL_INTERVAL_S, FIRST_RETRY_S = 0.5, 3600"}
    machine = FakeMachine(tmp_path / "lab1", **alert_receivers.overriding(tmp_path, OVERRIDES | slowly))
    request.addfinalizer(machine.kill)
    machine.run("up", "--daemon", "--no-host", "--port", machine.port)
    webhook.answer(401)
    machine.run("alert", "add", webhook.url)
    (machine.folder / "home/controller-fault").touch()
    wait_until(lambda: destination(machine)["queued"] == 2, "the fault and the failing destination are refused")
    wait_until(lambda: len(webhook.requests()) == 2)
    webhook.answer(200)
    machine.run("alert", "test")
    assert [summary(webhook.wait_for(number)) for number in (1, 2)] == [[], ["began tasks controller"]]
    wait_until(lambda: destination(machine)["status"] == "active")


@contextmanager
def ntfy(folder):
    """Yield the URL of a topic and a function that lists its texts. Without the real program, a mock has its limit."""
    if not (program := shutil.which("ntfy")):
        with alert_receivers.webhook(folder) as mock:
            yield f"ntfy://{mock.address}/lab", lambda: [one["message"] for one in mock.messages()]
        return

    def texts():
        with urllib.request.urlopen(f"http://{address}/lab/json?poll=1") as lines:
            return [json.loads(line)["message"] for line in lines]

    address = f"127.0.0.1:{free_port()}"
    with subprocess.Popen([program, "serve", "--listen-http", address], stderr=subprocess.PIPE) as server:
        try:
            assert b"Listening" in server.stderr.readline()
            yield f"ntfy://{address}/lab", texts
        finally:
            server.kill()


def test_fifty_failed_backups_and_then_a_dead_host_arrive_once_each(lab, webhook, tmp_path):
    def reported(side):
        return [one["check"] for message in webhook.messages() for one in message[side]]

    first, second = lab
    admin, demo = first.cloud(), first.cloud("nova0")
    unlimited = {"quota_set": {"instances": -1, "cores": -1, "ram": -1}}
    admin.ask("PUT", "compute", f"/os-quota-sets/{demo.project_id}", json=unlimited)
    for number in range(50):
        demo.ask("PUT", "compute", f"/servers/{boot(demo, f'web{number}')}/tags/nightly")
    with ntfy(tmp_path / "ntfy") as (url, texts), alert_receivers.smtp(tmp_path / "smtp") as smtp:
        first.run("alert", "add", url)
        first.run("alert", "add", smtp.url, "--reminders", "off")
        assert [destination(first, name)["reminders"] for name in ("ntfy", "email")] == [True, False]
        assert "gets a daily reminder" in first.run("alert", "set", "email", "--reminders", "on").stdout
        first.run("image", "quota", "demo", "--count", "0", OS_CLOUD="nova0-admin")
        first.run("backup-plan", "add", "--tag", "nightly")
        wait_until(lambda: len(reported("began")) == 50, webhook.messages, timeout_s=120)
        second.kill()
        wait_until(lambda: "liveness" in reported("began"))
        count = len(webhook.messages())
        wait_until(lambda: (len(texts()), len(smtp.messages())) == (count, count), texts)
        for bodies in (texts(), [one.get_body().get_content() for one in smtp.messages()]):
            assert "the backup of server" in bodies[0] and any("more: see `nova0 doctor`" in one for one in bodies)
            assert ["the host is down" in one for one in bodies] == [False] * (count - 1) + [True]
    assert len(reported("began")) == 51 and not reported("ended")


def test_a_failing_plan_task_or_database_is_one_message_and_one_more_when_it_ends(lab, webhook):
    first, second = lab
    first.run("volume", "create", "data", "1")
    path = f"/os-quota-sets/{first.cloud('nova0').project_id}"
    first.cloud().ask("PUT", "block-storage", path, json={"quota_set": {"snapshots": 0}})
    first.run("backup-plan", "add", "--volume", "data")
    [issue] = webhook.wait_for(1)["began"]
    assert "(data) failed: SnapshotLimitExceeded" in issue["what"]
    assert last_success(first) == 0
    first.cloud().ask("PUT", "block-storage", path, json={"quota_set": {"snapshots": 5}})
    assert [one["id"] for one in webhook.wait_for(2)["ended"]] == [issue["id"]]
    assert last_success(first) > 0

    (fault := first.folder / "home/controller-fault").touch()
    assert '"conductor.audit_claims" keeps failing' in webhook.wait_for(3)["text"]
    assert_reported(first, "tasks", "/missing/controller-fault")
    fault.unlink()
    assert summary(webhook.wait_for(4)) == ["ended tasks controller"]

    (fault := second.folder / "home/host-fault").touch()
    assert 'lab2: the task "compute.clean_templates" keeps failing' in webhook.wait_for(5)["text"]
    fault.unlink()
    assert summary(webhook.wait_for(6)) == ["ended hosts lab2"]

    with closing(sqlite3.connect(first.state / "store.sqlite")) as store:
        store.execute("BEGIN IMMEDIATE")
        first.run("alert", "mute", code=1)
        assert summary(webhook.wait_for(7)) == ["began database controller"]
        assert_reported(first, "database", "locked by another program")
    assert summary(webhook.wait_for(8)) == ["ended database controller"]


def last_success(controller):
    name = "nova0_backup_plan_last_success_timestamp_seconds"
    [[sample]] = (one["samples"] for one in controller.ask("metrics") if one["name"] == name)
    return sample["value"]


def test_the_standby_reports_a_lost_controller_and_keeps_the_destinations_when_it_is_promoted(lab, webhook, tmp_path):
    first, second = lab
    with alert_receivers.webhook(tmp_path / "heartbeats") as monitor:
        first.run("alert", "add", "--heartbeat", monitor.url)
        wait_until(monitor.requests, "a heartbeat has arrived")
        first.run("standby", "add", "lab2")
        first.send(signal.SIGSTOP, "up", "controller")
        message = webhook.wait_for(1)
        assert (message["sender"], summary(message)) == ("lab2", ["began controller lab1"])
        first.kill()
        first.run("up", "--daemon")
        assert summary(webhook.wait_for(2)) == ["ended controller lab1"]

        webhook.answer(503)
        first.kill()
        wait_until(lambda: webhook.requests()[-1]["status"] == 503)
        second.kill()
        webhook.answer(200)
        second.run("up", "--daemon")
        assert summary(webhook.wait_for(3)) == ["began controller lab1"]
        assert {one["method"] for one in monitor.requests()} == {"GET"}
        second.run("standby", "promote", "--yes")
        assert second.run("alert", "test").stdout == "webhook: delivered\nheartbeat: delivered\n"
    assert not tracebacks(lab)


def test_an_orderly_shutdown_sends_nothing_until_the_host_has_stayed_away(webhook, tmp_path):
    patience = "BOOT_GRACE_S = RETURN_WITHIN_S = 120; exec(open(__import__('os').environ['HOME'] + '/limits').read())"
    variables = alert_receivers.overriding(tmp_path, OVERRIDES | {"nova0.controller.health.machines": patience})
    first, second = machines = [FakeMachine(tmp_path / name, **variables) for name in ("lab1", "lab2")]
    (limits := first.folder / "home/limits").touch()
    try:
        first.run("up", "--daemon", "--no-host", "--port", first.port)
        second.join(first.run("token").stdout)
        first.run("standby", "add", "lab2")
        first.run("alert", "add", webhook.url)
        boot(first.cloud(), "web")
        second.run("down")
        wait_until(
            lambda: [one for one in first.cloud().get("nova0", "/health-issues")["health_issues"] if one["since"]]
        )
        (fault := first.folder / "home/controller-fault").touch()  # Its alert shows that the standby's was not due.
        assert summary(webhook.wait_for(1)) == ["began tasks controller"]
        fault.unlink()
        assert summary(webhook.wait_for(2)) == ["ended tasks controller"]
        first.run("down")
        limits.write_text("BOOT_GRACE_S = RETURN_WITHIN_S = 1")
        first.run("up", "--daemon")
        [issue] = webhook.wait_for(3)["began"]
        assert issue["what"] == "the host has not returned from its shutdown, with 1 server and 0 volumes"
    finally:
        for one in machines:
            one.kill()


def test_a_new_leader_delivers_what_the_former_one_could_not(webhook, tmp_path):
    lab, variables = Lab(tmp_path), alert_receivers.overriding(tmp_path, OVERRIDES)
    (first := lab.first).environment.update(variables)
    try:
        first.run("up", "--daemon", "--no-host", "--port", first.port)
        second = lab.add_controller("lab2", **variables)
        assert leader_among([first, second]) is first
        webhook.answer(503)
        first.run("alert", "add", webhook.url)
        (first.folder / "home/controller-fault").touch()
        wait_until(webhook.requests)
        first.kill()
        webhook.answer(200)
        assert webhook.wait_for(1)["id"] == json.loads(webhook.requests()[0]["body"])["id"]
        wait_until(lambda: any("began redundancy lab1" in summary(one) for one in webhook.messages()), webhook.messages)
    finally:
        for one in lab.machines:
            one.kill()


def test_only_administrators_manage_destinations_and_nobody_sees_a_url(lab, webhook):
    first, _ = lab
    assert "requires the admin role" in first.run("alert", "list", code=1, OS_CLOUD="nova0").stderr
    member, path = first.cloud("nova0"), "/alert-destinations"
    for method, where in (
        ("GET", ""),
        ("POST", ""),
        ("PATCH", "/webhook"),
        ("POST", "/webhook/test"),
        ("DELETE", "/webhook"),
    ):
        assert member._ask(method, "nova0", path + where, {"json": {}}).status_code == 403
    outputs = [
        first.run("alert", *line.split()).stdout for line in ("list", "show webhook --json", "mute --for 2h", "test")
    ]
    assert [one["status"] for one in webhook.messages()] == ["test"]
    assert destination(first)["status"] == "muted"
    for words in (("add", "https://lab:s3cret/"), ("add", f"https://lab/{'s3cret' * 400}"), ("rm", webhook.url)):
        outputs.append(first.run("alert", *words, code=1).stderr)
    webhook.answer(404)
    outputs.append(first.run("alert", "test", "webhook", code=1).stdout)
    assert outputs[-1] == "webhook: failed: the server answered with HTTP status 404\n"
    assert "s3cret" not in "".join(outputs)
    assert not any(b"s3cret" in path.read_bytes() for path in first.state.glob("store.sqlite*"))
    first.run("alert", "rm", "webhook")
    assert "no alert destinations" in first.run("alert", "test", code=1).stderr
