"""Compares the memory, the start and the cost of a network change with those of release 0.4.0. It needs root.

Each cloud runs in a network namespace under a foreground `nova0 up`, as in the systemd unit. Memory is the anonymous
memory of all its processes except the guests. The home lab has three QEMU guests, two networks with a router, two
attached volumes, a load balancer, a DNS zone and a bucket.
"""

from __future__ import annotations

import argparse
import ctypes
import fcntl
import os
import re
import resource
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stdout, suppress
from functools import cached_property
from pathlib import Path
from statistics import median
from typing import Any

import boto3
from reports import ROOT, measured, save_report

sys.path.insert(0, str(ROOT))

from tests.upgrade.releases import V0_4_0, Release
from tests.vm.hosts import Switch, run
from tests.vm.test_operations import RealCloud
from tests.vm.test_upgrade_with_guests import ReleasedLab
from tests.waiting import wait_until

STARTS, CHANGES = 5, 20
SETTLE_S, CHANGE_S = 70.0, 0.5  # A host reports once a minute, and needs a moment to apply what it has stored.
PR_SET_CHILD_SUBREAPER, TUNSETIFF, TAP_WITHOUT_HEADER = 36, 0x400454CA, 0x1002
FIXTURE = "from nova0.testing import EphemeralCloud; EphemeralCloud().start().stop()"
GOAL = 1.03
Samples = Iterator[tuple[str, float]]  # A sample has its row and a value.


def descendants(pid: int) -> Iterator[int]:
    for path in Path(f"/proc/{pid}/task").glob("*/children"):
        with suppress(OSError):
            for child in map(int, path.read_text().split()):
                yield child
                yield from descendants(child)


def reap_orphans() -> None:
    """Collect the daemons that have exited, as init would. The children of `subprocess` are gone within a second."""
    seen = None
    while True:
        time.sleep(1)
        with suppress(ChildProcessError):
            exited = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            if exited and exited == seen:
                while os.waitpid(-1, os.WNOHANG)[0]:
                    pass
            seen = exited


def cpu_s(pid: int) -> float:
    """Return the CPU time of a process and of its children that have exited."""
    with suppress(OSError):
        ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[11:15]
        return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
    return 0.0


def total_cpu_s() -> float:
    """Return the CPU time of all processes that this benchmark has started."""
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    return ended.ru_utime + ended.ru_stime + sum(map(cpu_s, descendants(os.getpid())))


def counter(pid: int, file: str, name: str) -> int:
    return int(re.search(rf"^{name}:\s+(\d+)", Path(f"/proc/{pid}/{file}").read_text(), re.MULTILINE)[1])


def memory_mib() -> float:
    """Wait until the cloud is idle, print the memory of each of its programs, and return the sum."""
    time.sleep(SETTLE_S)
    found: Counter[str] = Counter()
    for pid in descendants(os.getpid()):
        with suppress(OSError):
            command = Path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ")
            role = re.search(r"run (\w+) $|(supervise|\w*relay| up )", command)
            name = (role[1] or role[2]).strip() if role else Path(f"/proc/{pid}/comm").read_text().strip()
            if not name.startswith("qemu-system"):
                found[name] += counter(pid, "smaps_rollup", "Pss_Anon")
    print(", ".join(f"{name} {size / 1024:.1f}" for name, size in found.most_common()), file=sys.stderr)
    return found.total() / 1024


