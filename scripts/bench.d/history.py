"""Measures what the usage history costs: disk space, idle writes, sampling, a year's graph, and memory.

The part `idle` takes 18 minutes, because each file is written once in 15. The part `sampling` needs root.
"""

from __future__ import annotations

import argparse
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from cloud import ROOT, SETTLED_S, Cloud, cloud
from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from nova0.controller.compute.metrics import SAVE_INTERVAL_S
from nova0.controller.compute.usage_history import archive
from nova0.host.image.tiny import root_filesystem
from tests.ports import free_port
from tests.upgrade.releases import Environment, Release
from tests.vm.hosts import Switch
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_operations import RealCloud

Rows = Iterator[tuple[str, str, str]]  # Each row has a measurement, its result and its goal.
WITHOUT_HISTORY = "d851d38e"
SERVERS, FEW, MANY, REQUESTS = 50, 10, 1000, 100
SAMPLING_INTERVAL_S, SAMPLING_ROUNDS = 2, 30
PROCESSES, PORTS = ("controller", "host"), (18792, 18794)


def write_year(path: Path) -> None:
    """Fill every record of every range."""
    now = time.time()
    times = {now - number * one.step_s for one in archive.RANGES.values() for number in range(one.records)}
    values = [100 * random.random() for _ in range(archive.VALUES)]  # noqa: S311
    archive.append(path, [(at, *values) for at in sorted(times)])


def space(args: argparse.Namespace) -> Rows:
    with tempfile.TemporaryDirectory() as folder:
        write_year(path := Path(folder, "server"))
        yield "disk space of a year, for each server", f"{path.stat().st_blocks / 2:.0f} KiB", "250 KiB"


def written(one: Cloud) -> int:
    texts = (Path(f"/proc/{one.pid(process)}/io").read_text() for process in PROCESSES)
    return sum(int(re.findall(r"^write_bytes: (\d+)", text, re.MULTILINE)[0]) for text in texts)


@contextmanager
def crowded_pair(baseline: str, ports: tuple[int, int]) -> Iterator[tuple[Cloud, Cloud]]:
    """Yield a cloud of this code and one of the commit `baseline`, each with SERVERS servers."""
    commit = subprocess.check_output(["git", "-C", ROOT, "rev-parse", "--verify", baseline], text=True).strip()
    with tempfile.TemporaryDirectory(prefix="nova0-bench-") as folder:
        release = Release(commit[:8], commit)
        environments = Environment(Path(folder, "new"), None), Environment(Path(folder, "old"), release)
        commands = [[str(one.python), "-P", "-m", "nova0.cli.main"] for one in environments]
        for command in commands:  # A process that compiles its modules keeps more memory.
            with cloud("--fake", port=ports[0], command=command) as first:
                first.crowd(1)
        with (
            cloud("--fake", port=ports[0], command=commands[0]) as new,
            cloud("--fake", port=ports[1], command=commands[1]) as old,
        ):
            for one in (new, old):
                one.crowd(SERVERS)
            yield new, old


def add_alert_destination(one: Cloud, url: str) -> None:
    body, headers = {"alert_destination": {"url": url}}, {"X-Auth-Token": one.admin_token}
    one.session.post(f"{one.url}/nova0/v1/alert-destinations", json=body, headers=headers).raise_for_status()


def idle(args: argparse.Namespace) -> Rows:
    with crowded_pair(args.against, PORTS) as (new, old):
        add_alert_destination(new, f"mailto://127.0.0.1:{free_port()}?from=cloud@example.org")
        time.sleep(SETTLED_S)
        before = written(new)
        time.sleep(SAVE_INTERVAL_S)
        per_hour = (written(new) - before) * 3600 / SAVE_INTERVAL_S / 2**20
        if len(list(new.state.glob("history/servers/*"))) != SERVERS:
            raise SystemExit("bench: the history of some servers was not written")
        ours, theirs = (sum(map(one.pss_mib, PROCESSES)) for one in (new, old))
    yield f"writes of an idle cloud with {SERVERS} servers", f"{per_hour:.1f} MiB an hour", "20 MiB an hour"
    memory = f"{ours - theirs:+.1f} MiB ({ours:.1f} against {theirs:.1f})"
    yield f"memory of its controller and host (PSS), compared with {args.against}", memory, "+5 MiB"


