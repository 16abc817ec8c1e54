"""The warm standby of an SQLite controller, with real processes and simulated guests."""

import json
import shutil
import signal
import sqlite3
from contextlib import closing

import pytest

from nova0.cli.machine import processes
from nova0.mesh.errors import NotAllowed
from nova0.mesh.local_client import connect
from tests.faults.lab import boot, download, tracebacks, upload
from tests.machine import FakeMachine
from tests.waiting import wait_until

pytestmark = pytest.mark.once
PAGE = "standby.md"


@pytest.fixture
def lab(tmp_path):
    machines = [FakeMachine(tmp_path / f"lab{number}") for number in (1, 2, 3)]
    try:
        machines[0].run("up", "--daemon", "--port", machines[0].port)
        machines[1].join(machines[0].run("token").stdout)
        assert "lab2 is the standby: its copy is" in machines[0].drill(PAGE, "add")
        yield machines
        assert not tracebacks(machines)
    finally:
        for one in machines:
            one.kill()


def mark(controller):
    with closing(sqlite3.connect(controller.state / "store.sqlite")) as store:
        return int(store.execute("SELECT value FROM fact WHERE name = 'commit_mark'").fetchone()[0])


def wait_for_copy(controller, standby):
    wait_until(lambda: standby.ask("replica.status", "host")["mark"] == mark(controller), "the copy is current")


def names(cloud):
    return sorted(one["name"] for one in cloud.get("compute", "/servers")["servers"])


def wait_for_loss(standby):
    def states():
        return [one["status"] for one in standby.ask("members", "host") if "controller" in one["roles"]]

    wait_until(lambda: states() == ["down"], "the standby has noticed the loss")


def test_a_promoted_standby_takes_over_and_the_old_controller_returns_as_a_host(lab):
    first, second, third = lab
    third.join(first.run("token").stdout)
    cloud = first.cloud()
    kept = [boot(cloud, f"on-{one.name}", availability_zone=f"nova:{one.name}") for one in lab]
    image = upload(cloud, "data", b"image data" * 200_000)
    wait_until((second.state / "standby/images" / image).exists, "the image is copied")
    wait_for_copy(first, second)
    assert 0 <= cloud.get("nova0", "/redundancy")["standby"]["age_s"] < 60
    assert "lab1 is alive" in second.run("standby", "promote", "--yes", code=1).stderr
    with connect(str(third.state / "run/mesh-host.sock")) as node, pytest.raises(NotAllowed):
        node.call("replica@lab2", "list_files", {"shard": "images"})

    second.send(signal.SIGSTOP, "host")  # The next server is not copied.
    boot(cloud, "late", availability_zone="nova:lab3")
    first.kill()
    second.kill()
    second.run("up", "--daemon")
    refusal = second.run("standby", "promote", code=2).stderr
    assert "of changes before lab1 became unreachable will be lost" in refusal
    promoted = second.drill(PAGE, "promote")
    assert "server late: is on lab3, and is newer than the database (adopted)" in promoted
    assert "server late loses these, which its owner must set again: lock, deletion protection, tags" in promoted
    assert not list(second.state.rglob("root.key")) and not (second.state / "standby").exists()
    assert names(cloud) == ["late", "on-lab1", "on-lab2", "on-lab3"]  # The token and the port are the same.
    assert download(cloud, image) == b"image data" * 200_000
    cloud.ask("DELETE", "compute", f"/servers/{kept[2]}")
    wait_until(lambda: kept[2] not in third.guests(), "the third host obeys the new controller")

    before = (first.state / "store.sqlite").read_bytes()
    assert "now a plain host" in first.run("up", "--daemon", "--port", third.port).stdout  # The old port is taken.
    assert [path.read_bytes() for path in first.state.glob("store.sqlite.*[0-9]")] == [before]
    assert processes.holder(first.state, "controller") is None and first.guests() == [kept[0]]
    wait_until(lambda: cloud.get("compute", f"/servers/{kept[0]}")["server"]["status"] == "ACTIVE", "lab1 is back")
    boot(cloud, "after", availability_zone="nova:lab1")
    assert "lab1 is the standby" in second.run("standby", "add", "lab1").stdout


@pytest.mark.full
def test_a_controller_that_was_only_frozen_steps_down_when_it_meets_its_successor(lab):
    first, second, _ = lab
    server = boot(first.cloud(), "web", availability_zone="nova:lab1")
    wait_for_copy(first, second)
    first.send(signal.SIGSTOP, "up", "controller", "host")
    wait_for_loss(second)
    second.run("standby", "promote", "--yes", "--port", second.port)
    first.send(signal.SIGCONT, "up", "controller", "host")
    wait_until(lambda: "now a plain host" in first.log("up"), "lab1 steps down")
    assert not (first.state / "mesh/signer.key").exists() and first.guests() == [server]
    cloud = second.cloud()
    cloud.ask("DELETE", "compute", f"/servers/{server}")
    wait_until(lambda: not first.guests(), "lab1 obeys the new controller")


