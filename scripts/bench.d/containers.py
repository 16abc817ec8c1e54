"""Measures the time from a request for a tiny container to its SSH banner, beside plain lxc-start. It needs root.

The plain container is unprivileged too, and uses the same port, DHCP server and metadata service. Its root file system
is unpacked before the clock starts.

The goals are 2 s, and at most 0.5 s more than lxc-start.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from nova0.host.image.tiny import root_filesystem
from nova0.objects.network.topology import tap_name
from tests.vm.hosts import Switch, run
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_operations import RealCloud
from tests.waiting import wait_until

ROUNDS, FIRST_ID = 7, 0x7FE0_0000
PLAIN = """lxc.rootfs.path = dir:{work}/rootfs
lxc.console.logfile = {work}/console.log
lxc.idmap = u 0 {first_id} 65536
lxc.idmap = g 0 {first_id} 65536
lxc.mount.auto = proc:mixed sys:mixed
lxc.pty.max = 16
lxc.cgroup.relative = {relative}
lxc.net.0.type = phys
lxc.net.0.link = {link}
lxc.net.0.name = eth0
lxc.net.0.hwaddr = {mac}
"""


def await_banner(lab: MixedLab, cloud: RealCloud, log: Path) -> None:
    """Wait for the guest's address in its console log, and then for the banner."""

    def ready() -> list[str]:
        return log.read_text().partition("nova0-tiny ready:")[2].partition("\n")[0].split()[1:] if log.exists() else []

    [address] = wait_until(ready, "the container is ready", interval_s=0.005)
    read = f"exec 3</dev/tcp/{address}/22; head -c 4 <&3"
    if lab.first.within(cloud.network, "bash", "-c", read) != "SSH-":
        raise SystemExit("bench: the container sent no SSH banner")


def with_nova0(lab: MixedLab, cloud: RealCloud) -> tuple[float, str]:
    server = {"name": "box", "imageRef": cloud.image, "flavorRef": "small", "networks": [{"uuid": cloud.network}]}
    start = time.perf_counter()
    uuid = cloud.request("POST", "/v2.1/servers", {"server": server}).json()["server"]["id"]
    await_banner(lab, cloud, lab.first.state_dir / "lxc" / uuid / "console.log")
    return time.perf_counter() - start, uuid


def plain(lab: MixedLab, cloud: RealCloud, uuid: str, image: Path, work: Path) -> float:
    [port] = cloud.request("GET", f"/network/v2.0/ports?device_id={uuid}").json()["ports"]
    (work / "rootfs").mkdir(parents=True)
    run("tar", "-xf", str(image), "-C", str(work / "rootfs"))
    run("chown", "-R", f"{FIRST_ID}:{FIRST_ID}", str(work / "rootfs"))
    link, relative = tap_name(port["id"]).replace("n0t", "n0c"), int(Path("/sys/fs/cgroup/memory").exists())
    text = PLAIN.format(work=work, first_id=FIRST_ID, relative=relative, link=link, mac=port["mac_address"])
    (work / "config").write_text(text)
    name = ["--lxcpath", str(work.parent), "--name", work.name]
    start = time.perf_counter()
    subprocess.run([str(shutil.which("lxc-start")), *name], env={"PATH": "/usr/sbin:/sbin"}, check=True)
    try:
        await_banner(lab, cloud, work / "console.log")
        return time.perf_counter() - start
    finally:
        run("lxc-stop", "--kill", *name)


def main() -> None:
    argparse.ArgumentParser(prog="scripts/bench containers", description=__doc__).parse_args()
    switch, rounds = Switch(f"n0b{os.getpid()}"), []
    with tempfile.TemporaryDirectory() as scratch:
        os.chmod(scratch, 0o755)  # noqa: S103 - The plain container's root user must enter it.
        image = root_filesystem.build(Path(scratch), "exe")
        lab = MixedLab(switch, None, Path(scratch) / "none", hosts=1, drivers="lxc")
        try:
            lab.start()
            lab.do("image", "add", image, "--name", "tiny")
            with lab.first.inside():
                cloud = RealCloud(lab)
                for number in range(ROUNDS):
                    ours, uuid = with_nova0(lab, cloud)
                    lab.do("stop", uuid)
                    rounds.append((ours, plain(lab, cloud, uuid, image, Path(scratch) / f"plain{number}")))
                    lab.do("rm", uuid)
        finally:
            lab.end()
            switch.close()
    ours, theirs = (median(column) for column in zip(*rounds, strict=True))
    text = (
        f"{measured()}, as medians of {ROUNDS} alternating rounds: a tiny container sends its SSH banner {ours:.2f} s "
        f"after the request, and {theirs:.2f} s after a plain `lxc-start`."
    )
    print(text)
    save_report("containers", text)


if __name__ == "__main__":
    main()
