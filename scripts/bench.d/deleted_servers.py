"""Compare the CPU time of each request about the present in a new cloud and in one with 20,000 deleted servers.

Each request goes to the WSGI application in this process, which uses SQLite. The goal is at most three times the time
in the new cloud, plus 5 ms. tests/api/aged_cloud.py chooses the requests.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path
from statistics import median

from reports import ROOT, measured, save_report

sys.path.insert(0, str(ROOT))
sys.path.insert(0, str(ROOT / "tests/api"))

from aged_cloud import AgedCloud, Get

DELETED, ROUNDS, SHOWN = 20_000, 9, 5


def cpu_ms(cloud: AgedCloud, request: Get) -> float:
    began = time.process_time()
    cloud.get(request)
    return (time.process_time() - began) * 1000


def main() -> None:
    argparse.ArgumentParser(prog="scripts/bench deleted_servers", description=__doc__).parse_args()
    results = []
    with tempfile.TemporaryDirectory() as directory:
        both = [AgedCloud(Path(directory, str(count)), count) for count in (0, DELETED)]
        with closing(both[0].crowd.store), closing(both[1].crowd.store):
            for request in both[0].answered_requests():
                rounds = [[cpu_ms(cloud, request) for cloud in both] for _ in range(ROUNDS)]
                new, aged = map(median, zip(*rounds, strict=True))
                results.append((aged / new, request, new, aged))
    missed = sum(aged > 3 * new + 5 for _, _, new, aged in results)
    lines = [f"{measured()}. Of {len(results)} requests, {missed} missed the goal. These grew most:", ""]
    lines += [f"| Request | New cloud | {DELETED:,} deleted servers | Ratio |", "|---|---|---|---|"]
    for ratio, request, new, aged in sorted(results, reverse=True)[:SHOWN]:
        lines.append(f"| `{request}` | {new:.2f} ms | {aged:.2f} ms | {ratio:.2f} |")
    print(text := "\n".join(lines))
    save_report("deleted_servers", text)


if __name__ == "__main__":
    main()
