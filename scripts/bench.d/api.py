"""The API under load: reads beside a fixed answer, a second worker, log-ins, and a store of 10,000 servers.

It saves its report in build/bench; with `--only PART` (reads, crowded) it only prints.
"""

# ruff: noqa: E402
from __future__ import annotations

from gevent import monkey

monkey.patch_all()

import argparse
import itertools
import json
import os
import re
import socket
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any

import gevent
from cloud import ROOT, Cloud, cloud
from reports import measured, save_report
from store import Figures, processor_s, timed_ms

sys.path[:0] = [str(ROOT), str(ROOT / "tests/api")]

from crowd import fill
from served import PASSWORD, login, served

from nova0.controller.compute.flavors import seed_flavors
from nova0.controller.identity.bootstrap import bootstrap
from tests import stores
from tests.unit.conductor.conftest import ScriptedHost

ROUNDS, IN_FLIGHT, LOAD_S, CROWD_ROUNDS = 3, 16, 2, 40
READS = {  # -> its path, and the least share of the fixed answer's rate
    "list 20 servers": ("/v2.1/servers?limit=20", 0.27),
    "list 100 servers in detail": ("/v2.1/servers/detail?limit=100", None),
    "show a server": ("/v2.1/servers/{}", 0.3),
}


def rate(
    made: Cloud,
    method: str,
    path: str,
    body: object = None,
    seconds: float = LOAD_S,
) -> float:
    """Return the responses per second, or exit at an error.

    Each GET has another unused query parameter, so no response cache can answer it.
    """
    text = json.dumps(body) if body else ""
    headers = f"Host: x\r\nContent-Type: application/json\r\nContent-Length: {len(text)}\r\n"
    headers += f"X-Auth-Token: {made.session.headers['X-Auth-Token']}\r\nX-OpenStack-Nova-API-Version: "

    def request() -> bytes:
        number = next(made.request_numbers)
        unique = f"{'&' if '?' in path else '?'}unused={number}" if method == "GET" else ""
        return f"{method} {path}{unique} HTTP/1.1\r\n{headers}2.37\r\n\r\n{text}".encode()

    def client() -> int:
        count = 0
        with socket.create_connection(("127.0.0.1", int(made.url.rpartition(":")[2]))) as connection:
            while time.monotonic() < began + seconds:
                connection.sendall(request())
                head, _, first = connection.recv(1 << 18).partition(b"\r\n\r\n")
                if not head.startswith(b"HTTP/1.1 2"):
                    raise SystemExit(f"{method} {path}: {head[:40]!r}")
                left = int(re.search(rb"Content-Length: (\d+)", head)[1]) - len(first)
                while left:
                    left -= len(connection.recv(left))
                count += 1
        return count

    began = time.monotonic()
    return sum(one.get() for one in [gevent.spawn(client) for _ in range(IN_FLIGHT)]) / (time.monotonic() - began)


def reads(folder: Path) -> Figures:
    rates = {}
    for _, workers in itertools.product(range(ROUNDS), (1, 2)):
        os.environ["NOVA0_API__API_WORKERS"] = str(workers)
        with cloud("--fake") as made:
            made.crowd(99)
            one = made.boot("shown")
            made.active_after("last")
            fixed = rate(made, "GET", "/v2.1/")
            for name, (path, share) in READS.items():
                found = rate(made, "GET", path.format(one))
                if workers == 2:
                    yield f"{name}: throughput of two workers, relative to one", "≥ 1.4", found / rates[name]
                    continue
                rates[name] = found
                yield f"{name}, requests/s", "", found
                yield f"{name}, relative to the version document", f"≥ {share}" if share else "", found / fixed
            if workers == 1:
                yield "version document, requests/s", "", fixed
                add_user(made, "chosen")  # The generated password of demo has a cheaper hash.
                body = login("chosen", "demo", PASSWORD)
                began, spent_s = time.monotonic(), processor_s(made.pid("controller"))
                tokens = rate(made, "POST", "/identity/v3/auth/tokens", body) * (time.monotonic() - began)
                per_core = tokens / (processor_s(made.pid("controller")) - spent_s)
                yield "password logins per CPU second", "≥ 25", per_core
                body["auth"]["identity"] = {"methods": ["token"], "token": {"id": made.session.headers["X-Auth-Token"]}}
                yield "token logins per second", "≥ 500", rate(made, "POST", "/identity/v3/auth/tokens", body)


