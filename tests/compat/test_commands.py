"""Verify the deprecated commands and flags, and the keys of `--json` output, on a running cloud."""

from __future__ import annotations

import json
import sqlite3
import subprocess
import sys
import warnings
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.compat import interface, json_keys
from tests.machine import Machine, clean_environment, fake_cloud


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    with fake_cloud(tmp_path_factory.mktemp("compat")) as controller:
        yield controller


def warned(done: subprocess.CompletedProcess[str], advice: str) -> bool:
    """Return whether a deprecation warning with this advice is on standard error, and none on standard output."""
    lines = [line for line in done.stderr.splitlines() if line.startswith("nova0: warning: ") and "deprecated" in line]
    return any(advice in line for line in lines) and "deprecated" not in done.stdout


def guests(machine: Machine) -> list[str]:
    """Return the IDs of the guests that the machine's fake hypervisor has."""
    stored = json.loads((machine.state / "fake-guests.json").read_text())
    return sorted(stored.get("guests", stored))


def test_the_keys_of_json_output_are_compatible(cloud: Machine) -> None:
    current, record = json_keys.current(cloud), interface.read(interface.JSON_KEYS)
    broken = interface.breaks(record, current)
    assert not broken, "\n".join([interface.RESTORE_ADVICE, *broken])
    flags = (
        name for name, _ in interface.read(interface.CODE) if name.startswith("flag ") and name.endswith(" --json")
    )
    not_run = {name.removeprefix("flag ").removesuffix(" --json") for name in flags}
    not_run -= {name.removeprefix("json ") for name in current}
    assert not not_run, "Run these commands in tests/compat/json_keys.py, then run scripts/interface."
    if new := interface.unrecorded(record, current):  # Other tests share this cloud, and their data can add keys.
        warnings.warn("\n".join([interface.RECORD_ADVICE, *new]), stacklevel=1)


def test_adopt_accepts_the_store(cloud: Machine) -> None:
    (cloud.folder / "adopt").touch()
    done = cloud.run("--config-file", "adopt", "adopt", "--json")
    assert warned(done, "nova0 store accept")
    assert json.loads(done.stdout)["taken"] == ["lab1/host"]


def test_page_is_an_alias_for_ui(cloud: Machine) -> None:
    assert cloud.json("page", "--admin") == cloud.json("ui", "--admin")
    for command in ("page", "ui"):
        done = cloud.run(command)
        assert f"`nova0 {command} --password`" in done.stdout and done.stderr == ""


def test_ui_prints_the_password_when_a_token_is_cached(cloud: Machine) -> None:
    cloud.run("ps")
    assert cloud.json("ui", "--password")["password"]


def test_door_port_sets_the_port_of_the_controller(cloud: Machine) -> None:
    running = json.loads((cloud.state / "run/controller.json").read_text())
    assert running["door_port"] == int(cloud.environment["NOVA0_MESH__DOOR_PORT"])


def test_launch_reuses_a_name(cloud: Machine) -> None:
    first = cloud.run("launch", "tiny", "twin", "--json")
    second = cloud.run("launch", "tiny", "twin", "--json")
    assert not warned(first, "") and warned(second, "already exists")
    ids = {json.loads(done.stdout)["id"] for done in (first, second)}
    assert len(ids) == 2 and ids <= set(guests(cloud))
    cloud.run("rm", *ids)


SSH_TO_A_SIMULATED_SERVER = """
import sys
from nova0.cli import main
from nova0.cli.servers import servers
servers.is_pretended = lambda cloud, server_id: False
sys.exit(main.main(sys.argv[1:]))
"""


def test_ssh_with_tunnel_connects_through_the_host(cloud: Machine, tmp_path: Path) -> None:
    server = cloud.json("launch", "tiny", "shell")["id"]
    (tmp_path / "ssh").write_text('#!/bin/sh\necho "$@"\n')
    (tmp_path / "ssh").chmod(0o755)
    done = subprocess.run(
        [sys.executable, "-c", SSH_TO_A_SIMULATED_SERVER, "ssh", "--tunnel", "-i", tmp_path / "ssh", "shell", "uptime"],
        env={**cloud.environment, "PATH": str(tmp_path)},
        capture_output=True,
        text=True,
    )
    assert warned(done, "--tunnel")
    assert f"tunnel {server} 22" in done.stdout and done.stdout.endswith(f"{server} uptime\n")


