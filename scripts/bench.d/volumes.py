"""Measures the throughput of volumes beside plain QEMU on loopback, and the time of an attach and a snapshot.

    scripts/bench volumes              seven alternating rounds (about two minutes)
    scripts/bench volumes --runs 15

The client is qemu-io, which has a guest's block layer without the virtual device. It uses the connector's socket, as a
guest does. The baseline of a local volume is an equal qcow2 file that the client opens itself. The baseline of a remote
volume is a storage daemon with TLS that the client connects to. All bypass the page cache, and each load of writes ends
with one flush. The results go to build/bench. The machine should have nothing else to do.

The local rows apply to guests that cannot open a volume themselves; `guest_volumes` measures the others. The last
column is a design without a relay, in which the client connects to a daemon that flushes every write.

The goal is a ratio of 0.9 for all remote loads. An attachment should take at most 1 s, and a live snapshot 0.5 s.
A backup of a Ceph volume should take at most 0.2 of the first one's time after 1 % of its blocks have changed.
"""

from gevent import monkey

monkey.patch_all()

import argparse  # noqa: E402
import contextlib  # noqa: E402
import json  # noqa: E402
import os  # noqa: E402
import random  # noqa: E402
import statistics  # noqa: E402
import subprocess  # noqa: E402
import sys  # noqa: E402
import tempfile  # noqa: E402
import time  # noqa: E402
from collections.abc import Callable, Iterable, Iterator  # noqa: E402
from functools import partial  # noqa: E402
from pathlib import Path  # noqa: E402
from socket import IPPROTO_TCP, TCP_NODELAY, create_server  # noqa: E402

sys.path.insert(0, str(Path(__file__).parents[2]))

import reports  # noqa: E402

from nova0.objects.backup import BLOCK_BYTES  # noqa: E402
from tests import ceph  # noqa: E402
from tests.unit.volumes.ceph_lab import Backups, CephLab, Guest  # noqa: E402
from tests.unit.volumes.storage_lab import StorageLab, an_export, new_id  # noqa: E402
from tests.waiting import wait_until  # noqa: E402

LOADS = {  # The values are the request size, the queue depth, the number of requests and whether they write.
    "4 KiB reads, depth 1": (4096, 1, 1000, False),
    "4 KiB reads, depth 16": (4096, 16, 3200, False),
    "1 MiB reads, depth 4": (1 << 20, 4, 96, False),
    "4 KiB writes, depth 1": (4096, 1, 1000, True),
    "4 KiB writes, depth 16": (4096, 16, 3200, True),
    "1 MiB writes, depth 4": (1 << 20, 4, 96, True),
}
FILL = (1 << 20, 4, 96, True)


def seconds(action: Callable[[], object]) -> float:
    began = time.monotonic()
    action()
    return time.monotonic() - began


def rate(way: list[str], size: int, depth: int, count: int, writes: bool) -> float:
    """Return the requests per second. Two `length` commands mark the time after qemu-io's start and before its exit."""
    verb, commands = "aio_write -P 7" if writes else "aio_read", ["length"]
    for number in range(count):
        commands += [f"{verb} -q {number * size} {size}", *["aio_flush"] * ((number + 1) % depth == 0)]
    words = [f"-c{command}" for command in (*commands, *["flush"] * writes, "length")]
    with subprocess.Popen(["stdbuf", "-oL", "qemu-io", "-t", "none", *words, *way], stdout=subprocess.PIPE) as client:
        lines = [(line, time.monotonic()) for line in client.stdout or ()]
    assert client.returncode == 0 and len(lines) == 2, lines[:3]
    return count / (lines[1][1] - lines[0][1])


def times(lab: StorageLab, runs: int) -> None:
    volume, found = lab.create(), dict[str, list[float]]()
    for _ in range(runs):
        export, attachment_id = an_export("lab1"), new_id()
        found.setdefault("export", []).append(seconds(partial(lab.export, volume, export)))
        (connection,) = lab.export(volume, export)
        found.setdefault("connect", []).append(seconds(partial(lab.connect, connection, attachment_id)))
        lab.machines["lab1"].connectors.disconnect(attachment_id)
        found.setdefault("close", []).append(seconds(partial(lab.export, volume)))
    for size_gb in (1, 20, 100):
        volume = lab.create(size_gb)
        disk = lab.directory / "store/volumes/pool" / volume.id / "disk.qcow2"
        whole = ["-f", "qcow2", "-o", "preallocation=metadata", disk, f"{size_gb}G"]  # as if all of it was written
        subprocess.run(["qemu-img", "create", "-q", *whole], check=True)
        lab.attach(volume, "lab1")
        snapshots = [seconds(partial(lab.api.snapshot, lab.next(volume), new_id())) for _ in range(runs)]
        found[f"snapshot in use, {size_gb} GiB written"] = snapshots
    for what, some in found.items():
        print(f"{what:36} {statistics.median(some):6.3f} s, at most {max(some):.3f}")