def add_user(made: Cloud, name: str) -> None:
    """Create a member of the project demo."""

    def request(method: str, path: str, **body: object) -> Any:
        headers = {"X-Auth-Token": made.admin_token}
        response = made.session.request(method, f"{made.url}/identity/v3{path}", json=body or None, headers=headers)
        response.raise_for_status()
        return response.content and response.json()

    user = request("POST", "/users", user={"name": name, "password": PASSWORD})["user"]
    [project], [role] = request("GET", "/projects?name=demo")["projects"], request("GET", "/roles?name=member")["roles"]
    request("PUT", f"/projects/{project['id']}/users/{user['id']}/roles/{role['id']}")


def crowded(folder: Path) -> Figures:
    """In turns on two clouds. The crowd is of 20 projects, with no quota; new servers go to a host that answers."""
    with ExitStack() as ended:
        clouds = []
        for servers, hosts, projects in ((100, 1, 1), (10_000, 1000, 20)):
            place = folder / str(servers)
            place.mkdir()
            store = stores.open_store(place / "store.sqlite")
            bootstrap(store, PASSWORD)
            store.write(seed_flavors)
            store.close()
            names = [f"host{number}" for number in range(hosts)]
            fill(stores.location(place / "store.sqlite"), servers=servers, hosts=names, projects=projects)
            made = ended.enter_context(served(place / "store.sqlite", place))
            ScriptedHost(made.net, "lab1", memory_mb=1 << 20).join()
            unlimited = {"quota_set": dict.fromkeys(("instances", "cores", "ram"), 1 << 30)}
            made.admin.put(f"/v2.1/os-quota-sets/{made.demo.project_id}", unlimited)
            clouds.append(made.demo)
        for _ in range(CROWD_ROUNDS):
            few, many = map(_times_ms, clouds)
            for name, taken in many.items():
                yield (
                    f"{name}: time with 10,000 servers on 1,000 hosts, relative to 100 on one",
                    "≤ 1.3",
                    taken / few[name],
                )


def _times_ms(demo) -> dict[str, float]:
    image, answers = demo.get("/image/v2/images?limit=1").json()["images"][0]["id"], []
    body = {"server": {"name": "s", "imageRef": image, "flavorRef": "1"}}
    times = {"create a server": timed_ms(lambda: answers.append(demo.post("/v2.1/servers", body)))}
    if not answers[0].ok:
        raise SystemExit(f"a boot: {answers[0].text}")
    path = f"/v2.1/servers/{answers[0].json()['server']['id']}"
    if '"ACTIVE"' not in demo.get(path).text:
        raise SystemExit("a boot timed out: is the machine idle?")
    times["show a server"] = timed_ms(demo.get, path)
    times["list 100 servers"] = timed_ms(demo.get, "/v2.1/servers/detail?limit=100")
    times["delete a server"] = timed_ms(demo.delete, path)
    while demo.get(path).ok:
        gevent.sleep(0.01)  # polling, as a client does
    return times


def main() -> None:
    parts = {part.__name__: part for part in (reads, crowded)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=parts)
    only = parser.parse_args().only
    figures: dict[tuple[str, str], list[float]] = defaultdict(list)
    for name in [only] if only else parts:
        print(name, file=sys.stderr)
        with tempfile.TemporaryDirectory(prefix="nova0-bench-") as folder:
            for what, goal, value in parts[name](Path(folder)):
                figures[what, goal].append(value)
    lines = [f"{measured()}: medians.", "", "| | goal | measured |", "|---|---|---|"]
    lines += [f"| {what} | {goal} | {float(f'{median(values):.3g}'):,g} |" for (what, goal), values in figures.items()]
    print("\n".join(lines))
    if not only:
        save_report("api", "\n".join(lines))


if __name__ == "__main__":
    main()
