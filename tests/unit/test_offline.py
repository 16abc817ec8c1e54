"""Installs nova0 and runs its quick tests in a network namespace that has only the loopback interface."""

from __future__ import annotations

import os
import pwd
import re
import sys
import tempfile

import pytest

from tests.unit.test_packaging import REPO, built, run  # noqa: F401

pytestmark = [pytest.mark.root, pytest.mark.long]
OFFLINE = (
    "unshare",
    "--net",
    "sh",
    "-ec",
    'ip link set lo up; test -z "$(ip route; ip -6 route show default)"; exec "$@"',
    "sh",
)


@pytest.mark.covers("S021")
def test_the_quick_tier_passes_for_an_unprivileged_user():
    """The user `nobody` must be able to read the checkout. That user has no access to libvirtd."""
    user = pwd.getpwnam("nobody")
    unprivileged = "setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups", "--no-new-privs"
    with tempfile.TemporaryDirectory() as home:
        os.chown(home, user.pw_uid, user.pw_gid)
        environment = {
            **{
                name: os.environ[name]
                for name in ("PATH", "NOVA0_TEST_VENV", "NOVA0_TEST_CLIENTS_VENV")
                if name in os.environ
            },
            "HOME": home,
            "HYPOTHESIS_STORAGE_DIRECTORY": f"{home}/hypothesis",
            "PYTEST_ADDOPTS": f"-o cache_dir={home}/pytest",
            "PYTHONPYCACHEPREFIX": f"{home}/bytecode",
        }
        output = run(*OFFLINE, *unprivileged, REPO / "scripts/test", "quick", env=environment)
    print(output[-2000:])
    assert "not root" in output and int(re.search(r"(\d+) passed", output)[1]) > 500


@pytest.mark.covers("S022")
def test_an_installation_from_a_wheel_directory_runs_a_cloud(built, tmp_path):  # noqa: F811
    wheels, programs = tmp_path / "wheels", tmp_path / "venv/bin"
    run(sys.executable, "-m", "pip", "wheel", "--quiet", "--wheel-dir", wheels, next(built.glob("*.whl")))
    isolated = {"env": {"PATH": f"{programs}:{os.environ['PATH']}", "HOME": str(tmp_path)}, "cwd": tmp_path}
    run(*OFFLINE, sys.executable, "-m", "venv", programs.parent, **isolated)
    run(*OFFLINE, programs / "pip", "install", "--no-index", "--find-links", wheels, "nova0", **isolated)
    isolated["env"] |= {"NOVA0_STATE_PATH": str(tmp_path / "state"), "NOVA0_COMPUTE_DRIVER": "fake"}
    journey = 'trap "nova0 down" EXIT; nova0 up --daemon; "$0" --no-ssh'
    assert "smoke: all well" in run(*OFFLINE, "sh", "-ec", journey, REPO / "scripts/smoke", **isolated)
