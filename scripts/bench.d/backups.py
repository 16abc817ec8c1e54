"""Compares a plan's encrypted backups with those of restic. It needs root, restic, and six times the data's size.

The data is a volume of a running virtual machine, and restic reads that volume's file. A third of the data is random.
The rest consists of this machine's programs and libraries, with other byte values in each repetition so that nothing
is stored twice. The later backup follows a change of 1 % of the data, in pieces of 1 MiB at random places.

Each command starts with a cold cache, and ends when its output is on the disk. nova0's restore
ends when the deleted volume is available again. Memory is the peak anonymous memory of all the cloud's processes, above
that before the backup. A client lists the servers about 20 times a second during nova0's backups.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from statistics import quantiles

from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.vm.hosts import Switch, run
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_operations import RealCloud
from tests.vm.test_three_hosts import NOVA0
from tests.vm.writer import disk_of
from tests.waiting import wait_until

MIB, PIECE_MIB, IDLE_S, TIMEOUT_S = 1 << 20, 128, 20, 3600
REQUEST_INTERVAL_S, SAMPLE_INTERVAL_S = 0.05, 0.25


@dataclass
class Run:
    seconds: float = 0.0
    extra_mib: float = 0.0
    peak_disk_bytes: int = 0  # The file system's use has grown by this much at its peak.
    latencies: list[float] = field(default_factory=list)
    cpu: Counter[str] = field(default_factory=Counter)

    @property
    def p99_ms(self) -> float:
        return 1000 * quantiles(self.latencies, n=100, method="inclusive")[98]


def pieces(rng: random.Random) -> Iterator[bytes]:
    """Yield the data in pieces of PIECE_MIB."""
    programs, wanted = bytearray(), PIECE_MIB * MIB * 2 // 3
    files = sorted(one for folder in ("bin", "lib") for one in Path("/usr", folder).rglob("*") if one.is_file())
    for file in rng.sample(files, len(files)):
        if len(programs) < wanted:
            with file.open("rb") as source:
                programs += source.read(4 * MIB)
    while True:
        compressible = bytes(programs[:wanted].translate(bytes(rng.sample(range(256), 256))))
        yield compressible + os.urandom(PIECE_MIB * MIB - len(compressible))


def write(disk: Path, scratch: Path, data: bytes, offset_mib: int) -> None:
    """Write to a disk that is not in use. QEMU records the change in the disk's dirty bitmaps."""
    scratch.write_bytes(data)
    run("qemu-io", "-c", f"write -s {scratch} {offset_mib}M {len(data)}", str(disk))


def processes() -> dict[int, tuple[str, float, int]]:
    """Return the name, the CPU seconds and the anonymous bytes of each other process in this network namespace."""
    found, namespace = {}, os.readlink("/proc/thread-self/ns/net")
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError, IndexError):
            if os.readlink(folder / "ns/net") == namespace and int(folder.name) != os.getpid():
                words = (folder / "cmdline").read_text().split("\0")
                roles = [one for one in ("backups.worker", "controller", "host") if any(w.endswith(one) for w in words)]
                name = roles[0] if roles else (folder / "comm").read_text().strip()
                ticks = sum(map(int, (folder / "stat").read_text().rpartition(") ")[2].split()[11:13]))
                _, resident, shared, *_ = map(int, (folder / "statm").read_text().split())
                anonymous = (resident - shared) * os.sysconf("SC_PAGE_SIZE")
                found[int(folder.name)] = name, ticks / os.sysconf("SC_CLK_TCK"), anonymous
    return found


