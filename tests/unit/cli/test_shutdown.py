"""`nova0 up` registers the unit that stops containers at a shutdown. tests/vm/test_debian13.py uses a real systemd."""

import subprocess

import pytest

from nova0.cli.checks import shutdown as check
from nova0.cli.machine import shutdown, unit
from nova0.drivers.findings import WARNING, Look

pytestmark = pytest.mark.quick


@pytest.fixture
def systemd(monkeypatch):
    """Provide the list of `systemd-run` commands, each of which creates an active unit."""
    started = []

    def run(*command):
        started.extend([command] if command[0] == "systemd-run" else [])
        is_active = any(f"--unit={command[-1].rstrip('*')}" in " ".join(one) for one in started)
        return subprocess.CompletedProcess(command, 0, "active" * is_active, "")

    monkeypatch.setattr(shutdown, "_run", run)
    monkeypatch.setattr(shutdown, "is_supported", lambda: True)
    return started


def test_a_unit_is_ordered_after_each_service_or_session_that_has_started_nova0(systemd, monkeypatch, tmp_path):
    monkeypatch.setattr(shutdown, "OWN_CGROUP", tmp_path / "cgroup")
    for text in (
        "0::/system.slice/nova0.service",
        "0::/system.slice/nova0.service",
        "1:name=systemd:/user.slice/user-0.slice/session-4.scope\n0::/",
        "0::/user.slice/user-1000.slice/user@1000.service/app.slice/terminal.scope",
    ):
        shutdown.OWN_CGROUP.write_text(text)
        assert shutdown.register(tmp_path) == ""
    after = [word.split()[-1] for one in systemd for word in one if word.startswith("--property=After=")]
    assert after == ["nova0.service", "session-4.scope", "user@1000.service"]


def test_doctor_warns_about_containers_that_no_unit_would_stop(systemd, tmp_path):
    assert check.check(Look(tmp_path)) == []
    (tmp_path / "lxc/one").mkdir(parents=True)
    (tmp_path / "lxc/one/guest.json").touch()
    [found] = check.check(Look(tmp_path))
    assert found.level == WARNING and "nova0 up" in found.remedy
    shutdown.register(tmp_path)
    assert check.check(Look(tmp_path)) == []


def test_the_service_waits_for_network_file_systems_and_replaces_that_of_an_earlier_release(tmp_path, monkeypatch):
    monkeypatch.setattr(unit, "PATH", tmp_path / "nova0.service")
    assert " remote-fs.target" in unit.text()
    unit.PATH.write_text(unit.text().replace(" remote-fs.target", ""))
    assert unit.is_ours()
