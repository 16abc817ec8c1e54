"""Runs the simulation, which needs an interpreter of its own."""

import hashlib
import re
import subprocess
from pathlib import Path

import gevent
import pytest

pytestmark = pytest.mark.once
TOP = Path(__file__).parents[2]
REGRESSIONS = (
    "promotion_of_a_replaced_controller",
    "abandoned_copy_of_a_disk",
    "promotion_during_a_boot",
    "promotion_during_a_revert",
    "deletion_during_a_live_migration",
    "power_cut_after_removing_a_copy",
    "power_cut_after_a_volume_backup",
    "power_cut_after_removing_a_standby",
    "promotion_after_an_alert",
    "promotion_after_a_missed_rotation",
    "new_server_before_an_adoption",
    "deletion_during_a_restore",
    "eviction_during_a_report",
    "suspension",
    "restore_after_an_alert",
    "restore_during_a_volume_migration",
    "restore_after_a_volume_migration",
    "restore_after_a_failed_deletion",
    "restore_during_a_copy",
    "restore_of_a_server_that_was_deleted_during_a_move",
    "crash_of_a_host_during_a_backup",
    "failed_deletion_after_a_migration",
)


def simulate(folder, *words, code=0):
    command = [TOP / "scripts/simulate", "--output", folder, *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


def test_a_seed_gives_the_same_trace_alone_and_beside_another(tmp_path):
    """The two commands run at once, because seed 3 takes about a minute of CPU time."""
    both = gevent.spawn(simulate, tmp_path / "both", "--seed", "2-3", "--jobs", "2", "--trace")
    simulate(tmp_path / "alone", "--seed", "3", "--trace")
    both.get()
    other, first, second = (
        (tmp_path / name).read_text().splitlines()
        for name in ("both/seed-2.log", "both/seed-3.log", "alone/seed-3.log")
    )
    assert first == second and first != other and any("FAULT" in line for line in first)


def test_the_seeds_of_this_commit_pass(tmp_path):
    """The seeds depend on the source, so a change of the documentation keeps them."""
    sources = sorted(path for top in ("nova0", "agents") for path in (TOP / top).rglob("*.py"))
    first = int(hashlib.sha256(b"".join(path.read_bytes() for path in sources)).hexdigest()[:7], 16)
    assert "2 passed" in simulate(tmp_path, "--seed", f"{first}-{first + 1}", "--jobs", "2")


@pytest.mark.parametrize("case", ["native_thread", "real_socket", "real_clock"])
def test_a_leak_fails_the_simulation_with_a_trace_and_a_command(tmp_path, case):
    output = simulate(tmp_path, "--case", case, code=1)
    assert case.replace("_", " ") in output and f"replay: scripts/simulate --case {case} --seed 1" in output
    assert "has leaked into the simulation" in (tmp_path / f"{case}-1.log").read_text()


@pytest.mark.parametrize("case", ["unsynchronized_writes", "synchronized_writes"])
def test_a_power_cut_loses_only_what_was_not_synchronized(tmp_path, case):
    assert "1 passed" in simulate(tmp_path, "--case", case)


def test_the_canary_fails_without_a_traceback_at_the_exit(tmp_path):
    command = [TOP / "scripts/simulate", "--output", tmp_path, "--case", "canary"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (1, "") and re.search("the data of .* is b''", done.stdout), done.stdout


def test_a_batch_fails_if_it_misses_a_part_without_a_reason(tmp_path):
    output = simulate(tmp_path, "--case", "suspension", "--reach", code=1)
    missed = re.search("^NOT REACHED.*", output, re.M)[0]
    assert "1 passed" in output and "rollback migrate.begin" in missed and "cell_boot" not in missed


@pytest.mark.parametrize("case", REGRESSIONS)
def test_a_bug_that_a_seed_has_found_stays_fixed(tmp_path, case):
    assert "1 passed" in simulate(tmp_path, "--case", case)


@pytest.mark.full
@pytest.mark.parametrize("case", ["lasting_failures", "declared_failures"])
def test_each_lasting_failure_causes_an_alert(tmp_path, case):
    assert "1 passed" in simulate(tmp_path, "--case", case)


@pytest.mark.full
def test_each_kind_of_operation_survives_a_crash(tmp_path):
    assert "1 passed" in simulate(tmp_path, "--case", "crash_points")


@pytest.mark.parametrize(
    "seeds", ["1", pytest.param("2-9", marks=pytest.mark.full), pytest.param("10-100", marks=pytest.mark.long)]
)
def test_elections_under_faults_lose_nothing_and_never_share_the_address(tmp_path, seeds):
    assert " 0 failed" in simulate(tmp_path, "--case", "elections", "--seed", seeds)


def test_failover_sends_alerts_about_a_lost_leader_and_a_lost_majority(tmp_path):
    assert "1 passed" in simulate(tmp_path, "--case", "alerts_without_a_majority")


@pytest.mark.full
def test_twenty_promotions_under_load_lose_no_more_than_the_stated_lag(tmp_path):
    assert "20 passed" in simulate(tmp_path, "--case", "promotion_under_load", "--seed", "1-20")


@pytest.mark.long
@pytest.mark.timeout(3000)
def test_a_home_lab_runs_for_ten_years(tmp_path):
    assert "1 passed" in simulate(tmp_path, "--case", "ten_years")


@pytest.mark.long
@pytest.mark.timeout(3000)
def test_the_fixed_batch_passes_and_reaches_every_part(tmp_path):
    output = simulate(tmp_path, "--seed", "1-100", "--jobs", "2", "--reach", "--functions")
    assert float(re.search(r"functions of all areas: .*\(([\d.]+)%\)", output)[1]) >= 85
