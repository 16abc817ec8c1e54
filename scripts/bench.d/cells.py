"""Compares a parent of 50 simulated cells, one of them dead, with a single cloud. Each has 10,000 servers.

The two controllers and the cells run in three processes on loopback. The results go to build/bench.

The goal is that a page at the parent takes at most 1.3 times as long as in a single cloud.
"""

# ruff: noqa: E402
from __future__ import annotations

from gevent import monkey

monkey.patch_all()

import argparse
import base64
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any

import gevent
import msgspec
from cloud import ROOT
from reports import measured, save_report
from store import processor_s, timed_ms

sys.path[:0] = [str(ROOT), str(ROOT / "tests/api")]

from crowd import FLAVOR, fill
from served import PASSWORD, Cloud, Http, served

from nova0.controller import tls
from nova0.controller.api.http import server
from nova0.controller.cells import digests
from nova0.controller.cells.parent.links import INVITATION_PREFIX
from nova0.controller.identity.bootstrap import bootstrap
from nova0.objects import cell
from nova0.objects.flavor import Flavor
from nova0.objects.states import PowerState, VmState
from tests import stores
from tests.waiting import wait_until

CELLS, SERVERS, ROUNDS, IDLE_S = 50, 10_000, 60, 10.0
DEAD = "site0"


