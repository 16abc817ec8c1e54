"""Runs tests written for unittest in a client's own environment, by way of unittest_runner.py."""

from __future__ import annotations

import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from results import DATA, Outcomes, not_run
from two_hosts import TwoHosts

RUNNER = Path(__file__).with_name("unittest_runner.py")
_OUTCOME = re.compile(r"^outcome: (.*)$", re.M)


def found_in(cloud: TwoHosts, programs: Path, package: str, **variables: str) -> list[str]:
    """The ids of all tests of a package or module."""
    output = cloud.run(programs / "python", RUNNER, "list", package, environment=_environment(programs, variables))
    return re.findall(r"^test: (.*)$", output, re.M) or [package]


def run(cloud: TwoHosts, programs: Path, tests: list[str], processes: int = 1, **variables: str) -> Outcomes:
    """With several processes, each takes every so-many-th module."""
    modules = list(dict.fromkeys(test.rsplit(".", 2)[0] for test in tests))

    def share(number: int) -> str:
        own = [test for test in tests if test.rsplit(".", 2)[0] in modules[number::processes]]
        return cloud.run(programs / "python", RUNNER, "run", *own, environment=_environment(programs, variables))

    pool = ThreadPoolExecutor(processes)
    output = "".join(pool.map(share, range(processes)))
    return not_run(tests) | _outcomes(output)


def run_suite(cloud: TwoHosts, programs: Path, module: str, **variables: str) -> Outcomes:
    """Run all tests of a module in the suite that its `load_tests` builds."""
    output = cloud.run(programs / "python", RUNNER, "suite", module, environment=_environment(programs, variables))
    return not_run(found_in(cloud, programs, module, **variables)) | _outcomes(output)


def _outcomes(output: str) -> Outcomes:
    return {test: (outcome, why) for test, outcome, why in map(json.loads, _OUTCOME.findall(output))}


def journey(cloud: TwoHosts, programs: Path, name: str, **variables: str) -> Outcomes:
    """A file of tests/conformance/journeys, as the administrator."""
    variables |= cloud.variables() | {"PYTHONPATH": str(DATA / "journeys")}
    return run(cloud, programs, found_in(cloud, programs, name, **variables), **variables)


def _environment(programs: Path, variables: dict[str, str]) -> dict[str, str]:
    return {"PATH": f"{programs}:{os.environ['PATH']}", **variables}
