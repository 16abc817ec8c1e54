"""Tests a short run of `scripts/bench scale`, its answers to bad input, and the saved reports."""

from __future__ import annotations

import importlib.util
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
SCRIPTS = ROOT / "scripts" / "bench.d"


def run(*words, **more):
    script = str(SCRIPTS / "scale.py")
    return subprocess.run([sys.executable, script, *words], capture_output=True, text=True, timeout=280, **more)


@pytest.mark.parametrize(
    ("words", "said"),
    [(["--phases", "steady,sleep"], "no phase 'sleep'"), (["--agents", "few"], "are numbers")],
)
def test_bad_input_gets_one_clear_line(words, said):
    ended = run(*words)
    assert ended.returncode == 2 and said in ended.stderr.splitlines()[-1]


@pytest.mark.full
def test_a_short_run_says_something_of_each_promise_and_leaves_nothing(tmp_path):
    reports = {path: path.read_bytes() for path in ROOT.glob("build/bench/*")}
    words = ["--agents", "12", "--seconds", "1", "--kills", "2", "--load", "0"]
    ended = run(*words, env={"PATH": "/usr/bin:/bin", "TMPDIR": str(tmp_path), "HOME": str(tmp_path)})
    assert ended.returncode in (0, 1), ended.stderr  # whether goals are met says nothing on a busy machine
    for said in (
        "controller CPU",
        'false "down"',
        "time to detect a killed agent",
        "time until a new agent is callable",
        "time to reconnect all agents",
    ):
        assert said in ended.stdout, ended.stdout
    assert "every phase ends" not in ended.stdout
    assert list(tmp_path.glob("nova0-scale-*")) == []
    assert {path: path.read_bytes() for path in ROOT.glob("build/bench/*")} == reports


def test_a_report_replaces_only_the_earlier_one_of_its_benchmark(tmp_path):
    spec = importlib.util.spec_from_file_location("reports", SCRIPTS / "reports/__init__.py")
    spec.loader.exec_module(reports := importlib.util.module_from_spec(spec))
    reports.DIRECTORY = tmp_path / "bench"
    for name, text in (("rpc", "old"), ("scale", "other"), ("rpc", "new")):
        reports.save_report(name, text)
    assert {path.name: path.read_text() for path in reports.DIRECTORY.iterdir()} == {
        "rpc.md": "new\n",
        "scale.md": "other\n",
    }
