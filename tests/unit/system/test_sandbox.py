"""The sandbox of Heat and User-Mode Linux works under Ubuntu's policy, and a failure names its remedy."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from nova0.cli.checks import images as checks
from nova0.controller.heat import installation
from nova0.drivers.findings import BLOCKS, Look
from nova0.host.virt.supervised import machine
from nova0.host.virt.uml.driver import UmlDriver
from nova0.system import programs, sandbox
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.skipif(not shutil.which("bwrap"), reason="needs bubblewrap")]
UID = 65530


@pytest.fixture
def replace_bwrap(tmp_path, monkeypatch):
    def replace(script):
        (tmp_path / "bwrap").write_text(f"#!/bin/bash\n{script}\n")
        (tmp_path / "bwrap").chmod(0o755)
        monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
        monkeypatch.setitem(machine.ENVIRONMENT, "PATH", os.environ["PATH"])

    return replace


def test_a_program_gets_its_own_user_although_bwrap_grants_no_capability(replace_bwrap):
    """The script has the effect of the AppArmor profile bwrap-userns-restrict."""
    replace_bwrap(f'exec {shutil.which("bwrap")} "${{@/--cap-add/--cap-drop}}"')
    script = "grep -E '^(Uid|Gid|Groups|Cap|NoNewPrivs)' /proc/self/status; ls /; env; exit 75"
    done = subprocess.run(sandbox.command(UID, [], ["sh", "-c", script]), capture_output=True, text=True)
    lines = [line.split() for line in done.stdout.splitlines()]
    assert done.returncode == 75, done.stderr
    assert lines[:3] == [["Uid:", *[str(UID)] * 4], ["Gid:", *[str(UID)] * 4], ["Groups:"]]
    assert [int(value, 16) for _, value in lines[3:9]] == [0, 0, 0, 0, 0, 1]
    assert ["etc"] not in lines and "PYTEST" not in done.stdout


@pytest.mark.parametrize("victim", ["the command", "the first process"])
def test_even_a_stopped_program_ends_with_its_sandbox(victim):
    script = "echo; kill -STOP $$"
    with subprocess.Popen(sandbox.command(UID, [], ["sh", "-c", script]), stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        bwrap, program = map(int, Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split())
        wait_until(lambda: "T (stopped)" in Path(f"/proc/{program}/status").read_text(), "the program has stopped")
        os.kill(process.pid if victim == "the command" else machine.child_of(bwrap), signal.SIGKILL)
        assert process.stdout.read() == b"" and process.wait() != 0


def test_heat_tries_its_sandbox_before_the_download(replace_bwrap, tmp_path, monkeypatch):
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    replace_bwrap("echo 'bwrap: Creating new namespace failed' >&2; exit 1")
    with pytest.raises(installation.InstallationFailed, match=r"Creating new namespace failed.*: run nova0 "):
        installation.install(tmp_path)
    assert not (tmp_path / "addons").exists()


@pytest.mark.skipif(not shutil.which("linux.uml"), reason="needs User-Mode Linux")
def test_doctor_tries_the_sandbox_of_the_uml_driver(replace_bwrap, tmp_path):
    driver = UmlDriver("lab1", "cluster", tmp_path)
    assert driver.diagnose(Look(tmp_path))[-1].found == "can run here"
    replace_bwrap("echo 'bwrap: Creating new namespace failed' >&2; exit 1")
    finding = driver.diagnose(Look(tmp_path))[-1]
    assert finding.level == BLOCKS and "Creating new namespace failed" in finding.found
    assert finding.remedy.startswith("run nova0 ")


@pytest.mark.parametrize(
    ("setting", "value", "remedy"),
    [
        ("kernel/apparmor_restrict_unprivileged_userns", 1, "AppArmor restricts"),
        ("user/max_user_namespaces", 0, "user.max_user_namespaces"),
        ("kernel/unprivileged_userns_clone", 0, "kernel.unprivileged_userns_clone"),
    ],
)
def test_the_remedy_names_the_setting_that_restricts_a_user(tmp_path, monkeypatch, setting, value, remedy):
    (tmp_path / setting).parent.mkdir()
    (tmp_path / setting).write_text(f"{value}\n")
    assert remedy not in sandbox.namespace_remedy(tmp_path)
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert remedy in sandbox.namespace_remedy(tmp_path) and "as root" in sandbox.namespace_remedy(tmp_path)


def test_doctor_tries_the_network_namespace_of_an_oci_pull(tmp_path, monkeypatch):
    (tmp_path / "skopeo").touch(0o755)
    look, module = Look(tmp_path, path=str(tmp_path)), programs.python_module
    assert checks.pull_sandbox(look) == []
    monkeypatch.setattr(programs, "python_module", lambda name: ["setpriv", "--bounding-set=-sys_admin", *module(name)])
    [finding] = checks.pull_sandbox(look)
    assert "cannot create a network namespace" in finding.found and finding.remedy.startswith("run nova0 ")