def attached(lab: StorageLab, host: str, multiattach: bool = False) -> list[str]:
    """Return the arguments of qemu-io for a new volume of the host `store` that is attached on `host`."""
    socket = lab.connect(*lab.export(lab.create(), an_export(host)), multiattach=multiattach)
    return ["-f", "raw", f"nbd+unix://?socket={socket}"]


def new_image(lab: StorageLab, name: str) -> str:
    path = str(lab.directory / "store" / name)
    subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", path, "1G"], check=True)
    return path


@contextlib.contextmanager
def plain_nbd(lab: StorageLab, export_options: str = "") -> Iterator[list[str]]:
    """Run a storage daemon with the hosts' certificates, and yield the arguments of qemu-io for its export."""
    client, server = (lab.machines[host].volumes.machine.credentials for host in ("lab1", "store"))
    client.certify()
    server.certify()
    with create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(IPPROTO_TCP, TCP_NODELAY, 1)  # Without this, each read takes 40 ms.
        port = listener.getsockname()[1]
        node = f"driver=qcow2,node-name=v,file.driver=file,file.filename={new_image(lab, str(port))},cache.direct=on"
        words = [
            *("--object", f"tls-creds-x509,id=tls,endpoint=server,dir={server.folder}"),
            *("--blockdev", node),
            *("--nbd-server", f"addr.type=fd,addr.str={listener.fileno()},tls-creds=tls"),
            *("--export", f"nbd,id=e,node-name=v,writable=on{export_options}"),
        ]
        daemon = subprocess.Popen(["qemu-storage-daemon", *words], pass_fds=[listener.fileno()])
    try:
        nbd = {"driver": "nbd", "server": {"type": "inet", "host": "127.0.0.1", "port": str(port)}, "export": "v"}
        nbd |= {"tls-creds": "tls", "tls-hostname": server.name_of("store")}
        way = ["--object", f"tls-creds-x509,id=tls,endpoint=client,dir={client.folder}", f"json:{json.dumps(nbd)}"]
        wait_until(lambda: not subprocess.run(["qemu-io", "-c", "length", *way], capture_output=True).returncode)
        yield way
    finally:
        daemon.kill()
        daemon.wait()


def compare(load: tuple[int, int, int, bool], ways: list[list[str]], runs: int) -> tuple[list[float], list[float]]:
    """Return each way's median rate, and the median of its ratios to the first way in the same round."""
    rounds = []
    for number in range(runs):
        order = -1 if number % 2 else 1
        rounds.append([rate(way, *load) for way in ways[::order]][::order])
    ratios = [[one / found[0] for one in found] for found in rounds]
    rates, relative = ([statistics.median(some) for some in zip(*table, strict=True)] for table in (rounds, ratios))
    return rates, relative


def throughput(lab: StorageLab, runs: int) -> str:
    """Print and return the table of local and remote volumes."""
    local = [["-f", "qcow2", new_image(lab, "local")], attached(lab, "store"), attached(lab, "store", True)]
    remote = [attached(lab, "lab1"), attached(lab, "lab1", True)]
    lines = [
        "| Volume and baseline | Load | Baseline, requests/s | nova0, requests/s | Ratio | Ratio with multiattach "
        "| Ratio without a relay |",
        "|---|---|---|---|---|---|---|",
    ]
    print(*lines, sep="\n")
    with plain_nbd(lab) as plain, plain_nbd(lab, ",writethrough=on") as flushing:
        places = {"local relay, against the file": local, "remote, against NBD with TLS": [plain, *remote, flushing]}
        for place, ways in places.items():
            for way in ways:
                rate(way, *FILL)
            for what, load in LOADS.items():
                (theirs, ours, *_), (_, *ratios) = compare(load, ways, runs)
                cells = " | ".join(f"{ratio:.2f}" for ratio in ratios)
                lines.append(f"| {place} | {what} | {theirs:,.0f} | {ours:,.0f} | {cells} |")
                print(lines[-1], flush=True)
    return "\n".join(lines)


