"""Networks between namespaces: throughput beside a bridge and a VXLAN made by hand, and the time from API to packet.

As root, with iperf3. It saves its report in build/bench; with `--only PART` (throughput, changes) it only prints.
"""

# ruff: noqa: E402
from __future__ import annotations

from gevent import monkey

monkey.patch_all()

import argparse
import json
import logging
import os
import shutil
import subprocess
import sys
import tempfile
import time
import uuid
from collections import defaultdict
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

from cloud import ROOT
from msgspec.structs import replace
from reports import measured, save_report
from store import Figures

sys.path[:0] = [str(ROOT), str(ROOT / "tests/api")]

from network_requests import V2, make_external, make_floating, make_inside, make_port, make_router
from nova0.agents.network import NetworkAgent
from served import PASSWORD, served

from nova0.controller.db.network_tables import PortRow
from nova0.controller.identity.bootstrap import bootstrap
from nova0.controller.network import facade
from nova0.host.guests.networks import Networks, fetch_routers, fetch_views
from nova0.host.network.network_driver import NetworkDriver
from nova0.host.network.none import NoopNetworkDriver
from nova0.objects.network.topology import Rule
from nova0.rpcapi.conductor import ConductorAPI
from nova0.rpcapi.network import NetworkAPI
from tests import stores
from tests.unit.conductor.conftest import ScriptedHost
from tests.vm.hosts import Switch, run
from tests.vm.networks import NetworkDrivers, StandIn, network_driver, python
from tests.waiting import wait_until

ROUNDS, LOAD_S, MEMBERS, HOSTS, CHANGES = 9, 1, 10_000, 200, 100
ONE_RULE = (
    "table inet plain { chain forward { type filter hook forward priority 0; ct state established,related accept; }; }"
)


def rate(sender: str, receiver: str, address: str, udp: bool) -> float:
    """What arrives in a second: bits by TCP, or datagrams of 64 bytes. Both ends are namespaces."""
    words = ["ip", "netns", "exec", receiver, "iperf3", "-s", "-1", "--forceflush", "-A", "0"]
    with subprocess.Popen(words, stdout=subprocess.PIPE) as server:
        server.stdout.readline()
        how = ["-u", "-b", "0", "-l", "64"] if udp else []
        words = ["iperf3", "-J", "-t", str(LOAD_S), "-A", "1", "-c", address, *how]
        bits = json.loads(run("ip", "netns", "exec", sender, *words))["end"]["sum_received"]["bits_per_second"]
    return bits / 8 / 64 if udp else bits


def by_hand(switch: Switch, ended: ExitStack, vni: int, tracked: bool) -> list[str]:
    """Two hosts with a bridge each and a VXLAN between them; returns two guests of the first and one of the second."""
    hosts, guests = (switch.host(), switch.host()), []
    for host, other in (hosts, reversed(hosts)):
        host.run(
            *["ip", "link", "add", "br0", "up", "mtu", "1400", "type", "bridge", "nf_call_iptables"], str(int(tracked))
        )
        tunnel = f"type vxlan id {vni} local {host.address} remote {other.address} dstport 4789"
        host.run(*f"ip link add vx0 up mtu 1400 master br0 {tunnel}".split())
        if tracked:
            host.run("nft", ONE_RULE)
    for last, host in enumerate((hosts[0], *hosts), 5):
        guests.append(guest := f"{host.namespace}-{last}")
        run("ip", "netns", "add", guest)
        ended.callback(run, "ip", "netns", "del", guest)
        host.run(*f"ip link add tap{last} up mtu 1400 master br0 type veth peer eth0 mtu 1400 netns {guest}".split())
        run("ip", "-n", guest, "addr", "add", f"192.168.50.{last}/24", "dev", "eth0")
        run("ip", "-n", guest, "link", "set", "eth0", "up")
    return guests