def test_down_purge_asks_before_it_deletes_a_volume(cloud: Machine) -> None:
    cloud.run("volume", "create", "precious", "1")
    done = cloud.run("down", "--purge", code=2)
    assert warned(done, "nova0 destroy --purge")
    assert "destroy this whole cloud" in done.stderr and "volume records" in done.stderr
    assert "precious" in cloud.run("volume", "list").stdout


def test_contradictory_arguments_are_refused(tmp_path: Path) -> None:
    machine = Machine(tmp_path / "lab1")
    assert "contradict" in machine.run("down", "--purge", "--keep-guests", code=2).stderr
    assert "both" in machine.run("join", "TOKEN", "--token-file", "file", code=2).stderr
    assert not machine.state.exists()


def test_down_purge_leaves_a_foreign_directory_alone(tmp_path: Path) -> None:
    machine = Machine(tmp_path / "lab1")
    assert machine.run("down", "--purge", "--quiet").stdout == ""
    (machine.state / "images").mkdir(parents=True)
    assert "is not a nova0 state directory" in machine.run("down", "--purge", code=1).stderr
    assert (machine.state / "images").exists()


def test_a_script_builds_and_removes_a_cluster_with_deprecated_commands(tmp_path: Path) -> None:
    with fake_cloud(tmp_path) as controller:
        second, third = Machine(tmp_path / "lab2"), Machine(tmp_path / "lab3")
        line = controller.run("token", "--uses", "2").stdout.split()
        done = second.run("join", line[-1], "--fake", "--daemon", "--host", "lab2")
        assert warned(done, "nova0 join -") and line[-1] not in done.stderr
        assert warned(third.run(*line[1:], "--daemon", "--host", "lab3"), "nova0 join -")  # As `$(nova0 token)` does.
        admin = {"OS_CLOUD": "nova0-admin"}
        controller.run("launch", "tiny", "web", "--host", "lab2", **admin)

        before = guests(second)
        done = second.run("down", "--keep-guests")
        assert warned(done, "--keep-guests") and "nova0 is stopped" in done.stdout
        assert guests(second) == before and len(before) == 1

        # A damaged record may be that of a volume, so the refusal of `leave` applies.
        record = second.state / "volume-records/damaged.json"
        record.parent.mkdir(exist_ok=True)
        record.write_text("{")
        assert "--delete-volumes" in second.run("down", "--purge", code=1).stderr
        assert guests(second) == before
        record.unlink()
        done = second.run("down", "--purge")
        assert warned(done, "nova0 leave --purge") and "lab2 left the cluster" in done.stdout
        assert not second.state.exists()

        with closing(sqlite3.connect(controller.state / "store.sqlite", isolation_level=None, timeout=60)) as store:
            store.execute("CREATE TABLE future_resource AS SELECT 1 AS id")
            done = controller.run("down", "--purge", code=1)
            assert "other hosts are joined" in done.stderr and "future resource records" in done.stderr
            store.execute("DROP TABLE future_resource")
        controller.run("launch", "tiny", "db", "--host", "lab1", **admin)
        assert warned(controller.run("down", "--purge"), "nova0 destroy --purge")
        assert not controller.state.exists()

        third.run("down", "--purge")  # Its controller is gone.
        assert not third.state.exists()


def test_a_current_command_does_not_import_the_deprecated_ones(tmp_path: Path) -> None:
    script = "import sys; from nova0.cli.main import main; main(['down']); sys.exit('nova0.cli.compat' in sys.modules)"
    environment = {**clean_environment(tmp_path), "NOVA0_STATE_PATH": str(tmp_path / "state")}
    done = subprocess.run([sys.executable, "-c", script], env=environment, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "") and "is not set up on this machine" in done.stdout
