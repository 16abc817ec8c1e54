"""scripts/bench hosts: a short run of it, on a whole controller with a few simulated hosts."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

BENCH = Path(__file__).resolve().parents[2] / "scripts" / "bench.d" / "hosts.py"


@pytest.fixture
def near():
    """A folder with a short path: the controller's sockets stand in it."""
    with tempfile.TemporaryDirectory(prefix="n0-", dir="/tmp") as folder:
        yield Path(folder)


@pytest.mark.full
def test_a_short_run_places_what_fits_and_leaves_nothing(near):
    words = ["--hosts", "12", "--rate", "5", "--seconds", "4", "--no-profile", "--json"]
    environment = {**os.environ, "TMPDIR": str(near)}
    ended = subprocess.run(
        [sys.executable, str(BENCH), *words], capture_output=True, text=True, timeout=280, env=environment
    )
    assert ended.returncode in (0, 1), ended.stdout + ended.stderr  # 1: too slow here; what is right is seen below
    assert "\n{" in ended.stdout, ended.stdout + ended.stderr
    told = json.loads(ended.stdout[ended.stdout.index("\n{") : ended.stdout.rindex("}") + 1])
    assert told["active"] + told["refused"] == 30 and told["active"] >= 27  # 3 rare ones, where two fit at most
    assert told["judged"]["overcommitted hosts, in the database"] == "0 of 12"
    assert "both records agree" in told["judged"]["overcommitted hosts, in host records at any time"]
    assert told["hosts_failed"] == {} and told["full_hosts"] == 12
    assert list(near.glob("nova0-scale-*")) == []