def throughput(switch: Switch, ended: ExitStack) -> Figures:
    """Measure ports with anti-spoofing and a stateful group that admits a remote group, and ports without either."""
    lab = NetworkDrivers((switch.host(), switch.host()))
    ended.callback(lab.close)
    network = lab.network(50)
    few = Rule(direction="ingress", any_remote=False, remotes=("192.168.50.5",), remote_id=str(uuid.uuid4()))
    many = replace(few, remotes=(*few.remotes, *(f"10.9.{n // 250}.{n % 250 + 1}" for n in range(MEMBERS - 1))))
    ours = [lab.boot(network, host, last, few) for last, host in enumerate((lab.hosts[0], *lab.hosts), 5)]
    other = lab.network(53, first=network.first)
    unsecured = [
        lab.boot(other, host, last, port_security=False) for last, host in enumerate((lab.hosts[0], *lab.hosts), 5)
    ]
    guests = {
        "unsecured": [one.namespace for one in unsecured],
        "plain": by_hand(switch, ended, 51, tracked=False),
        "tracked": by_hand(switch, ended, 52, tracked=True),
        "ours": [one.namespace for one in ours],
    }

    def of(kind: str, index: int, udp: bool) -> float:
        return rate(guests[kind][0], guests[kind][index], f"192.168.50.{5 + index}", udp)

    for turn in range(ROUNDS):
        kinds = list(reversed(guests) if turn % 2 else guests)
        for index, way in ((1, "bridge"), (2, "VXLAN")):
            tcp = {kind: of(kind, index, udp=False) for kind in kinds}
            yield f"TCP over {way}, Gbit/s", "", tcp["ours"] / 1e9
            yield f"TCP, relative to a plain {way}", "", tcp["ours"] / tcp["plain"]
            yield f"TCP, relative to a plain {way} with one conntrack rule", "≥ 0.95", tcp["ours"] / tcp["tracked"]
            yield f"TCP without port security, relative to a plain {way}", "≥ 0.95", tcp["unsecured"] / tcp["plain"]
            udp = {kind: of(kind, index, udp=True) for kind in kinds if kind != "unsecured"}
            yield f"64-byte UDP over {way}, thousand packets/s", "", udp["ours"] / 1000
            yield f"UDP, relative to a plain {way}", "≥ 0.6", udp["ours"] / udp["plain"]
            yield f"UDP, relative to a plain {way} with one conntrack rule", "≥ 0.9", udp["ours"] / udp["tracked"]
        rates = []
        for rule in (many, few):
            lab.replace(network, ours[1], rule)
            rates.append(of("ours", 1, udp=True))
        yield f"UDP with {MEMBERS:,} remote members, relative to one", "≥ 0.95", rates[0] / rates[1]


_SENDS = """
import socket, sys, time
link = socket.socket(type=socket.SOCK_DGRAM)
print("on")
while True:
    link.sendto(b".", (sys.argv[1], int(sys.argv[2])))
    time.sleep(0.003)
"""
_WAITS = """
import socket, sys, time
link = socket.socket(type=socket.SOCK_DGRAM)
link.bind(("", int(sys.argv[1])))
link.settimeout(30)
print("on")
link.recv(1)
print(time.monotonic())
"""


class Agent(NetworkAPI):
    """A host's network agent, without guests."""

    fetching, fetched_at = 0, 0.0  # of all

    def __init__(self, net, name: str, address: str) -> None:
        self.host = ScriptedHost(net, name)
        self.conductor = self.host.bus.stub(ConductorAPI)
        self.conductor.report(replace(self.host.host_state(), tunnel_address=address))
        self.host.bus.serve(self)

    def begin(self, driver: NetworkDriver) -> None:
        views, routers = partial(self._fetch, fetch_views), partial(self._fetch, fetch_routers)
        self.networks = Networks(self.host.name, driver, views, set, None, routers, lambda: self.conductor)
        self.networks.open()

    changed, router_changed = NetworkAgent.changed, NetworkAgent.router_changed

    def _fetch(self, fetch):
        Agent.fetching += 1
        try:
            return fetch(self.conductor)
        finally:
            Agent.fetching, Agent.fetched_at = Agent.fetching - 1, time.monotonic()