class SimulatedCell:
    """Answers a parent as a cell does whose servers never change. They appear when it gets a project."""

    def __init__(self, name: str) -> None:
        self.name, self.is_dead = name, False
        self.site = cell.Site(path="local", id=uuid.uuid4().hex, hosts=20, free_memory=[(65_536, 20)])
        self.reports: list[cell.ServerReport] = []

    def answer(self, call: str, body: bytes) -> Any:
        if self.is_dead:
            gevent.sleep(60)
        if call == "project" and not self.reports:
            project = msgspec.json.decode(body, type=cell.ProjectCopy)
            self.reports = [self._report(project.id, number) for number in range(SERVERS // CELLS)]
        if call == "state" and msgspec.json.decode(body, type=cell.StateRequest).mark == len(self.reports):
            gevent.sleep(cell.HOLD_S)
        if call == "comparison":
            known = msgspec.json.decode(body, type=cell.ComparisonRequest).digests
            own = digests.of_buckets((one.id, one.digest) for one in self.reports)
            buckets: dict[str, dict[str, Any]] = {name: {} for name in own if own[name] != known.get(name)}
            for one in self.reports:
                buckets.get(one.id[:2], {})[one.id] = one
            return {"buckets": buckets}
        return cell.CellState(mark=len(self.reports), sites=[self.site]) if call in ("link", "state") else None

    def _report(self, project_id: str, number: int) -> cell.ServerReport:
        return cell.ServerReport(
            id=str(uuid.uuid4()),
            digest="1",
            site="local",
            project_id=project_id,
            user_id="local",
            name=f"{self.name}-{number}",
            hostname=f"{self.name}-{number}",
            vm_state=VmState.ACTIVE,
            power_state=PowerState.RUNNING,
            metadata={"role": "web"},
            tags=["a", "b"],
            flavor=Flavor(**FLAVOR),
            vcpus=1,
            memory_mb=512,
            image_id="image",
            addresses=[cell.ServerAddress(network="private", ip=f"10.0.0.{number + 2}", mac="fa:16:3e:00:00:01")],
            security_groups={str(uuid.UUID(int=0)): "default"},
            created_at=1e9 + number,  # Every page has servers of every cell.
        )


def serve_cells(folder: Path) -> None:
    """Serve all cells on one port. A line on standard input makes one of them stop answering."""
    cells: dict[str, SimulatedCell] = {}  # The keys are the parent's secrets.

    def application(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        call, body = environ["PATH_INFO"].rpartition("/")[2], environ["wsgi.input"].read()
        secret = environ["HTTP_X_AUTH_TOKEN"].split(":")[1]
        if call == "link":
            cells[secret] = SimulatedCell(msgspec.json.decode(body, type=cell.LinkRequest).name)
        data = msgspec.json.encode(cells[secret].answer(call, body) or ({} if call == "networks" else None))
        start_response("200 OK", [("Content-Length", str(len(data)))])
        return [data]

    files = tls.ensure(folder / "tls", [])
    port = server.serve(application, "127.0.0.1", 0, server.tls_context(str(files.certificate), str(files.key))).port
    token = cell.Invitation(url=f"https://127.0.0.1:{port}", secret="0" * 64, certificates=files.ca.read_text())
    print(INVITATION_PREFIX + base64.urlsafe_b64encode(msgspec.json.encode(token)).decode(), flush=True)
    while _read_line():
        next(one for one in cells.values() if one.name == DEAD).is_dead = True


def serve_cloud(folder: Path) -> None:
    store = stores.open_store(folder / "store.sqlite")
    bootstrap(store, PASSWORD)
    store.close()
    if folder.name == "single":
        fill(stores.location(folder / "store.sqlite"), servers=SERVERS, hosts=[f"host{n}" for n in range(1000)])
    with served(folder / "store.sqlite", folder) as cloud:
        print(cloud.url, flush=True)
        _read_line()


def _read_line() -> str:
    return str(gevent.get_hub().threadpool.apply(sys.stdin.readline))


def page_ms(client: Http, marker: str) -> tuple[float, str]:
    """Return the time for the 100 servers after a marker, which are not cached yet, and the next marker."""
    answers: list[Any] = []
    took_ms = timed_ms(lambda: answers.append(client.get(f"/v2.1/servers/detail?limit=100&marker={marker}")))
    servers = answers[0].json()["servers"]
    if len(servers) != 100:
        raise SystemExit(f"bench: a page has {len(servers)} servers")
    return took_ms, servers[-1]["id"]


def measure(stack: ExitStack, folder: Path) -> str:
    def start(name: str) -> tuple[Any, str]:
        (folder / name).mkdir()
        command = [sys.executable, __file__, "--serve", str(folder / name)]
        process: Any = stack.enter_context(subprocess.Popen(command, stdin=-1, stdout=-1, text=True))
        return process, process.stdout.readline().strip()

    (cells, token), (process, parent_url), (_, single_url) = map(start, ("cells", "parent", "single"))
    parent, single = (Cloud(url, None, None, Http(url)) for url in (parent_url, single_url))  # type: ignore[arg-type]
    for number in range(CELLS):
        parent.admin.post("/nova0/v1/cells", {"cell": {"name": f"site{number}", "token": token}}).raise_for_status()
    began = time.monotonic()
    gevent.joinall([gevent.spawn(parent.demo.get, f"/cells/site{n}/network/v2.0/networks") for n in range(CELLS)])

    def listed() -> list[dict[str, Any]]:
        return list(parent.admin.get("/nova0/v1/cells").json()["cells"])

    wait_until(lambda: sum(one["servers"] for one in listed()) == SERVERS, "all servers are known", 300, 0.2)
    copied_s = time.monotonic() - began
    print("die", file=cells.stdin, flush=True)
    wait_until(lambda: [one["name"] for one in listed() if one["state"] == "down"] == [DEAD], "one cell is down")
    spent_s = processor_s(process.pid)
    gevent.sleep(IDLE_S)
    idle_percent = 100 * (processor_s(process.pid) - spent_s) / IDLE_S
    times: list[list[float]] = [[], []]
    markers = ["", ""]
    for _ in range(ROUNDS):
        for side, cloud in enumerate((parent, single)):
            took_ms, markers[side] = page_ms(cloud.demo, markers[side])
            times[side].append(took_ms)
    ours, other = map(median, times)
    return (
        f"{measured()}, as medians of {ROUNDS} alternating rounds: a page of 100 servers in detail takes {ours:.1f} ms "
        f"at the parent and {other:.1f} ms in the single cloud, a ratio of {ours / other:.2f}. The parent first copies "
        f"the {SERVERS:,} servers in {copied_s:.0f} s, and then uses {idle_percent:.1f} % of a core while idle."
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench cells", description=__doc__)
    parser.add_argument("--serve", type=Path, help=argparse.SUPPRESS)
    if folder := parser.parse_args().serve:
        return (serve_cells if folder.name == "cells" else serve_cloud)(folder)
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        text = measure(stack, Path(name))
    print(text)
    return save_report("cells", text)


if __name__ == "__main__":
    main()
