"""Locks, tags, descriptions, `rm`, and an administrator's work across projects, on an ephemeral cloud."""

import json
import os
import pty
import shlex
import subprocess
import sys

import pytest

from nova0.cli.failure import Failure
from nova0.cli.servers import restore_points, servers
from tests.unit.cli.test_everyday import admin as admin
from tests.unit.cli.test_everyday import demo as demo
from tests.unit.cli.test_everyday import nova0 as nova0
from tests.unit.cli.test_everyday import started as started

ADMIN = {"OS_CLOUD": "nova0-admin"}


@pytest.fixture
def run(started, nova0, tmp_path):
    """Run a quoted command line with more variables. `typed` is the input of a terminal."""
    own = {"HOME": str(tmp_path), "NOVA0_STATE_PATH": str(tmp_path / "state")}
    environment = os.environ | own | {"OS_CLIENT_CONFIG_FILE": started.environment["OS_CLIENT_CONFIG_FILE"]}

    def run(line, code=0, typed=None, **variables):
        master, terminal = pty.openpty()
        os.write(master, (typed or "").encode())
        done = subprocess.run(
            [sys.executable, "-m", "nova0.cli.main", *shlex.split(line)],
            env=environment | variables,
            cwd=tmp_path,
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL if typed is None else terminal,
        )
        os.close(master)
        os.close(terminal)
        assert done.returncode == code, done.stdout + done.stderr
        return json.loads(done.stdout) if "--json" in line else done

    return run


def test_a_lock_tags_and_a_description_are_set_and_shown(run):
    run("launch tiny web --description 'The shop'")
    run("tag web prod 'two words'")
    assert run("lock web --reason orders").stdout == "web is locked: orders\n"
    assert "already locked" in run("lock web --reason other", code=1).stderr
    shown = " ".join(run("show web").stdout.split())
    assert "description The shop tags prod, two words locked orders" in shown
    assert "`nova0 unlock web`" in run("rm web", code=1).stderr
    assert run("unlock web --json")["locked"] is False
    assert "without commas or slashes" in run("tag web a/b", code=2).stderr
    assert "did you mean prod" in run("untag web 'two words' prdo", code=1).stderr
    assert run("untag web prod --json")["tags"] == ["two words"]
    assert run("set web --description '' --json")["changed"] is True
    shown = run("show web --json")
    assert [shown[key] for key in ("description", "tags", "locked_reason")] == [None, ["two words"], None]


def test_rm_asks_only_with_the_setting_on_a_terminal(run):
    for name in "abcd":
        run(f"launch tiny {name}")
    asks = {"NOVA0_CONFIRM_RM": "true"}
    assert "Delete a " in run("rm a", code=1, typed="n\n", **asks).stderr
    assert run("rm a", typed="y\n", **asks).stdout == "a is deleted\n"
    assert run("rm b", typed="n\n").stderr == ""
    run("rm c --yes", typed="n\n", **asks)
    run("rm d", **asks)


def test_rm_names_a_command_that_restores_a_backup_of_the_project(run, demo, monkeypatch):
    run("launch tiny 'my web' --memory 200M")
    plan = run("backup-plan add 'my web' --json")
    run(f"backup-plan run {plan['id']}")
    server = servers.find(demo, "my web")
    deleted = run("rm 'my web'")
    assert deleted.stdout == "my web is deleted\n" and "has the restore point" in deleted.stderr
    run(deleted.stderr.splitlines()[-1].strip().removeprefix("nova0 "))
    restored = run("show 'my web' --json")
    assert restored["flavor"]["ram"] == 200 and restored["image"] in deleted.stderr

    def fail(*_):
        raise Failure("the cell is unreachable")

    monkeypatch.setattr(restore_points, "of_server", fail)
    assert restore_points.for_deleted(demo, server) is None


def test_only_the_owner_can_exceed_the_disk_of_the_largest_flavor(run):
    refusal = run("launch tiny big --disk 161G", code=1, OS_CLOUD="nova0").stderr
    assert "at most 160 GiB" in refusal and "unset OS_CLOUD" in refusal
    run("launch tiny big --disk 161G --no-wait")
    assert run("show big --json")["flavor"]["disk"] == 161