def changes(switch: Switch, ended: ExitStack) -> Figures:
    """The worst case: all hosts have a port of the one network, in the one group. The last of them is real. They and
    the controller share one process, so that it waits for their decoding, too."""
    host, folder = switch.host(), Path(ended.enter_context(tempfile.TemporaryDirectory(prefix="nova0-bench-")))
    store = stores.open_store(folder / "store.sqlite")
    bootstrap(store, PASSWORD)
    store.close()
    ended.enter_context(host.inside())
    cloud = ended.enter_context(served(folder / "store.sqlite", folder))
    http, agents = cloud.admin, [Agent(cloud.net, f"sim{n}", f"10.78.0.{n + 1}") for n in range(HOSTS - 1)]
    agents.append(real := Agent(cloud.net, host.name, host.address))
    for agent in agents:
        agent.begin(
            network_driver(host) if agent is real else NoopNetworkDriver(agent.host.name, folder, persist=False)
        )
        ended.callback(agent.networks.close)
    real.conductor.report(replace(real.host.host_state(), tunnel_address=host.address, ranges=["10.77.0.0/24"]))
    http.put(f"{V2}/quotas/{http.project_id}", {"quota": {"port": -1}})
    outside, (network, subnet) = make_external(http, "10.77.0.0/24"), make_inside(http, "192.168.50.0/24")
    make_router(http, outside, subnet)
    ports = [make_port(http, network) for _ in range(HOSTS + 1)]

    def bind() -> None:
        for port, agent in zip(ports, [*agents, real], strict=True):
            PortRow.change({"id": port["id"]}, device_id=(server := str(uuid.uuid4())), device_owner="compute:nova")
            facade.bind(server, agent.host.name)

    def rest() -> None:
        since = time.monotonic()
        wait_until(lambda: not Agent.fetching and time.monotonic() > max(since, Agent.fetched_at) + 0.2)

    def rule(**values) -> str:
        values |= {"security_group_id": ports[0]["security_groups"][0], "direction": "ingress", "protocol": "udp"}
        made = http.post(f"{V2}/security-group-rules", {"security_group_rule": values}).json()
        return f"{V2}/security-group-rules/{made['security_group_rule']['id']}"

    def groups(*ids: str) -> None:
        http.put(f"{V2}/ports/{sender.port.id}", {"port": {"security_groups": ids}}).raise_for_status()

    logging.disable(logging.WARNING)  # of metadata for servers that are made up
    cloud.store.write(bind)
    for agent in agents:
        agent.networks.refresh()
    sender, receiver = (StandIn(host, real.networks.driver, port) for port in fetch_views(real.conductor)[0].ports)
    for guest in (sender, receiver):
        ended.callback(guest.close)
        guest.configure()
    other = http.post(f"{V2}/security-groups", {"security_group": {"name": "other"}}).json()["security_group"]["id"]
    groups(other)
    rule(port_range_min=9, port_range_max=9)
    floating = dict(floating_ip_address="10.77.0.200", port_id=receiver.port.id)
    cases = {  # -> who sends, to where; the change, and what takes it back by the change's result
        "a rule": (sender, receiver.port.ip, 7, rule, http.delete),
        "a new member of a remote group": (
            *(sender, receiver.port.ip, 7),
            *(partial(groups, *ports[0]["security_groups"]), lambda _: groups(other)),
        ),
        "a floating IP": (
            *(switch, "10.77.0.200", 9),
            *(
                partial(make_floating, http, outside, **floating),
                lambda it: http.delete(f"{V2}/floatingips/{it['id']}"),
            ),
        ),
    }
    for name, (source, address, port, change, undo) in cases.items():
        sending, times = python(source.namespace, _SENDS, address, str(port)), []
        ended.callback(sending.kill)
        for _ in range(CHANGES):
            rest()
            waiting = receiver.python(_WAITS, str(port))
            began, made = time.monotonic(), change()
            arrived = float(waiting.communicate()[0])
            if arrived < began:
                raise SystemExit(f"{name}: packets passed before it")
            rest()
            times.append(max(arrived, Agent.fetched_at) - began)
            undo(made)
            real.networks.refresh()  # rest() waits until hosts have fetched a change, not until they have applied it.
        sending.kill()
        what = f"{name}: time to apply on {HOSTS} hosts, s"
        yield f"{what}: median", "", median(times)
        yield f"{what}: p99", "< 1", sorted(times)[len(times) * 99 // 100 - 1]


def main() -> None:
    parts = {part.__name__: part for part in (throughput, changes)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=parts)
    only = parser.parse_args().only
    if os.geteuid() or not shutil.which("iperf3"):
        raise SystemExit("bench network: needs root and iperf3 (apt-get install --no-install-recommends iperf3)")
    figures: dict[tuple[str, str], list[float]] = defaultdict(list)
    for name in [only] if only else parts:
        print(name, file=sys.stderr)
        with ExitStack() as ended:
            switch = Switch(f"n0b{os.getpid()}")
            ended.callback(switch.close)
            for what, goal, value in parts[name](switch, ended):
                figures[what, goal].append(value)
    lines = [f"{measured()}: medians of alternating rounds.", "", "| | goal | measured |", "|---|---|---|"]
    lines += [f"| {what} | {goal} | {float(f'{median(values):.3g}'):,g} |" for (what, goal), values in figures.items()]
    print("\n".join(lines))
    if not only:
        save_report("network", "\n".join(lines))


if __name__ == "__main__":
    main()