class Machine(ReleasedLab):
    """Runs a cloud of one machine with the working tree or a release."""

    @cached_property
    def api(self) -> RealCloud:
        cloud = RealCloud(self)
        [(project,)] = cloud.sql("SELECT id FROM project WHERE name = 'demo'")
        for path, member, names in (
            ("/v2.1/os-quota-sets", "quota_set", ("instances", "cores", "ram")),
            ("/network/v2.0/quotas", "quota", ("port", "security_group_rule")),
        ):
            cloud.request("PUT", f"{path}/{project}", {member: dict.fromkeys(names, -1)}).raise_for_status()
        return cloud

    def post(self, path: str, **body: Any) -> dict[str, Any]:
        response = self.api.request("POST", path, body)
        assert response.ok, response.text
        return next(iter(response.json().values()))

    def boot(self, count: int) -> None:
        server = {"name": "one", "imageRef": self.api.image, "flavorRef": "small", "min_count": count}
        self.post("/v2.1/servers", server=server | {"networks": [{"uuid": self.api.network}]})
        wait_until(lambda: not self.api.request("GET", "/v2.1/servers?status=BUILD").json()["servers"], timeout_s=600)
        assert not self.api.request("GET", "/v2.1/servers?status=ERROR").json()["servers"]

    @contextmanager
    def up(self, *words: str) -> Iterator[None]:
        python = self.environments["lab1"].python
        command = [*self.enter(self.first), python, "-m", "nova0.cli.main", "up", "--host", "lab1", *words]
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        with subprocess.Popen(command, env=self.environment("lab1"), cwd="/", **output) as up:
            try:
                assert any(line.startswith("nova0 is up") for line in up.stdout)
                with self.first.inside():
                    yield
            finally:
                up.terminate()


@contextmanager
def machine(release: Release | None, work: Path, driver: str = "fake", **options: str) -> Iterator[Machine]:
    switch = Switch(f"n0b{os.getpid()}")
    try:
        lab = Machine(switch, None, work / "image", Path(tempfile.mkdtemp(dir=work)), release, hosts=1)
        lab.options |= {"NOVA0_COMPUTE_DRIVER": driver, "NOVA0_FAKE__VCPUS": "200", **options}
        try:
            yield lab
        finally:
            with redirect_stdout(None):
                lab.end()
    finally:
        switch.close()


def starts(release: Release | None, work: Path) -> Samples:
    with machine(release, work) as lab:
        before = total_cpu_s()
        subprocess.run([lab.environments["lab1"].python, "-c", FIXTURE], cwd="/", check=True)
        yield "CPU time of the pytest fixture's start, s", total_cpu_s() - before
        before = total_cpu_s()
        with lab.up("--fake"):
            time.sleep(1)  # This includes the work that follows the message.
            yield "CPU time of `nova0 up --fake`, s", total_cpu_s() - before


def simulated(release: Release | None, work: Path) -> Samples:
    with machine(release, work) as lab, lab.up("--fake"):
        lab.boot(50)
        yield "Memory with 50 simulated servers, MiB", memory_mib()


def home_lab(release: Release | None, work: Path) -> Samples:
    with machine(release, work, "libvirt") as lab, lab.up():
        network = lab.post("/network/v2.0/networks", network={"name": "second"})
        lab.post("/network/v2.0/subnets", subnet={"network_id": network["id"], "ip_version": 4, "cidr": "10.9.0.0/24"})
        router = f"/network/v2.0/routers/{lab.post('/network/v2.0/routers', router={})['id']}/add_router_interface"
        for subnet in lab.api.request("GET", "/network/v2.0/subnets").json()["subnets"]:
            lab.api.request("PUT", router, {"subnet_id": subnet["id"]}).raise_for_status()
        for name, network_name in (("one", "private"), ("two", "private"), ("three", "second")):
            lab.launch("tiny", name, "--network", network_name)
        for name in ("one", "two"):
            lab.do("volume", "create", name, 1)
            lab.do("volume", "attach", name, name)
        lab.do("balancer", "create", "front", "--port", 22, "one")
        lab.do("dns", "create", "lab.example")
        aws = dict(re.findall(r"(AWS_\w+)='?([^'\s]+)", lab.do("aws", "env")))
        session = boto3.Session(aws["AWS_ACCESS_KEY_ID"], aws["AWS_SECRET_ACCESS_KEY"], region_name=aws["AWS_REGION"])
        session.client("s3", endpoint_url=aws["AWS_ENDPOINT_URL_S3"]).create_bucket(Bucket="files")
        yield "Memory of a home lab, MiB", memory_mib()


