"""Measures load balancers in a cloud of two hosts. It needs root, haproxy and wrk, and takes about two minutes.

The controller, agents and networks are real. Network namespaces take the place of guests, so that no emulator limits
the request rate. The baseline is a minimal HAProxy configuration in such a guest, on the same host and network.
"""

from __future__ import annotations

import argparse
import io
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, redirect_stdout
from pathlib import Path
from statistics import median
from types import SimpleNamespace

from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from nova0.host.features import slots
from nova0.objects.network.topology import kept_view
from tests.vm.balancer_cloud import BalancerCloud, fetch
from tests.vm.hosts import Switch, run
from tests.vm.networks import StandIn
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

ROUNDS, LOAD_S, CHANGES, FAILOVERS = 5, 3, 100, 3
COMMON = (
    "global\n nbthread 1\n maxconn 1000\ndefaults\n mode http\n"
    " timeout connect 5s\n timeout client 50s\n timeout server 50s\n"
)
MEMBER = "frontend web\n bind :80-81\n http-request return content-type text/plain string hello\n"
BY_HAND = "listen web\n bind :80\n balance roundrobin\n server member {}:80\n"
LOADS = {"persistent connections": (), "a connection for each request": ("-H", "Connection: close")}
Row = tuple[str, str, str, bool]  # These are the quantity, the result, the goal, and whether it is met.


