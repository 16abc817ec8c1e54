"""The test tiers: a pytest plug-in that selects tests by `--tier`. CONTRIBUTING.md says what belongs in each tier."""

from __future__ import annotations

import os
import re
import tomllib
from pathlib import Path

import pytest

REPO = Path(__file__).parents[1]
OUTSIDE_GATE = {"full", "timing", "long"}
# A file that has tests for an opt-in selection contains this pattern.
SIGNS = {
    "quick": "mark.quick",
    "timing": "mark.timing|tests.timing",
    "long": "mark.long",
    "postgresql": "mark.postgresql",
}
# The full tier runs the tests of these directories a second time, on PostgreSQL.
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
# Files of these directories start first, because they take longest and would otherwise finish alone.
LONGEST_FIRST = ("vm", "conformance", "ui", "upgrade", "faults", "operations", "mesh", "api")


def sample(cases, gate):
    """Return parameters of which only those in `gate` run in the gate. All of them run in the full tier."""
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


def required_in_gate() -> set[str]:
    """Return the tests that kill a mutant or that guard against a known attack."""
    mutants = (one for path in REPO.glob("tests/mutants/*.toml") for one in tomllib.loads(path.read_text()).values())
    texts = [path.read_text() for path in (REPO / "tests/threats.md", *REPO.glob("scripts/reproduce.d/*.py"))]
    attacks = (f"tests/{name}" for text in texts for name in re.findall(r'[`"](?:tests/)?([\w/]+\.py::[\w:]+)', text))
    return {*attacks, *(test for mutant in mutants for test in mutant["tests"])}


def missing_from_gate(marks: dict[str, set[str]], required: set[str]) -> list[str]:
    """Return the required tests of which no case runs in the gate. `marks` maps each test ID to its marks."""
    in_gate: dict[str, bool] = {}
    for test, its in marks.items():
        for name in {test, test.partition("[")[0]} & required if "long" not in its else ():
            in_gate[name] = in_gate.get(name, False) or not its & OUTSIDE_GATE
    return sorted(name for name, runs in in_gate.items() if not runs)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=("quick", "gate", "full", "timing", "long"), help="see CONTRIBUTING.md")
    parser.addoption("--store", choices=("sqlite", "postgresql"), default="sqlite", help="see tests/stores.py")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip the import of files that have no test for a tier that tests opt in to."""
    tier, on_postgresql = config.option.tier, config.option.store == "postgresql"
    if tier is None or not collection_path.match("test_*.py"):
        return None
    if on_postgresql and tier in ("full", "timing") and not _name(collection_path).startswith(USE_THE_STORE):
        return True
    sign = SIGNS.get("postgresql" if on_postgresql and tier == "gate" else tier)
    return True if sign and not re.search(sign, collection_path.read_text()) else None


def _name(path: Path) -> str:
    return os.path.relpath(path, REPO)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    tier, store = config.option.tier, config.option.store
    marks = {item.nodeid: {mark.name for mark in item.iter_markers()} for item in items}
    config.stash[MARKS] = marks
    config.hook.pytest_deselected(items=[item for item in items if not is_selected(marks[item.nodeid], tier, store)])
    items[:] = sorted((item for item in items if is_selected(marks[item.nodeid], tier, store)), key=_rank)
    if tier != "long" and "long" not in config.option.markexpr:  # nobody should wait an hour for naming a directory
        for item in items:
            if "long" in marks[item.nodeid]:
                item.add_marker(pytest.mark.skip(reason="long: `scripts/test long` runs it"))


MARKS = pytest.StashKey[dict[str, set[str]]]()


def _rank(item: pytest.Item) -> int:
    directory = item.nodeid.removeprefix("tests/").partition("/")[0]
    return LONGEST_FIRST.index(directory) if directory in LONGEST_FIRST else len(LONGEST_FIRST)
