"""What scripts/mutants breaks is there to be broken, and some of it is, each day other promises."""

from __future__ import annotations

import datetime
import re
import runpy
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

REPO = Path(__file__).resolve().parents[2]
A_DAY = 4  # each takes some seconds
MUTANTS = {
    f"{path.stem}: {name}": entry
    for path in sorted((REPO / "tests/mutants").glob("*.toml"))
    for name, entry in tomllib.loads(path.read_text()).items()
}


@pytest.mark.parametrize("name", MUTANTS)
def test_a_mutants_place_and_its_tests_are_there(name):
    mutant = MUTANTS[name]
    assert (REPO / mutant["file"]).read_text().count(mutant["old"]) == 1
    assert mutant.get("tests") or re.fullmatch(r"\d+(-\d+)?", mutant["seeds"])
    for test in mutant.get("tests", ()):
        file, *classes, function = test.partition("[")[0].split("::")
        paths = (REPO / file).parent.glob("*.py") if classes else [REPO / file]  # A class may inherit the test.
        assert any(f"def {function}(" in path.read_text() for path in paths), test


@pytest.mark.parametrize(
    ("with_mutant", "without", "outcome"),
    [
        ("seed 3 FAILED: an alert has not ended", "", "killed"),
        ("", "", "SURVIVED the seeds 1-5"),
        ("seed 3 FAILED: an alert has not ended", "seed 3 FAILED: so it has here", "seed 3 also fails"),
        ("seed 3 FAILED: the simulation has crashed with the status 9", "", "the simulation could not run"),
        ("ImportError", "", "the simulation could not run"),
    ],
)
def test_a_seed_kills_a_mutant_only_by_a_rule_that_holds_without_it(tmp_path, with_mutant, without, outcome):
    script = runpy.run_path(str(REPO / "scripts/mutants"))
    (tmp_path / "source").write_text("whole")
    (simulate := tmp_path / "scripts/simulate").parent.mkdir()
    cases = f"'broken 1-5') failure='{with_mutant}';; 'whole 3') failure='{without}';; *) exit 2"
    simulate.write_text(f'#!/bin/sh\ncase "$(cat source) $2" in {cases}; esac\necho "$failure"\n[ -z "$failure" ]\n')
    simulate.chmod(0o755)
    mutant = script["Mutant"]("area", "name", "source", "whole", "broken", seeds="1-5")
    assert script["tried"](tmp_path, mutant).startswith(outcome) and (tmp_path / "source").read_text() == "whole"


@pytest.mark.full
def test_todays_mutants_are_killed():
    parts = sum("seeds" not in one for one in MUTANTS.values()) // A_DAY
    part = f"{datetime.date.today().toordinal() % parts + 1}/{parts}"
    command = [sys.executable, "scripts/mutants", "--without-seeds", "--part", part]
    ran = subprocess.run(command, cwd=REPO, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr
