"""Measures the launch and the update of OCI images, and the snapshots of servers. It needs root and 35 GiB.

Each time is that of a whole `nova0` command. These are the goals:

- A cached image of 2 GiB answers HTTP in at most three times the time of one of 20 MiB, which answers within 1 s.
- An update interrupts HTTP for at most 3 s. The host has not seen the new image, which has 2 GiB.
- A snapshot or a restore takes at most twice as long with 10 GiB as with 1 GiB.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests import oci
from tests.vm.hosts import Switch, run
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_operations import RealCloud
from tests.waiting import wait_until

ROUNDS, SIZES_GB = 5, (1, 10)
IMAGE_MB, FILE_BYTES = {"small": 20, "large": 2048}, 48_000  # The files of a Debian base have about this average size.
# This program prints the longest time between two responses, once its second argument exists.
PROBE = """
import http.client, os, sys, time
last, longest = time.monotonic(), 0
while not os.path.exists(sys.argv[2]):
    try:
        (client := http.client.HTTPConnection(sys.argv[1], timeout=0.1)).request("GET", "/")
        assert b"hello" in client.getresponse().read()
        longest, last = max(longest, time.monotonic() - last), time.monotonic()
    except (OSError, http.client.HTTPException):
        pass
    time.sleep(0.02)
print(max(longest, time.monotonic() - last))
"""


def timed(lab: MixedLab, *words: str) -> float:
    start = time.perf_counter()
    lab.do(*words)
    return time.perf_counter() - start


def snapshots(lab: MixedLab, image: str, size_gb: int) -> list[float]:
    """Return the times to take and to restore a snapshot, with 16 MiB of changes between the two."""
    id = json.loads(lab.do("launch", image, "one", "--disk", "12G", "--memory", "256M", "--json"))["id"]
    if is_vm := image == "tiny":  # An emulated guest would write too slowly.
        lab.do("stop", "one")
        for offset in range(size_gb):
            run("qemu-io", "-c", f"write -P 7 {offset}G 1G", f"{lab.first.state_dir}/instances/{id}/disk.qcow2")
        lab.do("start", "one")
    else:
        lab.do("exec", "one", "dd", "if=/dev/urandom", "of=data", "bs=1M", f"count={size_gb << 10}", "conv=fsync")
    times = []
    for _ in range(ROUNDS if is_vm else 1):
        lab.shell("one", "true")
        taken = timed(lab, "snapshot", "create", "one", "a")
        lab.shell("one", f"dd if=/dev/urandom of={'/dev/vda' if is_vm else 'data'} bs=1M count=16 conv=notrunc,fsync")
        times.append((taken, timed(lab, "snapshot", "restore", "one", "a", "--yes")))
        lab.do("snapshot", "delete", "one", "a")
    lab.do("rm", "one")
    return [median(column) for column in zip(*times, strict=True)]


def first_response(lab: MixedLab, image: str, network: str) -> float:
    start = time.perf_counter()
    address = lab.launch(image, "web")
    request = f"exec 3<>/dev/tcp/{address}/80 && printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3 && cat <&3; true"
    wait_until(lambda: "hello" in lab.first.within(network, "bash", "-c", request), "HTTP", interval_s=0.005)
    elapsed = time.perf_counter() - start
    lab.do("rm", "web")
    return elapsed


def outage(lab: MixedLab, registry: str, network: str, done: Path) -> float:
    """Return the longest interruption of HTTP while the small image is updated to the large one."""
    address = lab.launch(f"{registry}/small", "web", "--disk", "8G", "--memory", "512M")
    with ThreadPoolExecutor() as pool:
        probe = pool.submit(lab.first.within, network, sys.executable, "-c", PROBE, address, str(done), timeout_s=1800)
        try:
            lab.nova0("lab1", "update", "web", f"{registry}/large", "--watch", "3", timeout_s=1500)
        finally:
            done.touch()
    lab.do("rm", "web")
    return float(probe.result())


def measure(lab: MixedLab, registry: str, work: Path, with_snapshots: bool) -> list[str]:
    lines, network = [], json.loads(lab.do("network", "show", "private", "--json"))["id"]
    with lab.first.inside():
        cloud = RealCloud(lab)
        for group in cloud.request("GET", "/network/v2.0/security-groups").json()["security_groups"]:
            rule = {"security_group_id": group["id"], "direction": "ingress", "protocol": "tcp"}
            cloud.request("POST", "/network/v2.0/security-group-rules", {"security_group_rule": rule})
    run(*lab.enter(lab.first), "skopeo", "login", "--tls-verify=false", "--authfile", lab.options["REGISTRY_AUTH_FILE"],
        "-u", oci.USER, "-p", oci.PASSWORD, registry.removeprefix("docker://"))  # fmt: skip
    lines.append(f"An update interrupts HTTP for {outage(lab, registry, network, work / 'done'):.2f} s.")
    rounds = [[first_response(lab, f"{registry}/{name}", network) for name in IMAGE_MB] for _ in range(ROUNDS)]
    small, large = map(median, zip(*rounds, strict=True))
    lines.append(f"launch to HTTP: {small:.2f} s with 20 MiB, {large:.2f} s with 2 GiB (ratio {large / small:.1f}).")
    for kind, image in (("virtual machine", "tiny"), ("container", f"{registry}/small")) if with_snapshots else ():
        results = [snapshots(lab, image, size) for size in SIZES_GB]
        for verb, small, large in zip(("snapshot", "restore"), *results, strict=True):
            lines.append(
                f"{kind}, {verb}: {small:.2f} s with 1 GiB, {large:.2f} s with 10 GiB (ratio {large / small:.1f})."
            )
    return lines


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench home_lab", description=__doc__)
    parser.add_argument("--only-oci", action="store_true", help="omit the snapshots")
    args, switch = parser.parse_args(), Switch(f"n0b{os.getpid()}")
    with tempfile.TemporaryDirectory() as scratch:
        images, work = {}, Path(scratch)
        for name, size_mb in IMAGE_MB.items():
            (extra := work / f"{name}-files").mkdir()
            for number in range((size_mb << 20) // FILE_BYTES):
                (extra / str(number)).write_bytes(os.urandom(FILE_BYTES))
            images[name] = oci.build(work / name, extra)
        run(sys.executable, "-m", "nova0.cli.main", "image", "build", "tiny", "--output", scratch, timeout_s=600)
        lab = MixedLab(switch, None, work, hosts=1, drivers="libvirt,lxc")
        lab.options["SSL_CERT_FILE"] = str(oci.certificate(work, lab.first.address))
        lab.options["REGISTRY_AUTH_FILE"] = str(work / "auth.json")
        try:
            with oci.registry(work, endpoint := f"{lab.first.address}:5443", lab.first.namespace, images):
                lab.start()
                lines = measure(lab, f"docker://{endpoint}", work, not args.only_oci)
        finally:
            lab.end()
            switch.close()
    print(text := "\n".join([f"{measured()}.", *lines]))
    save_report("home_lab", text)


if __name__ == "__main__":
    main()
