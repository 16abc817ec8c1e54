"""Measures the time from the request for a record until dig on a third machine resolves it. It takes under a minute.

The controller, two hosts and their Knot servers are real, and each machine is a network namespace. The time ends when
both servers have answered, and includes the runs of dig. The baseline is the same two queries for an existing record.
"""

from __future__ import annotations

import argparse
import io
import os
import shutil
import sys
import tempfile
import time
from contextlib import closing, redirect_stdout
from pathlib import Path
from statistics import median

from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from nova0.host.network.requirements import PATH
from tests.vm.dns_cloud import DnsCloud, dig, dns_cloud
from tests.vm.hosts import Switch, run
from tests.waiting import wait_until

ROUNDS, SIZES, GOAL_S, ADDRESS = 20, (0, 10_000), 1.0, "192.0.2.1"


def _seconds_until_resolved(cloud: DnsCloud, switch: Switch, name: str, start: float) -> float:
    for host in cloud.lab.hosts.values():
        wait_until(lambda host=host: dig(switch, host.address, "+short", name) == ADDRESS, interval_s=0.005)
    return time.perf_counter() - start


def _rows(cloud: DnsCloud, switch: Switch) -> list[str]:
    zones = {size: cloud.zone(f"z{size}.example.", (f"old{one} A {ADDRESS}" for one in range(size))) for size in SIZES}
    times: dict[int, list[float]] = {size: [] for size in SIZES}
    baseline = []
    for zone in zones.values():
        cloud.wait_for(zone)
    for number in range(ROUNDS):
        for size, zone in zones.items():
            name, start = f"new{number}.z{size}.example.", time.perf_counter()
            cloud.dns("POST", f"{zone}/recordsets", name=name, type="A", records=[ADDRESS])
            times[size].append(_seconds_until_resolved(cloud, switch, name, start))
            baseline.append(_seconds_until_resolved(cloud, switch, name, time.perf_counter()))
    return [
        f"| Request to answer, in a zone of {size:,} records | {median(found):.2f} s (slowest {max(found):.2f} s) "
        f"| {median(baseline):.2f} s | at most {GOAL_S:g} s{'' if max(found) <= GOAL_S else ' (missed)'} |"
        for size, found in times.items()
    ]


def main() -> None:
    argparse.ArgumentParser(prog="scripts/bench dns", description=__doc__).parse_args()
    if os.geteuid() or not shutil.which("knotd", path=PATH):
        sys.exit("This benchmark needs root and the packages knot and bind9-dnsutils.")
    lines = [f"{measured('Knot ' + run('knotd', '-V').splitlines()[0].split()[-1])}.", ""]
    lines += ["| Quantity | Result | dig alone | Goal |", "|---|---|---|---|"]
    with (
        closing(Switch(f"n0d{os.getpid()}")) as switch,
        tempfile.TemporaryDirectory() as directory,
        redirect_stdout(io.StringIO()),
        dns_cloud(switch, Path(directory)) as cloud,
    ):
        lines += _rows(cloud, switch)
    print(report := "\n".join(lines))
    save_report("dns", report)


if __name__ == "__main__":
    main()
