"""Measures the time from a request for a server to SSH. It needs root, and the guests are emulated.

For tiny, each round starts a server from the warm pool, as a new clone, and with a cold boot, and waits for the SSH
banner. The goals are a quarter of the time of a cold boot, and less than 1 s from the warm pool.

For Debian, each round starts a clone, a cold server, and the same image in plain QEMU with a NoCloud seed, and waits
for a successful login with the user's key.

Each guest is deleted before the next one starts, and the template exists before the first round.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from instant_parts.debian_login import DebianLogins

from nova0.host.image import debian
from nova0.host.image.tiny.build import build, recipe
from nova0.objects.instant import CLONED_NOTE, SERVER_PROPERTY, SPARE
from tests.vm.hosts import Switch
from tests.vm.test_instant_cloud import InstantCloud
from tests.vm.test_operations import RealCloud
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

KEPT = Path(tempfile.gettempdir()) / "nova0-tests"  # The tests keep the image and libvirt's cache here too.


@contextmanager
def real_cloud() -> Iterator[InstantCloud]:
    """Run a cloud with emulated guests in a network namespace."""
    image = KEPT / f"tiny-{recipe()}"
    if not (image / "tiny.json").exists():
        build(image)
    switch = Switch(f"n0b{os.getpid()}")
    try:
        lab = Lab(switch, max(KEPT.glob("libvirt-cache-without-kvm-*"), default=None), image, hosts=1)
        try:
            lab.start()
            with lab.first.inside():
                yield InstantCloud(lab)
        finally:
            lab.end()
    finally:
        switch.close()


def time_to_banner(lab: Lab, cloud: RealCloud, *, instant: bool, from_pool: bool = False) -> float:
    """Create a server, return the seconds until it sends its SSH banner, and delete it."""
    server = {"name": "one", "imageRef": cloud.image, "flavorRef": "small", "networks": [{"uuid": cloud.network}]}
    spare = None
    if from_pool:
        body = {"server": server | {"metadata": {SERVER_PROPERTY: SPARE}}}
        spare = cloud.rested(cloud.request("POST", "/v2.1/servers", body).json()["server"]["id"])["id"]
    server |= {"key_name": "mine", "metadata": {SERVER_PROPERTY: str(instant)}}
    start = time.perf_counter()
    uuid = cloud.request("POST", "/v2.1/servers", {"server": server}).json()["server"]["id"]
    log = lab.first.state_dir / "instances" / uuid / "console.log"

    def ready() -> list[str]:
        line, complete, _ = (log.read_text() if log.exists() else "").partition("nova0-tiny ready:")[2].partition("\n")
        return line.split()[1:] if complete else []

    [address] = wait_until(ready, "the guest is ready", timeout_s=120, interval_s=0.005)
    if lab.first.within(cloud.network, "bash", "-c", f"exec 3</dev/tcp/{address}/22; head -c 4 <&3") != "SSH-":
        raise SystemExit("bench: the guest sent no SSH banner")
    seconds = time.perf_counter() - start
    if log.read_text().startswith(CLONED_NOTE) != instant or spare not in (None, uuid):
        raise SystemExit(f"bench: the server did not start as requested: {log.read_text()[:300]}")
    cloud.rested(uuid)
    cloud.clear()
    return seconds


def tiny_report(lab: Lab, cloud: RealCloud, rounds: int) -> str:
    first = time_to_banner(lab, cloud, instant=True)
    modes = ({"instant": True, "from_pool": True}, {"instant": True}, {"instant": False})
    times = [[time_to_banner(lab, cloud, **mode) for mode in modes] for _ in range(rounds)]
    pool, clone, cold = (median(column) for column in zip(*times, strict=True))
    return (
        f"As medians of {rounds} alternating rounds, an instant `tiny` server sends "
        f"its SSH banner {clone:.2f} s after the request, and a cold boot takes {cold:.2f} s. The ratio is "
        f"{clone / cold:.2f}. A server from the warm pool takes {pool:.2f} s. The first instant server, which also "
        f"creates the template, took {first:.2f} s."
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench instant", description=__doc__)
    parser.add_argument("--rounds", type=int, default=7, help="number of rounds for tiny (default: 7)")
    parser.add_argument("--debian-rounds", type=int, default=3, help="number of rounds for Debian (default: 3)")
    parser.add_argument("--debian-image", type=Path, help="file from `nova0 image build debian` (default: build one)")
    args = parser.parse_args()
    with real_cloud() as cloud:
        key = {"name": "mine", "public_key": cloud.sql("SELECT public_key FROM keypair")[0][0]}
        cloud.request("POST", "/v2.1/os-keypairs", {"keypair": key})
        reports = [tiny_report(cloud.lab, cloud, args.rounds)] if args.rounds else []
        if args.debian_rounds:
            disk = args.debian_image or debian.build(cloud.lab.first.state_dir / "build")
            reports.append(DebianLogins(cloud, disk).report(args.debian_rounds))
    text = "\n\n".join([f"{measured()}, with emulated guests.", *reports])
    print(text)
    save_report("instant", text)


if __name__ == "__main__":
    main()