class Bench:
    def __init__(self, cloud: BalancerCloud, stack: ExitStack) -> None:
        self.cloud, self.host, self._stack = cloud, cloud.lab.first, stack
        self.client, self.member = self._guest("client"), self._guest("member", MEMBER).port.ip
        self.by_hand = self._guest("proxy", BY_HAND.format(self.member)).port.ip

    def _guest(self, name: str, config: str = "") -> StandIn:
        """Put a namespace in the place of a simulated server's tap, and run HAProxy in it if it has a configuration."""
        host, address = self.host, self.cloud.server(name, self.host.name)
        self.cloud.wait_idle()
        view = kept_view((host.state_dir / "networks" / self.cloud.network / "view.json").read_bytes())
        port, agent = next(one for one in view.ports if one.ip == address), self.cloud.lab.pid(host.name)
        alias = host.run("cat", f"/sys/class/net/{port.tap}/ifalias").strip()
        attach = ("ip", "link", "set", port.tap, "alias", alias, "master", view.bridge, "mtu", str(port.mtu), "up")
        os.kill(agent, signal.SIGSTOP)  # It would repair the tap.
        try:
            host.run("ip", "link", "del", port.tap)
            guest = StandIn(host, SimpleNamespace(plug=lambda port: run(*attach)), port)
        finally:
            os.kill(agent, signal.SIGCONT)
        self._stack.callback(guest.close)
        guest.configure()
        if config:
            (path := host.state_dir / f"{name}.cfg").write_text(COMMON + config)
            guest.run("haproxy", "-D", "-f", str(path), check=True)
        return guest

    def _wait_for_response(self, place: object, address: str) -> None:
        wait_until(lambda: fetch(place, address, 0.05), f"a response from {address}", interval_s=0.005)

    def _wrk(self, address: str, seconds: int, options: tuple[str, ...]) -> subprocess.Popen[str]:
        command = ["wrk", "-t1", "-c16", f"-d{seconds}", *options, f"http://{address}/"]
        inside = ["ip", "netns", "exec", self.client.namespace]
        return subprocess.Popen([*inside, *command], stdout=subprocess.PIPE, text=True)

    def rows(self) -> Iterator[Row]:
        times, balancers = [], []
        with self.cloud.disabled("lab2"):
            for _ in range(ROUNDS):
                start = time.perf_counter()
                balancers.append(self.cloud.balancer(self.member))
                self._wait_for_response(self.client, balancers[-1]["vip_address"])
                times.append(time.perf_counter() - start)
        result = f"{median(times):.2f} s (slowest {max(times):.2f} s)"
        yield "Request to the first proxied response", result, "at most 2 s", max(times) <= 2
        yield self._memory()
        for balancer in balancers[1:]:
            self._delete(balancer)
        yield from self._rates(balancers[0]["vip_address"])
        yield self._changes(balancers[0])
        self._delete(balancers[0])
        detection, outage = zip(*(self._failover() for _ in range(FAILOVERS)), strict=True)
        result = f"{median(outage):.2f} s (longest {max(outage):.2f} s; detection {median(detection):.1f} s)"
        yield "Outage after the host is killed, beyond its detection", result, "at most 3 s", max(outage) <= 3

    def _delete(self, balancer: dict) -> None:
        self.cloud.wait_for(balancer, provisioning_status="ACTIVE")
        self.cloud.lbaas("DELETE", f"loadbalancers/{balancer['id']}?cascade=true")

    def _memory(self) -> Row:
        """Measure HAProxy and the process that holds the namespace."""
        found, total_kb = slots.owned_by(self.host.state_dir / "networks"), 0
        for balancer_id, slot in found.items():
            for pid in (*slot.daemon.pids(), int((slot.path / balancer_id / "dnsmasq.pid").read_text())):
                summary = Path(f"/proc/{pid}/smaps_rollup").read_text()
                total_kb += sum(map(int, re.findall(r"Private_\w+: +(\d+)", summary)))
        each = total_kb / 1024 / len(found)
        return "Private memory for each idle load balancer", f"{each:.1f} MiB", "at most 10 MiB", each <= 10

    def _rates(self, vip: str) -> Iterator[Row]:
        for name, options in LOADS.items():
            rates: dict[str, list[float]] = {vip: [], self.by_hand: []}
            for number in range(ROUNDS):
                for address in sorted(rates, reverse=number % 2 == 1):
                    requests, failed = _result(self._wrk(address, LOAD_S, options))
                    rates[address].append((requests - failed) / LOAD_S)
            ours, baseline = map(median, rates.values())
            result = f"{ours / baseline:.2f} ({ours:,.0f} against {baseline:,.0f})"
            yield f"Requests per second against HAProxy by hand, {name}", result, "0.9", ours / baseline >= 0.9

    def _changes(self, balancer: dict) -> Row:
        """Add and remove a member under both kinds of load, and wait until the host has applied each change."""
        loads = [self._wrk(balancer["vip_address"], 3600, options) for options in LOADS.values()]
        members = f"pools/{balancer['pools'][0]['id']}/members"
        for _ in range(CHANGES // 2):
            added = self.cloud.lbaas("POST", members, member={"address": self.member, "protocol_port": 81})
            self.cloud.wait_for(balancer, provisioning_status="ACTIVE")
            self.cloud.lbaas("DELETE", f"{members}/{added['id']}")
            self.cloud.wait_for(balancer, provisioning_status="ACTIVE")
        for load in loads:
            load.send_signal(signal.SIGINT)
        requests, failed = map(sum, zip(*map(_result, loads), strict=True))
        return f"Failed requests during {CHANGES} member changes", f"{failed} of {requests:,}", "0", failed == 0

    def _failover(self) -> tuple[float, float]:
        """Return the seconds until the host is listed as down, and from then until its floating IP answers again."""
        cloud, services = self.cloud, "/v2.1/os-services?binary=nova-compute&host=lab2"

        def is_up() -> bool:
            return cloud.request("GET", services).json()["services"][0]["state"] == "up"

        wait_until(lambda: is_up() and not slots.owned_by(cloud.lab.hosts["lab2"].state_dir / "networks"))
        with cloud.disabled("lab1"):
            balancer = cloud.balancer(self.member)
        self._wait_for_response(cloud.world, address := cloud.floating_ip(balancer))
        wait_until(lambda: cloud.holders(address) == ["lab2"])
        with cloud.dead("lab2"):
            killed = time.perf_counter()
            wait_until(lambda: not is_up(), "the detection", 180)
            detected = time.perf_counter()
            self._wait_for_response(cloud.world, address)
            outage = time.perf_counter() - detected
        self._delete(balancer)
        return detected - killed, outage


def _result(wrk: subprocess.Popen[str]) -> tuple[int, int]:
    """Return the numbers of all and of failed requests."""
    output = wrk.communicate()[0]
    errors = " ".join(re.findall(r"(?:Socket errors|3xx responses):(.*)", output))
    return int(re.findall(r"(\d+) requests in", output)[0]), sum(map(int, re.findall(r"\d+", errors)))


def _end(lab: Lab) -> None:
    with redirect_stdout(io.StringIO()):
        lab.end()


def main() -> None:
    argparse.ArgumentParser(prog="scripts/bench balancers", description=__doc__).parse_args()
    if os.geteuid() or not all(map(shutil.which, ("haproxy", "wrk"))):
        sys.exit("This benchmark needs root and the packages haproxy and wrk.")
    lines = [
        f"{measured('HAProxy ' + run('haproxy', '-v').split()[2])}.",
        "",
        "| Quantity | Result | Goal |",
        "|---|---|---|",
    ]
    print("\n".join(lines))
    with ExitStack() as stack:
        stack.callback((switch := Switch(f"n0b{os.getpid()}")).close)
        lab = Lab(switch, None, Path(stack.enter_context(tempfile.TemporaryDirectory())), hosts=2)
        lab.options |= {"NOVA0_COMPUTE_DRIVER": "fake", "NOVA0_NETWORK_DRIVER": "linux"}
        stack.callback(_end, lab)
        lab.start()
        stack.enter_context(lab.first.inside())
        for quantity, result, goal, is_met in Bench(BalancerCloud(lab, switch), stack).rows():
            lines.append(f"| {quantity} | {result} | {goal}{'' if is_met else ' (missed)'} |")
            print(lines[-1], flush=True)
    save_report("balancers", "\n".join(lines))


if __name__ == "__main__":
    main()
