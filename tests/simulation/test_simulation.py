"""Runs the simulation, which needs an interpreter of its own."""

import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.once
SIMULATE = Path(__file__).parents[2] / "scripts/simulate"


def simulate(folder, *words, code=0):
    done = subprocess.run([SIMULATE, "--output", folder, *words], capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


def test_a_seed_gives_the_same_trace_alone_and_beside_another(tmp_path):
    simulate(tmp_path / "both", "--seed", "2-3", "--jobs", "2", "--trace")
    simulate(tmp_path / "alone", "--seed", "3", "--trace")
    other, first, second = (
        (tmp_path / name).read_text().splitlines()
        for name in ("both/seed-2.log", "both/seed-3.log", "alone/seed-3.log")
    )
    assert first == second and first != other and any("FAULT" in line for line in first)


@pytest.mark.parametrize("case", ["native_thread", "real_socket", "real_clock"])
def test_a_leak_fails_the_simulation_with_a_trace_and_a_command(tmp_path, case):
    output = simulate(tmp_path, "--case", case, code=1)
    assert case.replace("_", " ") in output and f"replay: scripts/simulate --case {case} --seed 1" in output
    assert "has leaked into the simulation" in (tmp_path / f"{case}-1.log").read_text()


@pytest.mark.parametrize("case", ["promotion_of_a_replaced_controller", "abandoned_copy_of_a_disk"])
def test_a_bug_that_a_seed_has_found_stays_fixed(tmp_path, case):
    assert "1 passed" in simulate(tmp_path, "--case", case)


@pytest.mark.full
def test_each_lasting_failure_causes_an_alert(tmp_path):
    assert "1 passed" in simulate(tmp_path, "--case", "lasting_failures")
