"""What a whole cloud costs: memory, idleness, time to the first call, boots on the fake driver, overhead over libvirt.

It saves its report in build/bench. As root the libvirt row is measured too (emulated where KVM
does not answer), in turns with plain `virsh create` of the same guest.
"""

from __future__ import annotations

import argparse
import itertools
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import requests
from reports import measured, save_report

from nova0.cli.machine import state

ROOT = Path(__file__).resolve().parents[2]
NOVA0 = Path(sys.executable).parent / "nova0"
UPS, BOOTS, AT_ONCE, CROWD, ROUNDS = 5, 100, 8, 400, 10
SETTLED_S, IDLE_S, LISTS = 130, 60, 15  # a host reports each minute, and once more when it has become calm
POLL_S = 0.005  # a client that asks more often is what it measures
GOALS = {"`nova0 up` to the first API response": "2 s", "overhead over `virsh create` (libvirt)": "0.2 s"}


class Cloud:
    """One `nova0 up`, and a session with its API as the user demo would have it."""

    def __init__(self, folder: Path, *words: str, port: int, command: Sequence[str] = (str(NOVA0),)) -> None:
        self.command, self.request_numbers = command, itertools.count()
        self.state, self.url = folder / "state", f"http://127.0.0.1:{port}"
        self.environment = {**os.environ, "HOME": str(folder), "NOVA0_STATE_PATH": str(self.state)}
        began = time.monotonic()
        child = subprocess.Popen(
            [*command, "up", "--daemon", "--host", "bench", "--port", str(port), *words],
            env=self.environment,
            stdout=subprocess.DEVNULL,
        )
        self.first_call_s = self._first_call(began)
        if child.wait():
            raise SystemExit(f"nova0 up failed: see {self.state}/log")
        self.session = requests.Session()
        self._log_in()
        servers = self._get("/v2.1/flavors")["flavors"]
        self.flavor = next(flavor["id"] for flavor in servers if flavor["name"] == "m1.micro")
        self.image = self._get("/image/v2/images?name=tiny")["images"][0]["id"]
        self.network = self._get("/network/v2.0/networks?name=private")["networks"][0]["id"]

    def use_large_network(self) -> None:
        """Boot later servers on a /22 network, because the default network has only 253 addresses."""
        networks = f"{self.url}/network/v2.0"
        self.network = self.session.post(f"{networks}/networks", json={"network": {}}).json()["network"]["id"]
        subnet = {"network_id": self.network, "ip_version": 4, "cidr": "10.200.0.0/22"}
        self.session.post(f"{networks}/subnets", json={"subnet": subnet}).raise_for_status()

    def boot(self, name: str) -> str:
        server = {
            "name": name,
            "imageRef": self.image,
            "flavorRef": self.flavor,
            "networks": [{"uuid": self.network}],
        }
        answer = self.session.post(f"{self.url}/v2.1/servers", json={"server": server})
        if answer.status_code != 202:
            raise SystemExit(f"boot: {answer.status_code} {answer.text}")
        return str(answer.json()["server"]["id"])

    def active_after(self, name: str) -> float:
        """Seconds from POST to the first answer that shows ACTIVE."""
        began = time.monotonic()
        server = self.boot(name)
        while (status := self._get(f"/v2.1/servers/{server}")["server"]["status"]) == "BUILD":
            time.sleep(POLL_S)  # polling, as a client does
        took = time.monotonic() - began
        if status != "ACTIVE":
            raise SystemExit(f"boot of {name} ended {status}: see {self.state}/log")
        return took

    def crowd(self, number: int) -> float:
        """Return the boots per second of concurrent clients, until the last is ACTIVE. Exit if a boot fails."""
        began = time.monotonic()
        with ThreadPoolExecutor(AT_ONCE) as clients:
            list(clients.map(self.boot, (f"crowd{n}" for n in range(number))))
        while self._get("/v2.1/servers?status=BUILD&limit=1")["servers"]:
            time.sleep(0.02)  # polling, as a client does
        took = time.monotonic() - began
        if failed := self._get("/v2.1/servers/detail?status=ERROR&limit=1")["servers"]:
            raise SystemExit(f"a boot failed: {failed[0]['fault']['message']}")
        return number / took

    def clear(self) -> None:
        while servers := self._get("/v2.1/servers?limit=1000")["servers"]:
            for server in servers:
                self.session.delete(f"{self.url}/v2.1/servers/{server['id']}")
            time.sleep(0.2)  # deletes are not announced

    def pss_mib(self, process: str) -> float:
        text = Path(f"/proc/{self.pid(process)}/smaps_rollup").read_text()
        return int(re.search(r"^Pss:\s+(\d+) kB", text, re.MULTILINE).group(1)) / 1024

    def idle(self) -> dict[str, tuple[float, int]]:
        """Of each process: percent of a core while nobody asks for anything, and bytes written to disk."""

        def spent(process: str) -> tuple[int, int]:
            process = Path(f"/proc/{self.pid(process)}")
            ran = sum(int(path.read_text().split()[0]) for path in process.glob("task/*/schedstat"))
            return ran, int(re.search(r"^write_bytes: (\d+)", (process / "io").read_text(), re.MULTILINE).group(1))

        time.sleep(SETTLED_S)  # until the reports of a start are over
        before = {process: spent(process) for process in ("controller", "host")}
        time.sleep(IDLE_S)  # the span that is measured
        after = {process: spent(process) for process in before}
        return {
            process: ((after[process][0] - ran) / IDLE_S / 1e7, after[process][1] - wrote)
            for process, (ran, wrote) in before.items()
        }

    def list_s(self) -> float:
        """What `nova0 ps` takes, as a whole process."""
        times = []
        for _ in range(LISTS):
            began = time.monotonic()
            subprocess.run([*self.command, "ps"], env=self.environment, stdout=subprocess.DEVNULL, check=True)
            times.append(time.monotonic() - began)
        return statistics.median(times)

    def pid(self, process: str) -> int:
        return int(json.loads((self.state / "run" / f"{process}.json").read_text())["pid"])

    def down(self) -> None:
        words = [*self.command, "destroy", "--purge", "--force", "--yes"]
        subprocess.run(words, env=self.environment, stdout=subprocess.DEVNULL, check=False)

    def _first_call(self, began: float) -> float:
        while time.monotonic() - began < 120:
            try:
                if requests.get(self.url, timeout=1).status_code == 200:
                    return time.monotonic() - began
            except requests.RequestException:
                time.sleep(0.005)  # nothing listens yet
        raise SystemExit(f"{self.url} does not answer: see {self.state}/log")

    def _log_in(self) -> None:
        password = (self.state / "secrets" / "demo.password").read_text().strip()
        user = {"name": "demo", "domain": {"id": "default"}, "password": password}
        project = {"name": "demo", "domain": {"id": "default"}}
        body = {
            "auth": {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": {"project": project}}
        }
        answer = requests.post(f"{self.url}/identity/v3/auth/tokens", json=body, timeout=30)
        self.session.headers["X-Auth-Token"] = answer.headers["X-Subject-Token"]
        self.session.headers["X-OpenStack-Nova-API-Version"] = "2.37"
        admin = (self.state / "secrets" / "admin.password").read_text().strip()
        body["auth"]["identity"]["password"]["user"] = {"name": "admin", "domain": {"id": "default"}, "password": admin}
        body["auth"]["scope"]["project"]["name"] = "admin"
        token = requests.post(f"{self.url}/identity/v3/auth/tokens", json=body, timeout=30).headers["X-Subject-Token"]
        self.admin_token, mine = token, answer.json()["token"]["project"]["id"]
        for path, unlimited in (
            ("v2.1/os-quota-sets", {"quota_set": {"instances": -1, "cores": -1, "ram": -1}}),
            ("network/v2.0/quotas", {"quota": {"port": -1}}),
        ):
            headers = {"X-Auth-Token": token}
            requests.put(f"{self.url}/{path}/{mine}", json=unlimited, headers=headers, timeout=30).raise_for_status()

    def _get(self, path: str) -> Any:
        return self.session.get(self.url + path).json()


@contextmanager
def cloud(*words: str, port: int = 18790, command: Sequence[str] = (str(NOVA0),)) -> Iterator[Cloud]:
    folder = Path(tempfile.mkdtemp(prefix="nova0-bench-"))
    made = None
    try:
        kept = Path(tempfile.gettempdir()) / "nova0-bench-tiny"
        if "--fake" not in words and kept.is_dir():
            shutil.copytree(kept, folder / "state" / "build" / "tiny")
            (folder / "state" / state.MARK).touch()  # else it is no folder of nova0's
        made = Cloud(folder, *words, port=port, command=command)
        if "--fake" not in words and not kept.is_dir():
            shutil.copytree(folder / "state" / "build" / "tiny", kept)
        yield made
    finally:
        if made is not None:
            made.down()
        shutil.rmtree(folder, ignore_errors=True)


def fake(*, short: bool) -> dict[str, str]:
    os.environ["NOVA0_FAKE__VCPUS"] = str(BOOTS + CROWD)  # The default host is too small for these servers.
    firsts = []
    for _ in range(1 if short else UPS - 1):
        with cloud("--fake") as made:
            firsts.append(made.first_call_s)
    with cloud("--fake") as made:
        firsts.append(made.first_call_s)
        made.use_large_network()
        made.active_after("warm")
        idle, listing = {} if short else made.idle(), made.list_s()
        times = [made.active_after(f"one{n}") for n in range(BOOTS)]
        rate = made.crowd(CROWD)
        memory = {process: made.pss_mib(process) for process in ("controller", "host")}
    return {
        "memory of a controller (PSS)": f"{memory['controller']:.0f} MiB",
        "memory of a simulated host with 500 servers (PSS)": f"{memory['host']:.0f} MiB",
        "`nova0 up` to the first API response": f"{statistics.median(firsts):.2f} s",
        "POST to ACTIVE, median": f"{statistics.median(times) * 1000:.0f} ms",
        "boots": f"{rate:.0f} per second",
        "`nova0 ps`": f"{listing:.2f} s",
        **{f"an idle {name}": "{:.2f} % of a core, {} bytes written".format(*spent) for name, spent in idle.items()},
    }


def _sockets(folder: str, names: list[str]) -> list[str]:
    return [name for name in names if (Path(folder) / name).is_socket()]


def real(rounds: int) -> dict[str, str]:
    """Boots through nova0 and plain `virsh create` of the same guest, in turns."""
    with cloud() as made:
        socket = made.state / "libvirt" / "run" / "libvirt-sock"
        uri = f"qemu+unix:///system?socket={socket}" if socket.exists() else "qemu:///system"

        def virsh(*words: str) -> str:
            done = subprocess.run(["virsh", "-q", "-c", uri, *words], capture_output=True, text=True)
            if done.returncode:
                sys.exit(f"virsh {words[0]}: {done.stderr.strip()}")
            return done.stdout

        made.active_after("warm")
        domain = virsh("list", "--uuid").split()[0]
        xml = re.sub(r"<interface .*?</interface>", "", virsh("dumpxml", "--inactive", domain), flags=re.DOTALL)
        disk = Path(re.findall(r"<source file='([^']+/disk[^']*)'", xml)[0])
        kept, beside = made.state / "kept", disk.parent.with_name("plain")
        # before its server is deleted; its base stays in the image cache
        shutil.copytree(disk.parent, kept, ignore=_sockets)
        text = re.sub(r"<metadata.*?</metadata>", "", xml, flags=re.DOTALL)  # by which nova0 knows its guests
        text = text.replace(str(disk.parent), str(beside)).replace(domain, str(uuid.uuid4()))
        text = re.sub(r"<name>.*?</name>", "<name>nova0-bench-plain</name>", text)
        plain = made.state / "plain.xml"
        plain.write_text(text)
        owner = disk.parent.stat()
        ours, theirs = [], []
        for n in range(rounds):
            ours.append(made.active_after(f"real{n}"))
            shutil.copytree(kept, beside)
            for path in (beside, *beside.rglob("*")):  # guests run as a user of their own
                os.chown(path, owner.st_uid, owner.st_gid)
            began = time.monotonic()
            virsh("create", str(plain))
            theirs.append(time.monotonic() - began)
            virsh("destroy", "nova0-bench-plain")
            shutil.rmtree(beside)
            made.clear()
            made.active_after("next")
            made.clear()
        memory = made.pss_mib("host")
    over = statistics.median(a - b for a, b in zip(ours, theirs, strict=True))
    return {
        "overhead over `virsh create` (libvirt)": (
            f"{over:.2f} s ({statistics.median(ours):.2f} against {statistics.median(theirs):.2f})"
        ),
        "memory of a host's agents (PSS)": f"{memory:.0f} MiB (libvirt)",
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench cloud", description=__doc__)
    parser.add_argument("--short", action="store_true", help="run fewer rounds, skip the idle rows and save no report")
    short = parser.parse_args().short
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # An installation has compiled modules.
    has_libvirt = os.geteuid() == 0 and shutil.which("virsh")
    figures = fake(short=short) | (real(2 if short else ROUNDS) if has_libvirt else {})
    lines = [f"{measured()}.", "", "| Measurement | Goal | Result |", "|---|---|---|"]
    lines += [f"| {name} | {GOALS.get(name, '')} | {value} |" for name, value in figures.items()]
    print(text := "\n".join(lines))
    if not short:
        save_report("cloud", text)


if __name__ == "__main__":
    main()
