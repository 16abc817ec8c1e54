"""The test tiers: a pytest plug-in that selects tests by `--tier`. CONTRIBUTING.md says what belongs in each tier."""

from __future__ import annotations

import functools
import json
import os
import re
from pathlib import Path

import pytest

from tests.selection import REPO, affected, core, shards, sql_coverage
from tests.selection.costs import STORES, Costs, split

OUTSIDE_GATE = {"full", "timing", "long"}
# A file that has tests for an opt-in selection contains this pattern.
SIGNS = {
    "quick": "mark.quick",
    "timing": "mark.timing|tests.timing",
    "long": "mark.long",
    "postgresql": "mark.postgresql",
}
# The full tier repeats tests of these directories on PostgreSQL. tests/selection/README.md says which ones.
USE_THE_STORE = tuple(
    f"tests/{name}/"
    for name in (
        "api",
        "aws",
        "faults",
        "operations",
        "unit/conductor",
        "unit/controller",
        "unit/scheduler",
        "unit/store",
    )
)
# These have several processes, test the database layer itself, or send values that the databases treat differently.
ALWAYS_ON_POSTGRESQL = (
    "tests/faults/",
    "tests/unit/store/",
    "tests/api/test_hostile_requests.py",
    "tests/api/test_sent_is_shown.py",
)
_core, _costs = functools.cache(core.Core.load), functools.cache(Costs.load)
_listed = functools.cache(sql_coverage.load)


def sample(cases, gate):
    """Return parameters that are marked `full`, apart from those in `gate`."""
    cases = list(cases)
    assert not (unknown := [case for case in gate if case not in cases]), f"no such case: {unknown}"
    return [
        pytest.param(*(case if isinstance(case, tuple) else [case]), marks=() if case in gate else pytest.mark.full)
        for case in cases
    ]


def is_selected(marks: set[str], tier: str | None, store: str) -> bool:
    """Return whether a test with these marks runs. Without a tier, every test that was named runs."""
    if store == "postgresql" and ("once" in marks or (tier == "gate" and "postgresql" not in marks)):
        return False
    return {
        None: True,
        "quick": "quick" in marks and not marks & OUTSIDE_GATE,
        "gate": not marks & OUTSIDE_GATE,
        "full": not marks & {"timing", "long"},
        "timing": "timing" in marks and "long" not in marks,
        "long": "long" in marks,
    }[tier]


def cost_level(marks: set[str], store: str) -> str:
    """Return which of a test's recorded costs includes a case with these marks."""
    return "timing" if "timing" in marks else "gate" if is_selected(marks, "gate", store) else "full"


def repeats_on(store: str, file: str) -> bool:
    """Return whether the full tier runs the tests of a file on this store."""
    return store == "sqlite" or file.startswith(USE_THE_STORE)


def always_repeats(test: str, marks: set[str]) -> bool:
    return "postgresql" in marks or test.startswith(ALWAYS_ON_POSTGRESQL)


def adds_coverage(store: str, test: str, marks: set[str]) -> bool:
    """Return whether the full tier needs this test on this store. A test without a record may send new statements."""
    is_recorded = _costs().has("sqlite", *split(test))
    return store == "sqlite" or not is_recorded or always_repeats(test, marks) or test in _listed()


def required_in_gate() -> set[str]:
    """Return the tests that kill a mutant or that guard against a known attack."""
    return {*core.security_tests(), *(test for tests in affected.mutant_tests().values() for test in tests)}


def missing_from_gate(marks: dict[str, set[str]], required: set[str]) -> list[str]:
    """Return the required tests of which no case runs in the gate. `marks` maps each test ID to its marks."""
    in_gate: dict[str, bool] = {}
    for test, its in marks.items():
        for name in {test, test.partition("[")[0]} & required if "long" not in its else ():
            in_gate[name] = in_gate.get(name, False) or not its & OUTSIDE_GATE
    return sorted(name for name, runs in in_gate.items() if not runs)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=("quick", "core", "gate", "full", "timing", "long"), help="see CONTRIBUTING.md")
    parser.addoption("--store", choices=("sqlite", "postgresql"), default="sqlite", help="see tests/stores.py")
    parser.addoption("--shard", type=shards.parse, metavar="N/M", help="run only the Nth of M shards of equal cost")
    parser.addoption("--selection", metavar="FILE", help="run only the test IDs in this JSON file")
    parser.addoption("--save-marks", metavar="FILE", help="write the marks of all collected tests as JSON")


