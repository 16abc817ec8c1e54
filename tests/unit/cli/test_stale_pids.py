"""What an unclean end leaves behind names pids that are others' by then: they count for nothing and get no signal."""

from __future__ import annotations

import argparse
import json
import os
import shutil
import socket
import subprocess
import sys

import pytest

from nova0.cli.failure import NoNode
from nova0.cli.machine import mesh_door, processes
from nova0.system import atomic_file
from tests.unit.cli.test_up import NOVA0
from tests.unit.cli.test_up import box as box  # a fixture


def left_behind(state, name: str, pid: int) -> None:
    (state / "run").mkdir(parents=True, exist_ok=True)
    (state / "run" / f"{name}.held").touch(0o600)
    (state / "run" / f"{name}.lock").write_text(str(pid))
    (state / "run" / f"{name}.json").write_text(json.dumps({"pid": pid, "api_url": "http://127.0.0.1:9"}))


@pytest.fixture
def stranger():
    """Somebody else's process, called as ours are."""
    process = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)", "supervise", "run", "controller"])
    yield process
    process.kill()
    process.wait()


@pytest.mark.parametrize("name", ["up", "controller"])
def test_a_stranger_with_a_pid_of_ours_is_nobody_and_is_not_ended(stranger, tmp_path, name):
    left_behind(tmp_path, name, stranger.pid)
    assert processes.holder(tmp_path, name) is None and processes.facts(tmp_path, name) is None
    assert processes.stop(tmp_path) == []
    assert stranger.poll() is None


def test_what_a_killed_process_said_is_forgotten_before_another_is_waited_for(tmp_path):
    left_behind(tmp_path, "controller", os.getpid())
    processes.forget_ended(tmp_path)
    with atomic_file.locked(tmp_path / "run/controller.held") as held:  # the new one has the old one's pid
        assert held and processes.facts(tmp_path, "controller") is None


def test_what_a_running_process_says_stays(tmp_path):
    left_behind(tmp_path, "controller", os.getpid())
    with atomic_file.locked(tmp_path / "run/controller.held"):
        processes.forget_ended(tmp_path)
        assert processes.facts(tmp_path, "controller")["api_url"] == "http://127.0.0.1:9"


def test_the_socket_of_a_killed_process_is_nobodys(tmp_path, monkeypatch):
    (tmp_path / "run").mkdir()
    with socket.socket(socket.AF_UNIX) as killed:
        killed.bind(str(tmp_path / "run/mesh-host.sock"))
    monkeypatch.setenv("NOVA0_STATE_PATH", str(tmp_path))
    with pytest.raises(NoNode, match="`nova0 up`"), mesh_door.local_node(argparse.Namespace(config_file=None)):
        pass


def test_up_starts_and_down_stops_although_a_stranger_has_the_pid(stranger, box):
    one = box("one")
    for name in ("up", "controller", "host"):
        left_behind(one.state, name, stranger.pid)
    assert "nova0 is up after" in one.up("--no-seed").stdout
    assert "nova0 is stopped" in one.run("down").stdout
    assert stranger.poll() is None


@pytest.mark.root
@pytest.mark.skipif(shutil.which("unshare") is None, reason="needs unshare, for pids that repeat")
@pytest.mark.full
def test_a_container_that_is_killed_comes_up_again_with_the_same_pids(box):
    one = box("one")
    up = [*NOVA0, "up", "--fake", "--no-seed", "--daemon", "--port", str(one.port), "--host", "one"]
    for _ in range(3):  # everything in it is killed when its first process ends
        inside = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child", *up]
        done = subprocess.run(inside, env=one.environment, capture_output=True, text=True, timeout=90)
        assert done.returncode == 0, done.stderr
        assert "nova0 is up after" in done.stdout


@pytest.mark.root
@pytest.mark.skipif(shutil.which("unshare") is None, reason="needs unshare, for processes that are not seen")
def test_a_cloud_that_runs_where_it_is_not_seen_is_told_of(box):
    one = box("one")
    (one.state / "run").mkdir(parents=True)
    with atomic_file.locked(one.state / "run/up.held"):
        (one.state / "run/up.lock").write_text(str(os.getpid()))
        inside = ["unshare", "--pid", "--fork", "--mount-proc", *NOVA0, "up", "--fake", "--port", str(one.port)]
        done = subprocess.run(inside, env=one.environment, capture_output=True, text=True, timeout=90)
    assert done.returncode == 1 and "another container" in done.stderr, done.stderr
