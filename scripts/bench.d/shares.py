"""Compares a container's shared directory with the same directory on the host. It needs root.

The goal is at least 0.9 of the host's rate for sequential I/O, small files and SQLite commits. Both sides run the same
program in turns, and wait for the disk. Each ratio is the median of the pairs.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
from pathlib import Path
from statistics import median

from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.vm.hosts import Switch, run
from tests.vm.share_lab import TOOLS, ShareLab

GOAL, SECONDS = 0.9, "1"
NAMES = {
    "sequential_write": "Sequential writes, MiB/s",
    "sequential_read": "Sequential reads, MiB/s",
    "small_files": "Files of 4 KiB written, read and deleted per second",
    "commits": "SQLite commits per second, in WAL mode",
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench shares", description=__doc__)
    parser.add_argument("--rounds", type=int, default=9, help="number of pairs (default: 9)")
    args, switch = parser.parse_args(), Switch(f"n0b{os.getpid()}")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as scratch:
        for kind in ((), ("--container",)):
            run(
                sys.executable,
                "-m",
                "nova0.cli.main",
                "image",
                "build",
                "tiny",
                *kind,
                "--output",
                scratch,
                timeout_s=600,
            )
        lab = ShareLab(switch, None, Path(scratch), Path(scratch))
        try:
            lab.start()
            directory = lab.share("data")
            lab.do("image", "add", f"{scratch}/tiny.tar", "--name", "system")
            lab.launch("system", "box", "--cpus", "2", "--memory", "1G", "--share", "data:/data", *TOOLS)
            pairs = []
            for number in range(args.rounds):
                sides = [(None, str(directory)), ("box", "/data")][:: -1 if number % 2 else 1]
                pairs.append({server: lab.use(server, path, "rates", SECONDS) for server, path in sides})
        finally:
            lab.end()
            switch.close()
    lines = [f"{measured()}.", "", "| Work | Host | Container | Ratio |", "|---|---|---|---|"]
    ratios = {key: median(pair["box"][key] / pair[None][key] for pair in pairs) for key in NAMES}
    for key, name in NAMES.items():
        host, container = (median(pair[side][key] for pair in pairs) for side in (None, "box"))
        lines.append(f"| {name} | {host:,.0f} | {container:,.0f} | {ratios[key]:.2f} |")
    print(text := "\n".join(lines))
    save_report("shares", text)
    if missed := [NAMES[key] for key, ratio in ratios.items() if ratio < GOAL]:
        sys.exit(f"below the goal of {GOAL}: {'; '.join(missed)}")


if __name__ == "__main__":
    main()