def sampling(args: argparse.Namespace) -> Rows:
    """Sample often, and charge all of the host agent's CPU time to the samples. The result is an upper bound."""
    if os.geteuid():
        print("bench: skipping the containers, which need root", file=sys.stderr)
        return
    switch = Switch(f"n0b{os.getpid()}")
    with tempfile.TemporaryDirectory() as scratch:
        lab = MixedLab(switch, None, Path(scratch) / "none", hosts=1, drivers="lxc")
        lab.options |= {f"NOVA0_{kind}_ALLOCATION_RATIO": "100" for kind in ("CPU", "RAM", "DISK")}
        lab.options |= {f"NOVA0_QUOTA__{name}": "-1" for name in ("INSTANCES", "CORES")}
        lab.options["NOVA0_SERVER_METRICS_INTERVAL"] = str(SAMPLING_INTERVAL_S)
        try:
            lab.start()
            lab.do("image", "add", root_filesystem.build(Path(scratch), "exe"), "--name", "tiny")
            with lab.first.inside():
                real = RealCloud(lab)
                real.request(
                    "PUT", f"/network/v2.0/quotas/{real.show(real.boot())['tenant_id']}", {"quota": {"port": -1}}
                )
                for _ in range(SERVERS - 1):
                    real.boot()
                time.sleep(10 * SAMPLING_INTERVAL_S)
                pid = re.findall(r'"pid": ?(\d+)', (lab.first.state_dir / "run/host.json").read_text())[0]
                before = cpu_s(pid)
                time.sleep(SAMPLING_ROUNDS * SAMPLING_INTERVAL_S)
                each_s = (cpu_s(pid) - before) / SAMPLING_ROUNDS
                if len(real.request("GET", "/nova0/v1/metrics/servers").json()["servers"]) != SERVERS:
                    raise SystemExit("bench: some containers were not sampled")
        finally:
            lab.end()
            switch.close()
    result = f"{100 * each_s / 60:.2f} % of a core ({1000 * each_s:.0f} ms a minute)"
    yield f"sampling on a host with {SERVERS} real containers", result, "1 % of a core"


def cpu_s(pid: str) -> float:
    """Return the CPU time of a process, including that of the programs that it has run."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def graph(args: argparse.Namespace) -> Rows:
    os.environ["NOVA0_FAKE__VCPUS"] = str(MANY)
    with cloud("--fake", port=PORTS[0]) as small, cloud("--fake", port=PORTS[1]) as large:
        urls, times = {}, {small: [], large: []}
        write_year(year := small.state.parent / "year")
        for one, count in ((small, FEW), (large, MANY)):
            one.use_large_network()
            one.crowd(count)
            (directory := one.state / "history/servers").mkdir(parents=True, exist_ok=True)
            ids = [server["id"] for server in one.session.get(f"{one.url}/v2.1/servers").json()["servers"]]
            for id in ids:
                shutil.copy(year, directory / id)
            urls[one] = [f"{one.url}/nova0/v1/servers/{id}/metrics?range=year" for id in ids]
        for number in range(REQUESTS):
            for one, found in times.items():
                began = time.perf_counter()
                answer = one.session.get(urls[one][number % len(urls[one])])
                found.append(time.perf_counter() - began)
                if len(answer.json()["metrics"]["samples"]) < archive.RANGES["year"].records - 1:
                    raise SystemExit("bench: a year's graph is incomplete")
    few, many = (1000 * median(found) for found in times.values())
    result = f"{many / few:.2f} times as long ({many:.1f} ms against {few:.1f})"
    yield f"a year's graph of one server, with {MANY:,} servers against {FEW}", result, "2 times"


def main() -> None:
    parts = {part.__name__: part for part in (space, idle, sampling, graph)}
    parser = argparse.ArgumentParser(prog="scripts/bench history", description=__doc__)
    parser.add_argument("--against", metavar="COMMIT", default=WITHOUT_HISTORY, help="default: %(default)s")
    parser.add_argument("--only", choices=parts, nargs="+", default=list(parts))
    args = parser.parse_args()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    rows = [f"| {' | '.join(row)} |" for name in args.only for row in parts[name](args)]
    print(text := "\n".join([f"{measured()}.", "", "| Measurement | Result | Goal |", "|---|---|---|", *rows]))
    save_report("history", text)


if __name__ == "__main__":
    main()