def test_an_administrator_names_resources_with_their_project(run):
    run("launch tiny web")
    run("volume create data 1")
    assert "such as demo/web" in run("stop web", code=1, **ADMIN).stderr
    assert run("stop demo/web", **ADMIN).stdout == "demo/web is stopped\n"
    id = run("show web --json")["id"]
    resized = run("resize demo/web --memory 200M", **ADMIN).stdout
    assert resized.startswith("demo/web is resized") and f"`nova0 resize --confirm {id}`" in resized
    assert "another project" in run("volume create more 1 --server demo/web", code=1, **ADMIN).stderr
    assert "no server 'demo/wbe'" in run("cp demo/wbe:/etc/hostname .", code=1, **ADMIN).stderr
    assert "did you mean demo/web" in run("stop demo/wbe", code=1, **ADMIN).stderr
    assert run("volume show demo/data --json", **ADMIN)["name"] == "data"
    assert run("network show demo/private --json", **ADMIN)["name"] == "private"
    assert ["private", "demo"] in [
        [*one.split()[:1], *one.split()[-1:]] for one in run("network list", **ADMIN).stdout.splitlines()
    ]
    assert "PROJECT" not in run("network list").stdout
    run("volume show admin/data", code=1, **ADMIN)
    literal = run("launch tiny demo/web --network none --json", **ADMIN)["id"]
    assert run("show demo/web --json", **ADMIN)["id"] == literal
    assert run("show admin/demo/web --json", **ADMIN)["id"] == literal
    assert "set OS_CLOUD=nova0-admin" in run("rm admin/demo/web", code=1).stderr


def test_a_teacher_launches_a_server_for_each_student(run, tmp_path):
    (tmp_path / "os101.csv").write_text("user,project,instances\nann,,\nbob,team,\ncat,team,0\n")
    added = run("class add os101.csv --quota instances=2 --json")
    assert [one["quotas"] for one in added] == [{"instances": 2}, {}, {"instances": 0}]
    run("launch tiny model")
    run("snapshot model prepared")
    run("profile create small --memory 200M")
    line = "class launch os101 demo/prepared homework --profile small --description 'Week 1'"
    assert "--key does not apply" in run(f"{line} --key mine", code=2).stderr
    first = run(line, code=1)
    assert "ann: homework is created (no SSH key)" in first.stdout and "team: Quota exceeded" in first.stderr

    ann = {"OS_CLIENT_CONFIG_FILE": str(tmp_path / "os101/ann/clouds.yaml")}
    run("lock ann/homework", **ADMIN)
    assert "only an administrator can unlock" in run("unlock homework", code=1, **ann).stderr
    run("unlock ann/homework", **ADMIN)
    run("rebuild --with-key homework --yes", **ann)
    shown = run("show homework --json", **ann)
    assert [shown[key] for key in ("key", "image", "description")] == ["nova0", "prepared", "Week 1"]

    (tmp_path / "os101.csv").write_text("user,project\nann,\nbob,team\ncat,team\n")
    run("class add os101.csv --quota instances=1")
    assert [(one["project"], one["outcome"]) for one in run(f"{line} --json")] == [
        ("ann", "skipped"),
        ("team", "created"),
    ]
    rows = {(one.split()[0], one.split()[-1]) for one in run("ps --all").stdout.splitlines()}
    assert rows >= {("NAME", "PROJECT"), ("homework", "ann"), ("homework", "team"), ("model", "demo")}

    assert "in the server's project" in run("snapshot ann/homework graded", **ADMIN).stdout
    assert "shared with 2 other projects" in run("image rm prepared").stderr
    run("lock team/homework", **ADMIN)
    assert "does not restrict an administrator" in run("rm team/homework", **ADMIN).stderr
    (tmp_path / "os101.csv").write_text("user\nann\ndan\n")
    assert "unless you repeat --quota: dan" in run("class add os101.csv").stderr