def ceph_rows(runs: int) -> None:
    """Plain is Ceph's administrator on an image with Ceph's default features."""
    cluster = ceph.Cluster(cephx=True)
    with tempfile.TemporaryDirectory(prefix="nova0-") as folder:
        lab = CephLab(Path(folder), f"pool:rbd:{cluster.pool('volumes')}")
        try:
            lab.host()
            lab.ready()
            volume, found = lab.create(), dict[str, list[float]]()
            for _ in range(runs):
                export = an_export("lab1")
                found.setdefault("export", []).append(seconds(partial(lab.export, volume, export)))
                with Guest(lab.export(volume, export)[0].target):
                    snapshot = partial(lab.api.snapshot, lab.next(volume), new_id())
                    found.setdefault("snapshot in use", []).append(seconds(snapshot))
                    found.setdefault("close", []).append(seconds(partial(lab.export, volume)))
            for what, some in found.items():
                print(f"{'rbd: ' + what:36} {statistics.median(some):6.3f} s, at most {max(some):.3f}")
            cluster.run("rbd", "create", "volumes/plain", "--size=1G")
            target, conf = lab.attach(lab.create()), Path(folder) / "export.conf"
            conf.write_text(f"[global]\nmon host = {cluster.host}:{cluster.port}\nkey = {target.key}\n")
            names = (f"plain:conf={cluster.conf}", f"{target.image}:id={target.user}:conf={conf}")
            ways = [["-f", "raw", f"rbd:volumes/{name}"] for name in names]
            for way in ways:
                bench(way, 1 << 20, 4, 256, True)
            print(f"{'rbd: requests a second':36} {'plain':>7} {'ours':>7}  of plain")
            for what, load in LOADS.items():
                rounds = [[bench(way, *load) for way in ways] for _ in range(runs)]
                theirs, ours = (statistics.median(some) for some in zip(*rounds, strict=True))
                print(f"{what:36} {theirs:7.0f} {ours:7.0f} {ours / theirs:9.2f}")
            ceph_backups(lab, runs)
        finally:
            lab.close()
            cluster.remove()


def ceph_backups(lab: CephLab, runs: int) -> None:
    """Print the times of the first backup of a volume with 2 GiB of random data, and of those after 1 % has changed."""
    volume, noise = lab.create(2), lab.directory / "noise"
    blocks, backups = volume.size_bytes // BLOCK_BYTES, Backups(lab, volume, lab.directory / "repository")
    with Guest(lab.attach(volume)) as guest:

        def backup_after_writing(numbers: Iterable[int]) -> float:
            for number in numbers:
                noise.write_bytes(os.urandom(BLOCK_BYTES))
                assert guest.does(f"write -s {noise} {number * BLOCK_BYTES} {BLOCK_BYTES}")
            return seconds(backups.take)

        first = backup_after_writing(range(blocks))
        later = statistics.median(
            backup_after_writing(random.sample(range(blocks), blocks // 100)) for _ in range(runs)
        )
    print(f"{'rbd: backup after 1 % has changed':36} {later:6.3f} s, {later / first:.2f} of the first ({first:.1f} s)")


def bench(way: list[str], size: int, depth: int, count: int, writes: bool) -> float:
    """Requests a second, by `qemu-img bench`. It takes no secret object, so a key comes in a configuration file."""
    words = ["-t", "none", "-s", str(size), "-d", str(depth), "-c", str(count), *(["-w", "--pattern=7"] * writes)]
    done = subprocess.run(["qemu-img", "bench", *words, *way], capture_output=True, text=True, check=True, timeout=300)
    return count / float(done.stdout.split()[-2])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=7)
    only = parser.add_mutually_exclusive_group()
    only.add_argument("--rbd", action="store_true", help="only the rows of Ceph")
    only.add_argument("--throughput", action="store_true", help="only the throughput of file volumes")
    parser.add_argument("--no-write", action="store_true", help="do not save the report")
    args = parser.parse_args()
    if not args.rbd:
        table = file_rows(args.runs, with_times=not args.throughput)
        if not args.no_write:
            qemu = subprocess.run(["qemu-io", "--version"], capture_output=True, text=True, check=True).stdout.split()
            heading = f"{reports.measured(f'QEMU {qemu[2]}')}, as medians of {args.runs} alternating rounds."
            reports.save_report("volumes", f"{heading}\n\n{table}")
    if args.throughput:
        return
    if ceph.is_installed():
        ceph_rows(args.runs)
    else:
        print("rbd: Ceph is not installed")


def file_rows(runs: int, with_times: bool) -> str:
    with tempfile.TemporaryDirectory(prefix="nova0-") as folder:
        lab = StorageLab(Path(folder), "pool:file")
        try:
            lab.host()
            lab.host("lab1")
            if with_times:
                times(lab, runs)
            return throughput(lab, runs)
        finally:
            lab.close()


if __name__ == "__main__":
    main()
