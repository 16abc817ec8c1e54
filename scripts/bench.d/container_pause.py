"""Measures how long a snapshot and a backup pause a container, and with --image also an image.

It needs root, and five times the data's size.
The container has one large file, and keeps rewriting 16 MiB of it without a flush: half through a shared memory
mapping, and half in scattered pages. A pause is the longest delay that this writer sees during a command. The state is
kept in /tmp, so mount another file system there to measure that one.

The goal is a pause of at most 1 s on ext4, with 10 GiB of data.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
import tempfile
import time
from pathlib import Path

from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from nova0.host.image.tiny import root_filesystem
from tests.vm import database_writer
from tests.vm.hosts import Switch, run
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_operations import RealCloud
from tests.waiting import wait_until

GOAL_S, TIMEOUT_S = 1.0, 3600
SLOTS = (16 << 20) // database_writer.PAGE


def measure(lab: MixedLab, size_mb: int, backups: Path, with_image: bool) -> list[str]:
    def do(*words: str) -> str:
        return lab.nova0("lab1", *words, timeout_s=TIMEOUT_S)

    def image() -> None:
        with lab.first.inside():
            cloud.request("POST", f"{path}/action", {"createImage": {"name": "copy"}})
            wait_until(
                lambda: not cloud.request("GET", path).json()["server"]["OS-EXT-STS:task_state"], "", TIMEOUT_S, 0.5
            )
            images = cloud.request("GET", "/image/v2/images?name=copy").json()["images"]
        if [one["status"] for one in images] != ["active"]:
            raise SystemExit("bench: the image of the container was not created")

    launched = do("launch", "tiny", "box", "--disk", f"{size_mb // 900 + 2}G", "--memory", "256M", "--json")
    with lab.first.inside():
        cloud, path = RealCloud(lab), f"/v2.1/servers/{json.loads(launched)['id']}"
    do("exec", "box", "dd", "if=/dev/urandom", "of=/database", "bs=1M", f"count={size_mb}", "conv=fsync")
    lab.shell("box", database_writer.command(SLOTS, 0))
    rows = []
    commands = {
        "`nova0 snapshot create`": lambda: do("snapshot", "create", "box", "one"),
        "`nova0 backup --all --encrypt`": lambda: do("backup", "--all", "--encrypt", str(backups)),
    }
    for name, command in (commands | ({"`createImage`": image} if with_image else {})).items():
        lab.shell("box", ": >/dev/delays")
        start = time.perf_counter()
        command()
        elapsed = time.perf_counter() - start
        pause = max(map(float, lab.shell("box", "pidof database_writer >/dev/null && cat /dev/delays").split()))
        verdict = "met" if pause <= GOAL_S else "missed"
        rows.append(f"| {name} | {elapsed:.1f} s | {pause:.2f} s | at most {GOAL_S:g} s: {verdict} |")
        lab.nova0("lab1", "snapshot", "delete", "box", "one", check=False)
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench container_pause", description=__doc__)
    parser.add_argument("--size", type=int, default=10240, metavar="MIB", help="the size of the file (default: 10240)")
    parser.add_argument("--image", action="store_true", help="also create an image, which takes much longer")
    if (size_mb := (args := parser.parse_args()).size) < 32:
        parser.error("--size must be at least 32")
    switch = Switch(f"n0b{os.getpid()}")
    with tempfile.TemporaryDirectory() as scratch:
        work = Path(scratch)
        image = database_writer.image_with_writer(root_filesystem.build(work, "exe"), work)
        lab = MixedLab(switch, None, work / "none", hosts=1, drivers="lxc")
        file_system = run("findmnt", "--noheadings", "--output", "FSTYPE", "--target", str(lab.first.state_dir)).strip()
        try:
            lab.start()
            lab.do("image", "add", image, "--name", "tiny")
            rows = measure(lab, size_mb, work / "backups", args.image)
        finally:
            lab.end()
            switch.close()
    heading = f"{measured()}, with {size_mb} MiB of data on {file_system}."
    print(text := "\n".join([heading, "", "| Command | Duration | Pause | Goal |", "|---|---|---|---|", *rows]))
    save_report("container_pause", text)


if __name__ == "__main__":
    main()
