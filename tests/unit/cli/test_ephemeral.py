"""`nova0 up --fake --ephemeral` and the fixture: side by side, nothing of the user's, nothing left."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import yaml

from nova0.cli.main import main
from tests.descriptors import open_files
from tests.waiting import wait_until

UP = [sys.executable, "-m", "nova0.cli.main", "up", "--fake", "--ephemeral", "--port", "0"]
pytestmark = pytest.mark.once


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Callable[..., subprocess.Popen[str]]]:
    """For a user whose options would each break it. Nothing of that user's may change."""
    (tmp_path / ".config/nova0").mkdir(parents=True)
    (tmp_path / ".nova0/nova0.conf.d").mkdir(parents=True)
    for name in (".config/nova0/nova0.conf", ".nova0/nova0.conf.d/a.conf", "clouds.yaml"):
        (tmp_path / name).write_text("[not to be read")
    env = {name: value for name, value in os.environ.items() if not name.startswith("XDG_")} | {
        "HOME": str(tmp_path),
        "OS_CLIENT_CONFIG_FILE": str(tmp_path / "clouds.yaml"),
        "NOVA0_STATE_PATH": str(tmp_path / "state"),
        "NOVA0_POLICY_FILE": "/nowhere",
    }
    before, started = {path: path.stat().st_mtime_ns for path in tmp_path.rglob("*")}, []

    def run(*words: str) -> subprocess.Popen[str]:
        started.append(subprocess.Popen(words, env=env, stdout=subprocess.PIPE, text=True))
        return started[-1]

    yield run
    for process in started:
        with process:
            process.kill()
    assert {path: path.stat().st_mtime_ns for path in tmp_path.rglob("*")} == before


def is_gone(facts: dict[str, Any]) -> bool:
    folder = Path(facts["folder"])
    with suppress(FileNotFoundError, ProcessLookupError):
        if Path(f"/proc/{facts['pid']}/cmdline").read_bytes():
            return False
    return not list(folder.parent.glob(f"{folder.name}*"))


def bound(pid: int) -> set[tuple[str, int]]:
    """Local address (as the kernel writes it) and port of each of its TCP and UDP sockets."""
    ours = {name.rpartition("[")[2].rstrip("]") for name in open_files(pid)}
    rows = [row.split() for table in Path("/proc/net").glob("[tu][cd]p*") for row in table.read_text().splitlines()[1:]]
    return {(row[1][:-5], int(row[1][-4:], 16)) for row in rows if row[9] in ours}


def test_side_by_side_on_loopback_and_gone_however_they_end(start):
    endings = (signal.SIGINT, signal.SIGTERM, signal.SIGKILL)
    ups = [start(*UP, "--json") for _ in endings]
    clouds = [json.loads(up.stdout.readline()) for up in ups]
    assert len({facts["url"] for facts in clouds}) == len(ups)
    for up, facts, ending in zip(ups, clouds, endings, strict=True):
        assert Path(facts["folder"]).stat().st_mode & 0o777 == 0o700
        own = Path(facts["environment"]["OS_CLIENT_CONFIG_FILE"])
        assert yaml.safe_load(own.read_text())["clouds"] == facts["clouds"]
        sockets = bound(facts["pid"])
        assert {address[-8:] for address, _ in sockets} == {"0100007F"} and not {7740, 8774} & {p for _, p in sockets}
        up.send_signal(ending)
        up.wait(60)
        assert ending == signal.SIGKILL or is_gone(facts)
        wait_until(lambda facts=facts: is_gone(facts))


def test_it_ends_with_the_program_that_ran_the_command(start):
    shell = start("sh", "-c", '"$@" & wait', "sh", *UP, "--json")
    facts = json.loads(shell.stdout.readline())
    shell.kill()
    wait_until(lambda: is_gone(facts))


def test_a_daemon_says_how_to_use_and_to_end_it(start):
    up = start(*UP, "--daemon")
    first, export, _ = up.stdout.read().splitlines()
    facts = {"pid": int(first.split("`")[1].split()[1]), "folder": Path(export.split()[1].partition("=")[2]).parent}
    try:
        assert up.wait(60) == 0 and export.endswith("OS_CLOUD=nova0") and not is_gone(facts)
    finally:
        os.kill(facts["pid"], signal.SIGTERM)
    wait_until(lambda: is_gone(facts))


def test_a_port_that_is_taken_is_named():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        done = subprocess.run([*UP[:-1], str(taken.getsockname()[1])], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and "is in use" in done.stderr


@pytest.mark.parametrize(
    ("words", "named"),
    [
        ("--ephemeral", "needs --fake"),
        ("--fake --ephemeral --public 10.0.0.1", "cannot be combined with --public"),
        ("--fake --ephemeral --config-file x", "cannot be combined with --config-file"),
        ("--fake --port 0", "--port 0 requires --ephemeral"),
        ("--fake --json", "--json requires --ephemeral"),
    ],
)
def test_what_does_not_go_together_is_refused(words, named, capsys):
    assert main(["up", *words.split()]) == 2 and named in capsys.readouterr().err


USERS_TESTS = """
import sys
import pytest
from nova0.testing import CloudError

def test_nothing_is_loaded_or_patched(nova0_cloud):
    assert not {"gevent", "nova0.config", "nova0.cli"} & set(sys.modules)
    for _ in range(100):
        nova0_cloud.fault("slow")

def test_it_was_reset(nova0_cloud):
    nova0_cloud.fault("slow")
    nova0_cloud.process.kill()

def test_one_that_died_is_replaced(nova0_cloud):
    nova0_cloud.reset()
"""


def test_pytest_finds_the_fixture(tmp_path):
    (tmp_path / "test_users.py").write_text(USERS_TESTS)
    done = subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert "3 passed" in done.stdout, done.stdout
