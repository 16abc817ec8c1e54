"""Measures the size of the Heat add-on, and the time in which a class creates its stacks. It takes about two minutes.

The controller and Heat are real, and the host is simulated. Each stack belongs to another project, and has a network,
a nested stack with two volumes, a wait handle, a software config and a random string.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from nova0.controller.heat import installation
from tests import heat
from tests.contract.lab import Lab, Tenant, running
from tests.contract.test_heat import SMALL, process

CLASS_SIZE = 20


def _memory(lab: Lab) -> str:
    words = (process(lab) / "smaps_rollup").read_text().split()
    return f"{int(words[words.index('Pss:') + 1]) >> 10} MiB"


def _creation_s(tenants: list[Tenant]) -> float:
    start = time.perf_counter()
    with ThreadPoolExecutor(len(tenants)) as pool:
        stacks = list(pool.map(lambda tenant: heat.Stack(tenant, SMALL), tenants))
    for stack in stacks:
        stack.wait()
    return time.perf_counter() - start


def _results(lab: Lab) -> dict[str, str]:
    heat.install(lab.controller.state)
    size = subprocess.check_output(["du", "-sm", installation.directory(lab.controller.state)], text=True).split()[0]
    start = time.perf_counter()
    lab.controller.run("addon", "enable", "heat")
    found = {"Disk": f"{size} MiB", "Start": f"{time.perf_counter() - start:.0f} s", "Memory (PSS)": _memory(lab)}
    _, one, many = (_creation_s([lab.tenant() for _ in range(count)]) for count in (1, 1, CLASS_SIZE))
    return found | {
        "One stack": f"{one:.1f} s",
        f"{CLASS_SIZE} stacks at once": f"{many / one:.0f} times as long",
        "Memory after these stacks (PSS)": _memory(lab),
    }


def main() -> None:
    argparse.ArgumentParser(prog="scripts/bench stacks", description=__doc__).parse_args()
    if os.geteuid():
        sys.exit("This benchmark needs root.")
    lines = [f"{measured(f'Heat {installation.VERSION}')}.", "", "| Quantity | Result |", "|---|---|"]
    with tempfile.TemporaryDirectory() as directory, running(Path(directory)) as lab:
        lines += [f"| {name} | {value} |" for name, value in _results(lab).items()]
    print(report := "\n".join(lines))
    save_report("stacks", report)


if __name__ == "__main__":
    main()
