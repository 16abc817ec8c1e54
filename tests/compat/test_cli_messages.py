"""Verify that command output is accurate, and that the commands it suggests work when pasted."""

from __future__ import annotations

import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from nova0.cli import doctor_output, output
from nova0.cli.cloud import hints
from nova0.cli.operations import following
from nova0.drivers.findings import WARNING, Finding
from tests.api.served import Clients
from tests.machine import Machine, fake_cloud
from tests.stock_client import clients_bin
from tests.waiting import wait_until

AGENT = '''
from nova0.mesh.surface import MEMBER, Surface, call


class Hello(Surface):
    topic = "user/hello"

    @call(allow=MEMBER, repeatable=True)
    def greet(self, name: str, count: int = 0, title: str | None = None) -> str:
        """Return the arguments."""
        return repr((name, count, title))
'''


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    with fake_cloud(tmp_path_factory.mktemp("messages")) as controller:
        controller.run("launch", "tiny", "web")
        yield controller


def paste(cloud: Machine, text: str) -> str:
    """Run the `openstack` command in a message with the stock client, without OS_CLOUD."""
    command = text[text.index("openstack ") :].splitlines()[0].partition("`")[0]
    config = {"OS_CLIENT_CONFIG_FILE": str(cloud.folder / "home/.config/openstack/clouds.yaml")}
    return Clients(clients_bin(), cloud.environment | config)(*shlex.split(command))


def test_the_hint_of_expose_opens_the_port(cloud: Machine) -> None:
    quota = "openstack --os-cloud nova0-admin quota set --force --secgroups {} demo"
    paste(cloud, quota.format(1))  # This leaves no room for the group in which expose would add the rule.
    hint = cloud.run("expose", "web", "80").stdout
    paste(cloud, quota.format(10))
    paste(cloud, hint)
    assert [one["blocked"] for one in cloud.json("expose")] == [None]


def test_the_hint_of_net_trace_allows_the_packet(cloud: Machine) -> None:
    cloud.run("launch", "tiny", "db")
    paste(cloud, "openstack --os-cloud nova0 security group create closed")
    paste(cloud, "openstack --os-cloud nova0 server add security group db closed")
    paste(cloud, "openstack --os-cloud nova0 server remove security group db default")
    trace = ("net", "trace", "web", "db", "--port", "5432")
    paste(cloud, cloud.run(*trace, code=1).stdout)
    cloud.run(*trace)


def test_json_results_keep_the_wording_of_earlier_releases(cloud: Machine) -> None:
    cloud.run("launch", "tiny", "scripted")
    assert cloud.run("start", "scripted").stdout == "scripted is already running\n"
    said = [cloud.json(verb, "scripted")[0]["said"] for verb in ("start", "restart", "stop", "stop", "start", "rm")]
    assert said == ["runs already", "runs again", "is stopped", "is stopped already", "runs", "is gone"]


def test_a_hint_selects_the_callers_cloud(cloud: Machine) -> None:
    error = cloud.run("image", "quota", "missing", code=1, OS_CLOUD="nova0-admin").stderr
    assert "--os-cloud nova0-admin" in error and "demo" in paste(cloud, error)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("openstack port list && openstack router list", "{user} port list && {user} router list"),
        ("see `openstack volume service list`", "see `{admin} volume service list`"),
        ("my-openstack is in use", "my-openstack is in use"),
    ],
)
def test_hints_from_the_api_are_qualified_once(text: str, expected: str) -> None:
    expected = expected.format(user="openstack --os-cloud 'my lab'", admin="openstack --os-cloud root")
    assert hints.qualify(text, "my lab", "root") == expected == hints.qualify(expected, "my lab", "root")


def test_the_hint_of_volume_create_attaches_the_volume(cloud: Machine) -> None:
    hint = cloud.run("volume", "create", "my data", "1").stdout.split("`")[1]
    program, *words = shlex.split(hint.replace("SERVER", "web"))
    assert program == "nova0" and "attached as /dev/" in cloud.run(*words).stdout


