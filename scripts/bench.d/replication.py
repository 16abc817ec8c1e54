"""Measures the Ceph add-on on three machines: the waits of a writer, idle cost, and memory after a load. It needs root.

All machines share this one's CPUs and disk. With the defaults, it takes about two hours.
"""

# ruff: noqa: E402
from __future__ import annotations

from gevent import monkey

monkey.patch_all()

import argparse
import re
import subprocess
import sys
import time
from pathlib import Path

from cloud import ROOT
from reports import measured, save_report

sys.path.insert(0, str(ROOT))

from tests.faults import ceph_site
from tests.faults.ceph_site import CephMachine, Site, Writer

SETTLED_S, DAY_S = 60, 86_400


def total(machine: CephMachine, file: str, name: str) -> int:
    texts = (Path(f"/proc/{pid}/{file}").read_text() for pid in machine.daemons())
    return sum(int(re.findall(rf"^{name}:\s+(\d+)", text, re.MULTILINE)[0]) for text in texts)


def spent(machine: CephMachine) -> tuple[int, int]:
    """Return the CPU nanoseconds of a machine's Ceph daemons, and the bytes that they have written."""
    tasks = (one for pid in machine.daemons() for one in Path(f"/proc/{pid}").glob("task/*/schedstat"))
    return sum(int(one.read_text().split()[0]) for one in tasks), total(machine, "io", "write_bytes")


def idle(site: Site, seconds: int) -> tuple[float, float]:
    """Return the highest CPU use in percent and the highest writes in GB a day of any machine."""
    time.sleep(SETTLED_S)
    before = list(map(spent, site.all))
    time.sleep(seconds)
    used = [(now[0] - was[0], now[1] - was[1]) for was, now in zip(before, map(spent, site.all), strict=True)]
    return max(one[0] for one in used) / seconds / 1e7, max(one[1] for one in used) / seconds * DAY_S / 1e9


def longest_wait(site: Site, *, is_planned: bool) -> float:
    """Fail each machine in turn, and return the longest wait of a writer on another one."""
    waits = []
    for victim, other in zip(site.all, [*site.all[1:], site.first], strict=True):
        writer = Writer(site, other)
        (victim.shut_down if is_planned else victim.cut_power)()
        writer.wait()
        victim.power_on()
        site.wait_until_safe()
        waits.append(writer.wait())
        writer.verify(victim)
    return max(waits)


def memory_mib(site: Site, writes: int) -> float:
    """Write small blocks, the last tenth while one machine is off. Return the highest peak after its recovery."""
    rbd, last = [*site.first.inside, "rbd", "-c", str(site.first.state / "ceph/ceph.conf")], site.all[-1]
    subprocess.run([*rbd, "create", "--size=2G", "--image-feature=layering", "volumes/load"], check=True)

    def write(count: int) -> None:
        options = (
            "--io-type=write",
            "--io-pattern=rand",
            "--io-size=4K",
            "--io-threads=64",
            f"--io-total={4 * count}K",
        )
        subprocess.run([*rbd, "bench", "--rbd-cache=false", *options, "volumes/load"], check=True, capture_output=True)

    write(writes - writes // 10)
    last.cut_power()
    write(writes // 10)
    last.power_on()
    site.wait_until_safe()
    return max(total(one, "status", "VmHWM") for one in site.all) / 1024


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--idle", type=int, default=3600, metavar="S", help="length of the idle measurement")
    parser.add_argument("--writes", type=int, default=1_000_000, help="number of 4 KiB writes")
    args = parser.parse_args()
    with ceph_site.running() as site:
        for _ in range(2):
            site.add_host()
        site.first.run("addon", "enable", "ceph", "--size", "6G")
        site.wait_until_safe()
        version, rows = site.status()["disks"][0]["version"], []

        def add_row(*cells: str) -> None:
            rows.append(cells)
            print(*cells, sep=" | ", file=sys.stderr, flush=True)

        add_row("Longest wait of a writer after a power cut, s", "≤ 30", f"{longest_wait(site, is_planned=False):.1f}")
        add_row("The same during an orderly reboot, s", "≤ 5", f"{longest_wait(site, is_planned=True):.1f}")
        cpu, written = idle(site, args.idle)
        add_row(f"Idle CPU of a host's daemons over {args.idle} s, % of a core", "≤ 2", f"{cpu:.1f}")
        add_row("Their idle writes, GB a day", "≤ 10", f"{written:.1f}")
        peak = f"{memory_mib(site, args.writes):.0f}"
        add_row(f"Peak memory of a host's daemons after {args.writes:,} writes and a recovery, MiB", "≤ 1024", peak)
    lines = [f"{measured(f'Ceph {version}')}.", "", "| Measurement | Goal | Result |", "|---|---|---|"]
    print(text := "\n".join([*lines, *(f"| {' | '.join(row)} |" for row in rows)]))
    save_report("replication", text)


if __name__ == "__main__":
    main()
