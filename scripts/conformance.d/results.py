"""What became of each test, held against the failures that are expected."""

from __future__ import annotations

import tomllib
from collections import Counter
from fnmatch import fnmatchcase
from pathlib import Path

DATA = Path(__file__).resolve().parents[2] / "tests/conformance"
PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"
Outcomes = dict[str, tuple[str, str]]  # by test: one of those three, and why


def listed(step: str) -> list[str]:
    return (DATA / f"{step}.txt").read_text().split()


def not_run(tests: list[str]) -> Outcomes:
    """Where every test begins: one of which no word comes has failed."""
    return dict.fromkeys(tests, (FAILED, "it was not run"))


def _expected(step: str) -> dict[str, list[str]]:
    return tomllib.loads((DATA / "expected_failures.toml").read_text()).get(step, {})


def waits_for(step: str, tests: list[str]) -> dict[str, str]:
    """For those of the tests that are expected to fail: what each waits for."""
    patterns = [(pattern, what) for what, patterns in _expected(step).items() for pattern in patterns]
    return {test: what for test in tests for pattern, what in patterns if fnmatchcase(f".{test}", f"*.{pattern}")}


def report(step: str, found: Outcomes, seconds: float) -> bool:
    """Print a step's results. False when a test failed that should not, or none was run."""
    counts, expected = Counter(outcome for outcome, _ in found.values()), waits_for(step, list(found))
    print(f"{step}: {counts[PASSED]} passed, {counts[FAILED]} failed, {counts[SKIPPED]} skipped in {seconds:.0f} s")
    for why, count in Counter(why for outcome, why in found.values() if outcome == SKIPPED).most_common():
        print(f"    skipped {count}: {why[:100]}")
    for what, count in Counter(what for test, what in expected.items() if found[test][0] == FAILED).most_common():
        print(f"    failed {count}, waiting for: {what}")
    for test in (test for test in expected if found[test][0] == PASSED):
        print(f"    PASSES NOW, take it out of expected_failures.toml: {test}")
    unexpected = [test for test, (outcome, _) in found.items() if outcome == FAILED and test not in expected]
    for test in unexpected:
        print(f"    FAILED {test}: {found[test][1][:300]}")
    return bool(found) and not unexpected
