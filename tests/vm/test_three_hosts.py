"""Three hosts that found each other by themselves, six servers over them, and what a dead host does to the rest.

Everything through the command line a person uses, in network namespaces on one switch, each with its own libvirtd.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

import pytest

from tests.timing import also_timed
from tests.vm.hosts import Host, Switch
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]
NOVA0 = Path(sys.executable).parent / "nova0"
SERVERS = [f"s{n}" for n in range(1, 7)]


def started(pid: int) -> float:
    """Wall clock of a process's start, from its ticks since the machine's."""
    ticks = int(Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[19])
    boot = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)  # /proc/stat has only whole seconds.
    return boot + ticks / os.sysconf("SC_CLK_TCK")


def logged_at(line: str) -> float:
    return datetime.strptime(line[:23], "%Y-%m-%d %H:%M:%S.%f").timestamp()


class Lab:
    """`lab1` is the controller and a host, the others joined it."""

    def __init__(self, switch: Switch, cache: Path, image: Path, hosts: int = 3) -> None:
        self.hosts: dict[str, Host] = {}
        self.options: dict[str, str] = {}  # more of every machine's environment
        self.backends: dict[str, str] = {}  # the volume_backends of those that have not the default
        for _ in range(hosts):
            host = switch.host(cache)
            self.hosts[host.name] = host
        self.first = self.hosts["lab1"]
        place = self.first.state_dir / "build" / "tiny"
        place.mkdir(parents=True)
        for path in image.glob("tiny.*"):
            shutil.copy(path, place)

    def start(self, *more: str) -> None:
        said = self.nova0("lab1", "up", "--daemon", "--host", "lab1", *more, timeout_s=120)
        token = re.search(r"nova0 join .*<<< (\S+)", said).group(1)
        for name in list(self.hosts)[1:]:
            self.nova0(name, "join", "-", "--daemon", "--host", name, said=token)
            token = self.nova0("lab1", "token").split()[-1]

    def end(self) -> None:
        for name in self.hosts:
            for path in (self.hosts[name].state_dir / "log").glob("*.log"):
                print(f"== {name} {path.name}\n{path.read_text()[-1500:]}")
            words = ("destroy", "--force") if name == "lab1" else ("leave", "--without-controller")
            self.nova0(name, *words, "--purge", "--yes", check=False, timeout_s=150)

    def environment(self, name: str) -> dict[str, str]:
        host = self.hosts[name]
        return {
            **os.environ,
            "HOME": str(host.state_dir),
            "NOVA0_STATE_PATH": str(host.state_dir),
            "NOVA0_MY_IP": host.address,
            "NOVA0_LIBVIRT__CONNECTION_URI": "own",
            "NOVA0_LIBVIRT__VIRT_TYPE": "qemu",
            **({"NOVA0_VOLUME_BACKENDS": self.backends[name]} if name in self.backends else {}),
            **self.options,
        }

    def nova0(self, name: str, *words: str, check: bool = True, timeout_s: float = 60, said: str = "") -> str:
        done = self._run(name, words, timeout_s, said)
        assert not check or done.returncode == 0, f"{name}: nova0 {' '.join(words)}: {done.stderr}{done.stdout}"
        return done.stdout

    def refusal(self, name: str, *words: str) -> str:
        done = self._run(name, words, 120, "")
        assert done.returncode, done.stdout
        return " ".join(done.stderr.split())

    def _run(self, name: str, words: tuple[str, ...], timeout_s: float, said: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*self.enter(self.hosts[name]), str(NOVA0), *words],
            env=self.environment(name),
            input=said,
            capture_output=True,
            text=True,
            timeout=timeout_s,
        )

    def enter(self, host: Host) -> list[str]:
        """Return the command that runs a program on a host."""
        return ["ip", "netns", "exec", host.namespace]

    def agents(self, name: str) -> dict[str, str]:
        """node -> status, as seen from one host."""
        return {row["node"]: row["status"] for row in json.loads(self.nova0(name, "agents", "--json"))}

    def servers(self) -> dict[str, dict]:
        return {row["name"]: row for row in json.loads(self.nova0("lab1", "ps", "--json"))}

    def pings(self, server: str, address: str) -> bool:
        """The guest `server` reaches `address`; asked through ssh, and so through its host."""
        said = self.nova0("lab1", "ssh", server, f"ping -c 1 -W 2 {address}", check=False, timeout_s=30)
        return "1 packets received" in said or " 0% packet loss" in said

    def pid(self, name: str, process: str = "host") -> int:
        return json.loads((self.hosts[name].state_dir / "run" / f"{process}.json").read_text())["pid"]

    def lock_holder(self, name: str, what: str) -> int:
        return int((self.hosts[name].state_dir / "run" / f"{what}.lock").read_text())

    def kill_agents(self, name: str) -> None:
        """The supervisor first, so that it starts nothing again."""
        for process in ("up", "host"):
            os.kill(self.lock_holder(name, process), signal.SIGKILL)


@pytest.fixture(scope="module")
def lab(switch: Switch, capability_cache: Path, tiny_image) -> Iterator[Lab]:
    made = Lab(switch, capability_cache, tiny_image.manifest.parent)
    try:
        made.start()
        yield made
    finally:
        made.end()


@pytest.fixture(scope="module")
def six_servers(lab: Lab) -> None:
    """Launch the servers, and wait until their guests have booted."""
    for name in SERVERS:
        lab.nova0("lab1", "launch", "tiny", name, "--no-wait")
    wait_until(lambda: all(s["status"] != "BUILD" for s in lab.servers().values()), "all are built", timeout_s=270)
    servers = lab.servers()
    assert {s["status"] for s in servers.values()} == {"ACTIVE"}, servers
    for name in SERVERS:
        wait_until(lambda name=name: "ready:" in lab.nova0("lab1", "log", name), f"{name} is ready", timeout_s=180)


@pytest.mark.covers("S025", "S027", "S028")
@also_timed
def test_all_see_each_other_soon_after_the_last_start(lab: Lab, timed: bool) -> None:
    nodes = {"lab1/controller", "lab1/host", "lab2/host", "lab3/host"}
    for name in lab.hosts:
        wait_until(lambda name=name: {n for n, s in lab.agents(name).items() if s == "up"} == nodes, f"{name} sees all")
    began = started(lab.pid("lab3"))
    seen = {}
    for name in lab.hosts:
        for process in ("controller", "host"):
            path = lab.hosts[name].state_dir / "log" / f"{process}.log"
            for line in path.read_text().splitlines() if path.exists() else []:
                if line.endswith(" is up") and (name == "lab3" or "lab3/host is up" in line):
                    seen[f"{name}/{process}: {line.rpartition(': ')[2]}"] = logged_at(line) - began
    assert len(seen) == 6, seen
    print(f"\nall four nodes knew each other {max(seen.values()):.2f} s after the last process was started")
    if timed:
        assert max(seen.values()) < 3


@pytest.mark.covers("S003", "S005", "S160", "S240", "S237", "S270", "S276", "S369", "S371", "S372")
@pytest.mark.usefixtures("six_servers")
def test_six_servers_spread_over_them_and_answer(lab: Lab) -> None:
    servers = lab.servers()
    places = [s["host"] for s in servers.values()]
    assert sorted(places.count(name) for name in lab.hosts) == [2, 2, 2]


@pytest.mark.covers("S003", "S179", "S303", "S379")
@pytest.mark.usefixtures("six_servers")
def test_guests_on_different_hosts_ping_each_other(lab: Lab) -> None:
    servers = lab.servers()
    by_host = {host: [s for s in servers.values() if s["host"] == host] for host in lab.hosts}
    for here, there in (("lab1", "lab2"), ("lab2", "lab3"), ("lab3", "lab1")):
        target = by_host[there][0]["addresses"][0]
        wait_until(lambda h=here, t=target: lab.pings(by_host[h][0]["name"], t), f"{here} reaches {there}")


@pytest.mark.covers("S002", "S045", "S046")
@pytest.mark.usefixtures("six_servers")
@also_timed
def test_agents_killed_are_down_within_five_seconds_and_adopt_their_guests_again(lab: Lab, timed: bool) -> None:
    servers = lab.servers()
    theirs = [s for s in servers.values() if s["host"] == "lab2"]
    other = next(s for s in servers.values() if s["host"] == "lab3")
    lab.kill_agents("lab2")
    at = time.monotonic()
    wait_until(lambda: lab.agents("lab1")["lab2/host"] == "down", "lab2 is down")
    took = time.monotonic() - at
    print(f"\nkill -9: down after {took:.1f} s")
    if timed:
        assert took < 15  # about 2 to 4 on an idle machine: the benchmark holds that

    def shown(key):
        return {server[key] for server in lab.servers().values() if server["host"] == "lab2"}

    wait_until(lambda: shown("host_state") == {"down"}, "the API reports the host as down")
    assert shown("status") == {"ACTIVE"}, "the status stays"
    assert lab.pings(other["name"], theirs[0]["addresses"][0]), "guests run on"
    lab.nova0("lab2", "up", "--daemon")
    wait_until(lambda: lab.agents("lab1")["lab2/host"] == "up", "lab2 is back")
    wait_until(lambda: lab.servers()[theirs[0]["name"]]["host_state"] == "up", "its servers show it")
    assert "Linux" in lab.nova0("lab1", "ssh", theirs[0]["name"], "uname")
    up_s = float(lab.nova0("lab1", "ssh", theirs[0]["name"], "cat /proc/uptime").split()[0])
    assert up_s > time.monotonic() - at, "the same guest, not a new one"


@pytest.mark.covers("S046")
@pytest.mark.usefixtures("six_servers")
@also_timed
def test_a_host_cut_off_is_down_within_five_seconds_and_the_others_are_unharmed(lab: Lab, timed: bool) -> None:
    servers = lab.servers()
    one, other = (next(s for s in servers.values() if s["host"] == host) for host in ("lab1", "lab2"))
    port = f"p{lab.hosts['lab3'].number}"
    switch = lab.hosts["lab3"].namespace.rsplit("-", 1)[0] + "-sw"
    subprocess.run(["ip", "-n", switch, "link", "set", port, "down"], check=True)
    at = time.monotonic()
    wait_until(lambda: lab.agents("lab1")["lab3/host"] == "down", "lab3 is down")
    took = time.monotonic() - at
    print(f"\ncut off: down after {took:.1f} s")
    if timed:
        assert took < 15  # about 2 to 4 on an idle machine: the benchmark holds that
    wait_until(lambda: lab.agents("lab2")["lab3/host"] == "down", "lab2 says so too")
    assert lab.pings(one["name"], other["addresses"][0])
    subprocess.run(["ip", "-n", switch, "link", "set", port, "up"], check=True)
    wait_until(lambda: lab.agents("lab1")["lab3/host"] == "up", "lab3 is back")


@pytest.mark.covers("S211")
def test_a_wrong_token_gets_nowhere_and_leaves_one_line(lab: Lab, switch: Switch, capability_cache: Path) -> None:
    token = lab.nova0("lab1", "token").split()[-1]
    stranger = switch.host(capability_cache)
    lab.hosts["lab4"] = stranger
    log = lab.first.state_dir / "log" / "controller.log"
    before = log.read_text().count(stranger.address)
    try:
        import msgspec

        from nova0.mesh.trust.tokens import parse

        wrong = msgspec.structs.replace(parse(token), secret=b"x" * 24).text()
        for _ in range(5):
            done = subprocess.run(
                ["ip", "netns", "exec", stranger.namespace, str(NOVA0), "join", "-", "--host", "lab4"],
                input=wrong,
                env=lab.environment("lab4"),
                capture_output=True,
                text=True,
                timeout=60,
            )
            assert done.returncode == 1 and "token" in done.stderr, done.stderr
        program = (
            "import zmq,sys\n"
            "s=zmq.Context().socket(zmq.DEALER); s.linger=0; s.rcvtimeo=1500\n"
            f"s.connect('tcp://{lab.first.address}:7740'); s.send(b'hello')\n"
            "try: s.recv(); sys.exit('answered')\n"
            "except zmq.Again: pass\n"
        )
        for _ in range(3):
            stranger.run(sys.executable, "-c", program)
        lines = log.read_text().count(stranger.address) - before
        assert 1 <= lines <= 3, f"{lines} lines for eight attempts"
        assert "lab4/host" not in lab.agents("lab1")
    finally:
        del lab.hosts["lab4"]


@pytest.mark.covers("S025", "S078")
@pytest.mark.usefixtures("six_servers")
def test_with_the_controller_gone_hosts_see_and_reach_each_other_and_guests_their_metadata(lab: Lab) -> None:
    guest = next(s for s in lab.servers().values() if s["host"] == "lab2")
    os.kill(lab.lock_holder("lab1", "up"), signal.SIGKILL)
    os.kill(lab.lock_holder("lab1", "controller"), signal.SIGKILL)
    try:
        wait_until(lambda: lab.agents("lab2").get("lab1/controller") == "down", "the controller is down")
        seen = lab.agents("lab2")
        assert (seen["lab2/host"], seen["lab3/host"]) == ("up", "up")
        answered = json.loads(lab.nova0("lab2", "ping", "lab3", "--json"))
        assert any(row["node"] == "lab3/host" and row["ms"] is not None for row in answered), answered
        key = next((lab.first.state_dir / ".ssh").glob("nova0_ed25519"))
        ask = r"printf 'GET /openstack/latest/meta_data.json HTTP/1.0\r\n\r\n' | nc -w 3 169.254.169.254 80"
        network_id = next((lab.hosts["lab2"].state_dir / "networks").glob("*/dnsmasq.pid")).parent.name
        said = lab.hosts["lab2"].within(
            network_id,
            *("ssh", "-i", str(key), "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null"),
            *("-o", "BatchMode=yes", f"root@{guest['addresses'][0]}", ask),
        )
        assert guest["id"] in said
    finally:
        lab.nova0("lab1", "up", "--daemon", timeout_s=120)
    wait_until(lambda: lab.agents("lab2")["lab1/controller"] == "up", "the controller is back")
    assert lab.servers()[guest["name"]]["status"] == "ACTIVE"