@functools.cache
def _shard(number: int, count: int) -> set[str]:
    files, costs = (_name(path) for path in REPO.glob("tests/**/test_*.py")), Costs.load_committed()
    cost_s = {file: shards.file_s(costs, file, STORES) for file in files}
    return set(shards.divide(cost_s, count)[number - 1])


@functools.cache
def _selection(path: str, store: str) -> dict[str, set[str]]:
    """Return the selected test IDs of each file."""
    by_file: dict[str, set[str]] = {}
    for test in json.loads(Path(path).read_text())[store]:
        by_file.setdefault(split(test)[0], set()).add(test)
    return by_file


def _may_have_tests(path: Path, option) -> bool:
    tier, store, file = option.tier, option.store, _name(path)
    if option.shard and file not in _shard(*option.shard):
        return False
    if option.selection:
        return file in _selection(option.selection, store)
    if tier == "core":
        return _core().uses(store, file)
    if tier in ("full", "timing") and not repeats_on(store, file):
        return False
    sign = SIGNS.get("postgresql" if store == "postgresql" and tier == "gate" else tier)
    return not sign or bool(re.search(sign, path.read_text()))


def _runs(test: str, marks: set[str], option) -> bool:
    file, name = split(test)
    if option.shard and file not in _shard(*option.shard):
        return False
    if option.selection:
        return test in _selection(option.selection, option.store).get(file, ())
    if option.tier == "core":
        return is_selected(marks, "gate", option.store) and _core().contains(option.store, file, name)
    is_needed = option.tier not in ("full", "timing") or adds_coverage(option.store, test, marks)
    return is_needed and is_selected(marks, option.tier, option.store)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip the import of files that have no test for this run."""
    return True if collection_path.match("test_*.py") and not _may_have_tests(collection_path, config.option) else None


def _name(path: Path) -> str:
    return os.path.relpath(path, REPO)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    option = config.option
    marks = config.stash[MARKS] = {item.nodeid: {mark.name for mark in item.iter_markers()} for item in items}
    if option.save_marks:
        Path(option.save_marks).write_text(json.dumps({test: sorted(its) for test, its in marks.items()}))
    running = {test for test, its in marks.items() if _runs(test, its, option)}
    selected = set().union(*_selection(option.selection, option.store).values()) if option.selection else set()
    if missing := selected - running:  # A test whose ID varies between processes would be left out silently.
        raise pytest.UsageError(f"these selected tests were not collected: {sorted(missing)[:10]}")
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in running])
    items[:] = [item for item in items if item.nodeid in running]
    if hasattr(config, "workerinput"):
        _start_longest_first(items, marks, option.store)
    if option.tier != "long" and "long" not in option.markexpr:  # nobody should wait an hour for naming a directory
        for item in items:
            if "long" in marks[item.nodeid]:
                item.add_marker(pytest.mark.skip(reason="long: `scripts/test long` runs it"))


MARKS = pytest.StashKey[dict[str, set[str]]]()


def _start_longest_first(items: list[pytest.Item], marks: dict[str, set[str]], store: str) -> None:
    """Order the files by their recorded costs, so that no long file finishes alone."""
    cost_s: dict[str, float] = {}
    tests = ((*split(item.nodeid), cost_level(marks[item.nodeid], store)) for item in items)
    for file, name, level in dict.fromkeys(tests):
        cost_s.setdefault(file, _costs().setup_s(store, file))
        cost_s[file] += _costs().test_s(store, file, name, level) or 0
    items.sort(key=lambda item: -cost_s[split(item.nodeid)[0]])
