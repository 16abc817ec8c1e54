"""Compares a container's root disk, which has a disk server, with a plain loop device. It needs root.

Each figure is the median of five runs on a new disk in /tmp. Reads from the container's own cache never reach the disk,
so they are not measured.
"""

from __future__ import annotations

import os
import random
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from nova0.host.virt.lxc import root_disk
from nova0.host.virt.lxc.namespaces import run
from nova0.system import mounts

RUNS, SIZE_MB, PAGE = 5, 512, 4096


def forget(*paths: Path) -> None:
    for path in paths:
        with open(path, "rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def workloads(root: Path) -> dict[str, Callable[[], object]]:
    large = root / "large"

    def read_randomly() -> None:
        with open(large, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
            for page in random.sample(range((SIZE_MB << 20) // PAGE), 5000):
                os.pread(file.fileno(), PAGE, page * PAGE)

    def commit() -> None:
        with open(root / "log", "wb", buffering=0) as file:
            for _ in range(500):
                file.write(bytes(PAGE))
                os.fsync(file.fileno())

    def create_files() -> None:
        for number in range(5000):
            (root / str(number)).write_bytes(bytes(5000))
        run("sync", "--file-system", str(root))

    write = ("dd", "if=/dev/zero", f"of={large}", "bs=1M", f"count={SIZE_MB}", "conv=fsync")
    return {
        f"write and flush {SIZE_MB} MiB": lambda: run(*write),
        f"read {SIZE_MB} MiB, cold": lambda: run("dd", f"if={large}", "of=/dev/null", "bs=1M"),
        "5,000 random reads of 4 KiB, cold": read_randomly,
        "500 commits of 4 KiB": commit,
        "create and flush 5,000 small files": create_files,
    }


def main() -> None:
    mounts.enter_private_namespace()
    (root := Path(mounts.SCRATCH, "root")).mkdir()
    seconds: dict[tuple[str, bool], list[float]] = defaultdict(list)
    for is_served in (False, True) * RUNS:
        with tempfile.TemporaryDirectory() as scratch:
            disk = Path(scratch, "disk.img")
            run("mke2fs", "-q", "-t", "ext4", "-E", "lazy_itable_init=1,lazy_journal_init=1", str(disk), "2G")
            root_disk.mount(str(disk), str(root), for_container=is_served)
            for name, work in workloads(root).items():
                forget(*root.glob("large"), disk)
                began = time.perf_counter()
                work()
                seconds[name, is_served].append(time.perf_counter() - began)
            mounts.unmount(str(root))
    lines = [f"{measured()}.", "", "| Work | Plain loop device | With the disk server |", "|---|---|---|"]
    for name in workloads(root):
        plain, served = (statistics.median(seconds[name, is_served]) for is_served in (False, True))
        lines.append(f"| {name} | {plain:.2f} s | {served:.2f} s |")
    print(text := "\n".join(lines))
    save_report("container_disk", text)


if __name__ == "__main__":
    main()
