"""Each known attack and accident of scripts/reproduce, tried on this nova0."""

from __future__ import annotations

import importlib
import json
import re
import runpy
import subprocess
import sys
from pathlib import Path

import pytest

from tests.tiers import sample

pytestmark = pytest.mark.once

REPO = Path(__file__).resolve().parents[2]
SCRIPT = runpy.run_path(str(REPO / "scripts/reproduce"))
ATTACKS = sorted(path.stem for path in (REPO / "scripts/reproduce.d").glob("*.py") if path.stem != "world")
TESTS = {  # of those that are a test of the suite already
    name: found.groups()
    for name in ATTACKS
    if (found := re.search(r'"(tests/.+)::(\w+)"', (REPO / f"scripts/reproduce.d/{name}.py").read_text()))
}

# These are accidents and not attacks. Each needs several starts of a cloud, so the gate leaves them to the full tier.
SLOW_ACCIDENTS = """
    blocked_loop changed_under_a_server daily_slips down_on_the_controller full_host
    ghosts_of_a_leaving_host isolated_lab join_after_leave renamed_machine repeated_process_ids stock_client
""".split()  # noqa: SIM905
SCRIPTED = [name for name in ATTACKS if name not in TESTS]


def reproduce(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, "scripts/reproduce", *words], cwd=REPO, capture_output=True, text=True)


def test_each_attack_says_what_it_tries_and_what_it_did():
    listed = reproduce("--list")
    assert listed.returncode == 0, listed.stderr
    told = dict(line.split(maxsplit=1) for line in listed.stdout.splitlines())
    assert sorted(told) == ATTACKS


def test_the_tests_that_attacks_name_are_there():
    assert TESTS and not [name for path, name in TESTS.values() if f"def {name}(" not in (REPO / path).read_text()]


def test_a_name_that_is_none_is_refused():
    answer = reproduce("no_such_attack")
    assert answer.returncode == 2
    assert "no attack 'no_such_attack'" in answer.stderr


@pytest.mark.timeout(SCRIPT["WITHIN_S"] + 30)
@pytest.mark.parametrize("name", sample(SCRIPTED, gate=set(SCRIPTED) - set(SLOW_ACCIDENTS)))
def test_it_holds(name, tmp_path, monkeypatch):
    """An attack runs in this process, unless it uses nova0's modules itself and so could change their state."""
    path = REPO / f"scripts/reproduce.d/{name}.py"
    if lacking := [need for need in SCRIPT["declared"](path)["needs"] if not SCRIPT["has"](need)]:
        pytest.skip(f"needs {', '.join(lacking)}")
    if re.search(r"^\s*(from|import) nova0", path.read_text(), re.MULTILINE):
        held, answer = SCRIPT["run"](sys.executable, name)
    else:
        monkeypatch.setenv("HOME", str(tmp_path))
        monkeypatch.syspath_prepend(path.parent)
        held, answer = importlib.import_module("world").run(name, tmp_path)
    assert held, answer


def test_the_script_reports_an_attack_as_json():
    assert json.loads(reproduce("--json", "deep_json").stdout)["held"] is True