@pytest.mark.full
def test_an_idle_cloud_writes_nothing_and_an_older_database_does_not_replace_the_copy(lab, tmp_path):
    first, second, _ = lab
    first.run("backup", str(tmp_path / "old.tar"))
    cloud = first.cloud()
    for number in range(10):  # A restart also commits, so the copy must be well ahead of the backup.
        boot(cloud, f"web{number}")
    for _ in range(3):  # A host may still report on the last boots, so the cloud is not idle at once.
        before = mark(first)
        wait_for_copy(first, second)
        written = {path: path.stat().st_mtime_ns for path in (second.state / "standby").rglob("*")}
        for _ in range(2):  # The age rises between two confirmations, and then falls.
            wait_until(lambda: second.ask("replica.status", "host")["age_s"] > 1.5)
            wait_until(lambda: second.ask("replica.status", "host")["age_s"] < 1.5)
        if mark(first) == before:
            break
    assert mark(first) == before
    assert written == {path: path.stat().st_mtime_ns for path in (second.state / "standby").rglob("*")}
    assert "lab2 is the standby" in first.run("doctor", "--fake", code=None).stdout

    first.run("restore", str(tmp_path / "old.tar"), "--yes")
    wait_until(lambda: "is newer than" in first.ask("redundancy.status")["standby"]["error"], "the copy is kept")
    assert "is newer than" in first.cloud().get("nova0", "/health-issues")["health_issues"][0]["remedy"]
    assert "its copy is" in first.run("standby", "add", "lab2").stdout
    assert "has deleted its copy" in first.run("standby", "rm").stdout
    assert not (second.state / "standby").exists()
    assert "is the controller" in first.run("standby", "add", "lab1", code=1).stderr
    assert "need PostgreSQL" in first.run("token", "--role", "controller", code=1).stderr


@pytest.mark.full
def test_a_standby_that_cannot_store_a_file_keeps_its_copy_and_says_so(lab):
    first, second, _ = lab
    cloud = first.cloud()
    old = upload(cloud, "old", b"old data")
    wait_for_copy(first, second)
    obstacle = second.state / "standby/run/incoming"
    obstacle.rmdir()
    obstacle.touch()  # No download can be stored, as on a full disk.
    new = upload(cloud, "new", b"new data")
    cloud.ask("DELETE", "image", f"/images/{old}")
    wait_until(lambda: second.ask("replica.status", "host")["missing_files"], "the standby knows what it lacks")
    for one in (first, second):
        assert "it lacks 1 data file" in one.run("standby", "status", code=1).stdout
    findings = json.loads(second.run("doctor", "--fake", "--json", code=None).stdout)
    assert [one["level"] for one in findings if one["subject"] == "standby"] == ["warning"]
    assert (second.state / "standby/images" / old).exists()
    assert second.ask("replica.status", "host")["mark"] < mark(first)

    obstacle.unlink()
    wait_until(lambda: not (second.state / "standby/images" / old).exists(), "the copy advances")
    assert (second.state / "standby/images" / new).read_bytes() == b"new data"
    (first.state / "images" / upload(cloud, "lost", b"lost data")).unlink()  # This must not stop the copy for ever.
    wait_for_copy(first, second)
    wait_until(lambda: not list(first.state.glob("*/pinn*")), "the pins are removed")


@pytest.mark.covers("S218", "S219", "S220")
def test_use_local_runs_the_controller_and_its_host_in_one_process(tmp_path, request):
    machine = FakeMachine(tmp_path / "lab1", NOVA0_CONDUCTOR__USE_LOCAL="true")
    request.addfinalizer(machine.kill)
    machine.run("up", "--daemon", "--port", machine.port)
    assert processes.holder(machine.state, "host") == processes.holder(machine.state, "controller")
    assert machine.guests() == [] and [boot(machine.cloud(), "web")] == machine.guests()
    machine.run("down")
    assert processes.holder(machine.state, "host") is None
    assert "cannot be combined with --no-host" in machine.run("up", "--daemon", "--no-host", code=1).stderr


@pytest.mark.full
def test_a_standby_whose_copy_has_missed_a_signer_rotation_is_an_issue_and_refuses_its_promotion(lab):
    first, second, _ = lab
    cloud = first.cloud()
    wait_for_copy(first, second)
    obstacle = second.state / "standby/run/incoming"
    shutil.rmtree(obstacle)
    obstacle.touch()  # The copy stays as it is, with the old signer.
    upload(cloud, "new", b"new data")
    assert first.json("mesh", "rotate")["dropped"]
    wait_until(lambda: "could not be promoted: its copy has a signer" in str(cloud.get("nova0", "/health-issues")))
    assert "cannot be promoted" in second.run("standby", "status", code=1).stdout
    first.run("down")
    assert "dropped in a rotation. Nothing was changed" in second.run("standby", "promote", "--yes", code=1).stderr
    assert second.pids("host") and not (second.state / "mesh/signer.key").exists()
    assert "standby promote" not in second.run("doctor", "--fake", code=None).stdout

    first.run("up", "--daemon")
    first.run("standby", "rm")
    first.run("standby", "add", "lab2")
    wait_for_copy(first, second)
    first.run("down")
    second.run("standby", "promote", "--yes")