class Bench:
    def __init__(self, lab: MixedLab, work: Path) -> None:
        self.lab, self.work, self.cloud = lab, work, RealCloud(lab)
        self.environment = lab.environment("lab1") | {"RESTIC_PASSWORD": "bench", "RESTIC_CACHE_DIR": f"{work}/cache"}

    def timed(self, command: list[str], meanwhile: Callable[[], object] | None = None) -> Run:
        """Run a command with a cold cache."""
        os.sync()
        for file in (one for top in (self.work, self.lab.first.state_dir) for one in top.rglob("*") if one.is_file()):
            with suppress(OSError), file.open("rb") as opened:
                os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        result, before, start, sampled = Run(), processes(), time.perf_counter(), 0.0
        used_bytes = shutil.disk_usage(self.work).used
        seen, idle_bytes = dict(before), sum(one[2] for one in before.values())
        with subprocess.Popen(command, env=self.environment, stdout=subprocess.DEVNULL) as process:
            while process.poll() is None:
                if meanwhile:
                    asked = time.perf_counter()
                    meanwhile()
                    result.latencies.append(time.perf_counter() - asked)
                if time.perf_counter() - sampled > SAMPLE_INTERVAL_S:
                    seen |= (present := processes())
                    extra_mib = (sum(one[2] for one in present.values()) - idle_bytes) / MIB
                    result.extra_mib, sampled = max(result.extra_mib, extra_mib), time.perf_counter()
                result.peak_disk_bytes = max(result.peak_disk_bytes, shutil.disk_usage(self.work).used - used_bytes)
                time.sleep(REQUEST_INTERVAL_S)
        if process.returncode:
            raise SystemExit(f"bench: {' '.join(command)} failed")
        os.sync()
        result.seconds = time.perf_counter() - start
        for pid, (name, seconds, _) in seen.items():
            result.cpu[name] += seconds - (before[pid][1] if pid in before else 0)
        return result

    def nova0(self, *words: str, lists: bool = True) -> Run:
        return self.timed([*self.lab.enter(self.lab.first), str(NOVA0), *words], self.list_servers if lists else None)

    def restic(self, *words: str) -> Run:
        return self.timed(["restic", "--quiet", "--repo", f"{self.work}/restic", *words])

    def list_servers(self) -> None:
        self.cloud.request("GET", "/v2.1/servers/detail").raise_for_status()

    def attach(self, verb: str, status: str, volume: str) -> None:
        self.lab.do("volume", verb, "data", "vm")
        wait_until(lambda: self.cloud.volume(volume)["status"] == status, f"the volume is {status}", TIMEOUT_S)

    def fill(self, size_gib: int, data: Iterator[bytes]) -> str:
        """Create the volume and a plan with an empty repository, and return the volume's ID."""
        volume = str(json.loads(self.lab.do("volume", "create", "data", size_gib, "--json"))["id"])
        for offset_mib in range(0, size_gib << 10, PIECE_MIB):
            write(disk_of(self.cloud, volume), self.work / "piece", next(data), offset_mib)
        self.attach("attach", "in-use", volume)
        plan = "--to", f"{self.work}/nova0", "--encrypt", "--test-every", "0", "--keep", "2"
        self.lab.do("backup-plan", "add", "--all", *plan)
        return volume

    def small_backup(self, data: Iterator[bytes]) -> Run:
        volume = self.fill(1, data)
        result = self.nova0("backup-plan", "run")
        self.attach("detach", "available", volume)
        self.lab.do("volume", "rm", "data", "--yes")
        self.lab.do("backup-plan", "rm", self.cloud.sql("SELECT id FROM cloud_backup_plan")[0][0])
        shutil.rmtree(self.work / "nova0")
        return result

    def compare(self, size_gib: int) -> list[str]:
        data = pieces(rng := random.Random(0))  # noqa: S311
        self.lab.launch("tiny", "vm", "--flavor", "small")
        small, volume = self.small_backup(data), self.fill(size_gib, data)
        disk, idle = disk_of(self.cloud, volume), self.timed(["sleep", str(IDLE_S)], self.list_servers)
        self.restic("init")
        first = self.nova0("backup-plan", "run"), self.restic("backup", str(disk))

        self.attach("detach", "available", volume)
        changes = (piece[at * MIB : (at + 1) * MIB] for piece in data for at in range(PIECE_MIB))
        for offset_mib in rng.sample(range(size_gib << 10), (size_gib << 10) // 100):
            write(disk, self.work / "piece", next(changes), offset_mib)
        self.attach("attach", "in-use", volume)
        later = self.nova0("backup-plan", "run"), self.restic("backup", str(disk))
        sizes = [int(run("du", "-sb", f"{self.work}/{name}").split()[0]) / 2**30 for name in ("nova0", "restic")]

        self.attach("detach", "available", volume)
        self.lab.do("volume", "rm", "data", "--yes")
        wait_until(lambda: not disk.exists(), "the volume is deleted", TIMEOUT_S)
        ours = self.nova0("restore", f"{self.work}/nova0", "--volume", "data", lists=False)
        restore = ours, self.restic("restore", "latest", "--target", f"{self.work}/restored")
        copies = str(disk_of(self.cloud, volume)), f"{self.work}/restored/{disk}"
        run("qemu-img", "compare", "-U", *copies, timeout_s=TIMEOUT_S)

        timings = {
            "First backup": (first, 0.9),
            "Backup after 1 % has changed": (later, 0.2),
            "Restore": (restore, 1.0),
        }
        rows = [ratio(name, [one.seconds for one in runs], "s", goal) for name, (runs, goal) in timings.items()]
        memory = f"{first[0].extra_mib:.0f} MiB, and {small.extra_mib:.0f} MiB for 1 GiB"
        extra_disk_mib = max(0, ours.peak_disk_bytes / MIB - (size_gib << 10))
        fits = "met" if extra_disk_mib <= 0.05 * (size_gib << 10) + 256 else "missed"
        is_bounded = first[0].extra_mib <= min(200, 1.1 * small.extra_mib)
        return [
            *("| Measurement | nova0 | Compared with | Ratio | Goal |", "|---|---|---|---|---|"),
            *rows,
            ratio("Size of the repository", sizes, "GiB", 1.1),
            ratio("99th percentile of a server list, against an idle cloud", [first[0].p99_ms, idle.p99_ms], "ms", 3),
            f"| Extra disk space of the restore | {extra_disk_mib:.0f} MiB | | | at most 5 % and 256 MiB: {fits} |",
            f"| Extra memory | {memory} | | | the same, at most 200 MiB: {'met' if is_bounded else 'missed'} |",
            *("", "| CPU seconds | nova0 | restic |", "|---|---|---|"),
            *(
                f"| {name} | {profile(ours)} | {theirs.cpu['restic']:.0f} |"
                for name, ((ours, theirs), _) in timings.items()
            ),
        ]


def ratio(name: str, values: list[float], unit: str, goal: float) -> str:
    ours, theirs = values
    verdict = f"at most {goal:g}: {'met' if ours / theirs <= goal else 'missed'}"
    return f"| {name} | {ours:.1f} {unit} | {theirs:.1f} {unit} | {ours / theirs:.2f} | {verdict} |"


def profile(one: Run) -> str:
    return ", ".join(f"{name} {seconds:.0f}" for name, seconds in one.cpu.most_common() if seconds >= 0.5)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench backups", description=__doc__)
    parser.add_argument("--size", type=int, default=10, metavar="GIB", help="the size of the volume (default: 10)")
    if (size_gib := parser.parse_args().size) < 1:
        parser.error("--size must be at least 1")
    if not shutil.which("restic"):
        raise SystemExit("bench: backups needs restic: apt-get install restic")
    switch = Switch(f"n0b{os.getpid()}")
    with tempfile.TemporaryDirectory() as scratch:
        run(sys.executable, "-m", "nova0.cli.main", "image", "build", "tiny", "--output", scratch, timeout_s=600)
        lab = MixedLab(switch, None, Path(scratch), hosts=1, drivers="libvirt")
        try:
            lab.start()
            with lab.first.inside():
                lines = Bench(lab, Path(scratch)).compare(size_gib)
        finally:
            lab.end()
            switch.close()
    version = " ".join(run("restic", "version").split()[:2])
    print(text := "\n".join([f"{measured(version)}, with {size_gib} GiB of data.", "", *lines]))
    save_report("backups", text)


if __name__ == "__main__":
    main()