def test_launch_on_a_host_keeps_the_callers_project_and_key(cloud: Machine) -> None:
    for name in ("pinned1", "pinned2"):
        cloud.run("launch", "tiny", name, "--host", cloud.name)
        assert name in [one["name"] for one in cloud.json("ps")]
    assert "pinned1" not in cloud.run("ps", OS_CLOUD="nova0-admin").stdout
    key = paste(cloud, "openstack --os-cloud nova0 server show pinned2 -f value -c key_name").strip()
    copy = paste(cloud, f"openstack --os-cloud nova0-admin keypair show --public-key {key}")
    assert copy == paste(cloud, "openstack --os-cloud nova0 keypair show --public-key nova0")


def test_launch_on_a_host_respects_an_explicit_cloud(cloud: Machine) -> None:
    refused = cloud.run("launch", "tiny", "--host", cloud.name, code=1, OS_CLOUD="nova0")
    assert "Policy doesn't allow" in refused.stderr


def test_call_passes_declared_strings_as_typed(cloud: Machine) -> None:
    (cloud.folder / "hello.py").write_text(AGENT)
    command = [sys.executable, "-m", "nova0.cli.main", "agent", "run", "./hello.py"]
    greet = ("call", "user/hello", "greet")
    with subprocess.Popen(command, env=cloud.environment, cwd=cloud.folder) as agent:
        try:
            wait_until(lambda: cloud.run(*greet, "name=Ada", code=None).returncode == 0, timeout_s=60)
            assert cloud.json(*greet, "name=42", "count=2", "title=1.50") == repr(("42", 2, "1.50"))
            assert cloud.json(*greet, "name=null", "title=null") == repr(("null", 0, None))
            assert cloud.json(*greet, 'name="42"') == repr(("42", 0, None))
        finally:
            agent.terminate()


def test_backup_shows_neither_tables_nor_kernels(cloud: Machine, tmp_path: Path) -> None:
    kernel = tmp_path / "kernel"
    kernel.write_bytes(bytes(4096))
    paste(cloud, f"openstack --os-cloud nova0 image create --disk-format aki --container-format aki --file {kernel} k")
    done = cloud.run("backup", str(tmp_path / "backup.tar"))
    assert f" {output.counted(len(cloud.json('image', 'list')), 'image')}," in done.stdout
    assert "copying the database" in done.stderr and "access_rule" not in done.stderr


def test_leave_and_down_do_not_mention_absent_guests(cloud: Machine) -> None:
    host = Machine(cloud.folder.with_name("lab2"))
    (host.folder / "token").write_text(cloud.json("token")["token"])
    host.run("join", "--token-file", "token", "--fake", "--daemon", "--host", host.name)
    assert "lab2 will leave its cluster. Continue?" in host.run("leave", code=2).stderr
    assert host.run("down").stdout.startswith("nova0 is stopped; any ports exposed on this host are closed.")


def test_doctor_accepts_the_default_root_key(cloud: Machine) -> None:
    lines = cloud.run("doctor", "--fake", code=None).stdout.splitlines()
    assert [line.split()[2] for line in lines if line.startswith("root key")] == ["ok"]


def test_doctor_shows_only_the_cause_of_missing_control_groups() -> None:
    symptom, cause = Finding("bounds", WARNING, ""), Finding("control groups", WARNING, "")
    assert doctor_output.without_symptoms([symptom, cause]) == [cause]
    assert doctor_output.without_symptoms([symptom]) == [symptom]


def test_a_label_does_not_rename_its_stage(capsys: pytest.CaptureFixture[str]) -> None:
    progress = output.Progress()
    progress.stage("ready", label="waiting for the guest")
    progress.end()
    assert capsys.readouterr().err.endswith(" s  waiting for the guest\n") and progress.stages[0][0] == "ready"


def test_piped_migration_progress_is_periodic_and_never_stale(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    now = 0
    monkeypatch.setattr(output, "time", SimpleNamespace(monotonic=lambda: now))
    progress = output.Progress()
    for now in range(25):
        following.show_step(progress, [{"event": "copy", "finish_time": None}], now * 4)
    events = [{"event": "settle", "finish_time": ""}, {"event": "copy", "finish_time": "2026-01-01T00:00:00"}]
    following.show_step(progress, events, 99)
    shown = [line.partition(" s  ")[2] for line in capsys.readouterr().err.splitlines()]
    assert shown == ["copy", "copy: 40 %", "copy: 80 %", "settle"]