@contextmanager
def open_taps() -> Iterator[Callable[[], None]]:
    """Yield a function that opens each new tap, as a real guest does. A host would keep repairing a closed one."""
    files: dict[str, int] = {}

    def open_new() -> None:
        for name in (name for _, name in socket.if_nameindex() if name.startswith("n0t") and name not in files):
            files[name] = os.open("/dev/net/tun", os.O_RDWR)
            fcntl.ioctl(files[name], TUNSETIFF, struct.pack("16sH22x", name.encode(), TAP_WITHOUT_HEADER))

    try:
        yield open_new
    finally:
        for file in files.values():
            os.close(file)


def changes(release: Release | None, work: Path) -> Samples:
    with machine(release, work, NOVA0_NETWORK_DRIVER="linux") as lab, lab.up(), open_taps() as open_new_taps:
        lab.boot(100)
        open_new_taps()
        group = lab.api.request("GET", "/v2.1/os-security-groups", version="2.1").json()["security_groups"][0]["id"]
        view, host = lab.first.state_dir / "networks" / lab.api.network / "view.json", lab.pid("lab1")

        def open_ports(*ports: int) -> None:
            rule = {"security_group_id": group, "direction": "ingress", "protocol": "tcp"}
            rules = [rule | {"port_range_min": port, "port_range_max": port} for port in ports]
            lab.post("/network/v2.0/security-group-rules", security_group_rules=rules)
            wait_until(lambda: f'"port_min":{ports[-1]},' in view.read_text(), timeout_s=120, interval_s=0.1)

        def cost(change: Callable[[int], None]) -> tuple[float, float]:
            """Return the KiB that the host writes for one change, and its CPU time in milliseconds."""
            written, spent = counter(host, "io", "write_bytes"), cpu_s(host)
            for number in range(CHANGES):
                change(number)
                open_new_taps()
                time.sleep(CHANGE_S)
            written, spent = counter(host, "io", "write_bytes") - written, cpu_s(host) - spent
            return written / 1024 / CHANGES, spent * 1000 / CHANGES

        open_ports(*range(1000, 1100))
        time.sleep(10 * CHANGE_S)
        written_kib, spent_ms = cost(lambda number: open_ports(2000 + number))
        yield "Writes of a host with 100 servers and 100 rules for a new rule, KiB", written_kib
        yield "CPU time of that host and its programs for the rule, ms", spent_ms
        yield "Writes of that host for a new server, KiB", cost(lambda _: lab.boot(1))[0]


def main() -> None:
    parts = {part.__name__: part for part in (starts, simulated, home_lab, changes)}
    parser = argparse.ArgumentParser(prog="scripts/bench footprint", description=__doc__)
    parser.add_argument("--only", choices=parts, action="append", help="run this part and save no report")
    only = parser.parse_args().only
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1)  # Daemons thus remain descendants of this process.
    threading.Thread(target=reap_orphans, daemon=True).start()
    samples: dict[str, dict[Release | None, list[float]]] = defaultdict(lambda: defaultdict(list))
    with tempfile.TemporaryDirectory(prefix="nova0-bench-") as scratch:
        work = Path(scratch)
        run(
            sys.executable, "-m", "nova0.cli.main", "image", "build", "tiny", "--output", f"{work}/image", timeout_s=600
        )
        for release in (None, V0_4_0):
            list(starts(release, work))  # The first start compiles the modules.
        for name in only or parts:
            for release in (None, V0_4_0) * (STARTS if name == "starts" else 1):
                for row, value in parts[name](release, work):
                    samples[row][release].append(value)
    lines = [f"{measured()}.", "", "| Measurement | nova0 | Release 0.4.0 | Ratio | Goal |", "|---|---|---|---|---|"]
    for row, values in samples.items():
        new, old = median(values[None]), median(values[V0_4_0])
        lines.append(f"| {row} | {float(f'{new:.3g}'):,g} | {float(f'{old:.3g}'):,g} | {new / old:.2f} | {GOAL} |")
    print(text := "\n".join(lines))
    if not only:
        save_report("footprint", text)


if __name__ == "__main__":
    main()
