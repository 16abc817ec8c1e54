"""Measures a local volume with fio inside a guest. It needs root and the package fio.

The guest has three equal disks: a qcow2 file that libvirt attaches as the baseline, a volume, and a multiattach volume,
which passes through a connector and a storage daemon. All are filled first and bypass both page caches. Each round runs
a load on the three disks in rotating order, and ends each load of writes with a flush. The goal is a ratio of 0.95.

The guest is emulated, which adds to the time of every request. The third disk shows what difference remains visible.
"""

from __future__ import annotations

import argparse
import re
import shutil
import sys
import tempfile
from pathlib import Path
from statistics import median

from instant import real_cloud
from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.vm.hosts import run
from tests.vm.test_operations import RealCloud

DISKS = ("vdd", "vdb", "vdc")  # These are the baseline, the volume and the multiattach volume.
LOADS = {
    "4 KiB random reads, depth 1": "--rw=randread --bs=4k --iodepth=1",
    "4 KiB random reads, depth 16": "--rw=randread --bs=4k --iodepth=16",
    "1 MiB reads, depth 4": "--rw=read --bs=1m --iodepth=4",
    "4 KiB random writes, depth 1": "--rw=randwrite --bs=4k --iodepth=1",
    "4 KiB random writes, depth 16": "--rw=randwrite --bs=4k --iodepth=16",
    "1 MiB writes, depth 4": "--rw=write --bs=1m --iodepth=4",
}
FIO = (
    "/fio/ld-linux* --library-path /fio /fio/fio --minimal --thread --ioengine=libaio --direct=1 --size=256m "
    "--gtod_reduce=1 --end_fsync=1 --stonewall"
)
JOB_NAME, ERROR, READ_IOPS, WRITE_IOPS = 2, 4, 7, 48  # These are columns of fio's terse format.


def prepare(cloud: RealCloud, fio: str) -> None:
    """Boot the guest, and attach the three disks and a fourth that contains this machine's fio."""
    cloud.request("POST", "/v2.1/flavors", {"flavor": {"name": "fio", "vcpus": 1, "ram": 768, "disk": 1}})
    cloud.nova0("launch", "tiny", "one", "--flavor", "fio")
    cloud.ssh("true")
    shared = {"name": "shared", "extra_specs": {"multiattach": "<is> True"}}
    cloud.request("POST", "/volume/v3/types", {"volume_type": shared})
    for volume in (cloud.new_volume(), cloud.new_volume(volume_type="shared")):
        cloud.nova0("volume", "attach", volume, "one")
    [directory] = cloud.host_dirs["lab1"].glob("instances/*")
    run("qemu-img", "create", "-f", "qcow2", str(directory / "vdd"), "1G")
    with tempfile.TemporaryDirectory() as files:
        for path in (fio, *re.findall(r"/\S+", run("ldd", fio))):
            shutil.copy(path, files)
        run("tar", "-cf", str(directory / "vde"), "-C", files, ".")
    with cloud.libvirt("lab1") as connection:
        for name, disk_format in (("vdd", "qcow2"), ("vde", "raw")):
            shutil.chown(directory / name, directory.owner())
            connection.lookupByUUIDString(directory.name).attachDevice(
                f"<disk type='file'><driver type='{disk_format}' cache='none' discard='unmap'/>"
                f"<source file='{directory / name}'/><target dev='{name}' bus='virtio'/></disk>"
            )
            cloud.ssh(f"while [ ! -b /dev/{name} ]; do usleep 100000; done")
    cloud.ssh("mkdir /fio; tar -xf /dev/vde -C /fio; sync")


def rates(cloud: RealCloud, load: str, rounds: int) -> list[list[float]]:
    """Return the requests per second of each disk in each round."""
    order = [DISKS[(number + step) % len(DISKS)] for number in range(rounds) for step in range(len(DISKS))]
    output = cloud.ssh(f"{FIO} {load} {' '.join(f'--name={disk} --filename=/dev/{disk}' for disk in order)} 2>&1")
    jobs = [line.split(";") for line in output.splitlines() if line.startswith("3;")]
    if len(jobs) != len(order) or any(job[ERROR] != "0" for job in jobs):
        raise SystemExit(f"bench: fio failed: {output[:1000]}")
    return [[float(job[READ_IOPS]) + float(job[WRITE_IOPS]) for job in jobs if job[JOB_NAME] == disk] for disk in DISKS]


def table(cloud: RealCloud, rounds: int, seconds: int) -> str:
    """Print and return the results of all loads."""
    rates(cloud, LOADS["1 MiB writes, depth 4"], 1)
    lines = [
        "| Load | File, requests/s | Volume, requests/s | Ratio (goal 0.95) | With multiattach |",
        "|---" * 5 + "|",
    ]
    print(*lines, sep="\n")
    for name, load in LOADS.items():
        plain, *volumes = rates(cloud, f"{load} --time_based --runtime={seconds}", rounds)
        direct, shared = (median(a / b for a, b in zip(one, plain, strict=True)) for one in volumes)
        lines.append(f"| {name} | {median(plain):,.0f} | {median(volumes[0]):,.0f} | {direct:.2f} | {shared:.2f} |")
        print(lines[-1], flush=True)
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench guest_volumes", description=__doc__)
    parser.add_argument("--rounds", type=int, default=9, help="number of rounds (default: 9)")
    parser.add_argument("--seconds", type=int, default=1, help="duration of a load in each round (default: 1)")
    args = parser.parse_args()
    if (fio := shutil.which("fio")) is None:
        print("guest_volumes was skipped, because fio is not installed")
        return
    with real_cloud() as cloud:
        prepare(cloud, fio)
        text = table(cloud, args.rounds, args.seconds)
    save_report("guest_volumes", f"{measured()}, as medians of {args.rounds} rounds.\n\n{text}")


if __name__ == "__main__":
    main()
