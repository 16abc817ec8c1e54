"""The store on SQLite and on PostgreSQL: pages, a commit beside a list, a boot's statements, API workers.

It saves its report in build/bench; with `--only PART` (pages, statements, clouds) it only prints. PostgreSQL runs on
this machine and syncs every commit, as SQLite does.
"""

# ruff: noqa: E402
from __future__ import annotations

from gevent import monkey

monkey.patch_all()

import argparse
import itertools
import os
import socket
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from statistics import median

import gevent
from cloud import ROOT, Cloud, cloud
from reports import measured, save_report

sys.path[:0] = [str(ROOT), str(ROOT / "tests/api")]

from served import login, served
from test_budget import Crowd, crowd_of

from nova0.controller.db.compute_tables import ActionRow
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.sql.connection import DATABASE
from tests import stores
from tests.postgresql import children
from tests.unit.conductor.conftest import ScriptedHost

ROUNDS, PAGE_ROUNDS, BOOTS, IN_FLIGHT, LOAD_S = 3, 60, 50, 16, 4
RELATIVE = ", relative to SQLite"  # The cloud and api benchmarks report the absolute values of these rows.
PAGES = {
    "servers": "/v2.1/servers/detail",
    "ports": "/network/v2.0/ports",
    "images": "/image/v2/images",
    "instanceActions": "/v2.1/servers/{}/os-instance-actions",
}
Figures = Iterator[tuple[str, str, float]]  # what, its goal, one measurement


def timed_ms(function, *args) -> float:
    began = time.perf_counter()
    function(*args)
    return (time.perf_counter() - began) * 1000


def crowd_with(folder: Path, count: int) -> Crowd:
    """Return a cloud in which the project demo has `count` rows in each of PAGES."""
    crowd = crowd_of(folder, count, 1, 1, images=count)
    crowd.store.write(ActionRow.update(instance_uuid=crowd.servers[0]).execute)
    crowd.store.maintain(lambda: DATABASE.update_statistics())
    crowd.ask("POST", "/identity/v3/auth/tokens", login("demo", "demo"))
    return crowd


def pages(folder: Path) -> Figures:
    few, many = crowd_with(folder / "few", 100), crowd_with(folder / "many", 10_000)
    with closing(few.store), closing(many.store):
        for _, (name, path) in itertools.product(range(PAGE_ROUNDS), PAGES.items()):
            short, long = (timed_ms(one.ask, "GET", path.format(one.servers[0]) + "?limit=100") for one in (few, many))
            yield f"time to list 100 of 10,000 {name}, relative to 100 of 100", "≤ 1.3", long / short

        def commit_ms() -> float:
            gevent.sleep(0.01)  # most of the time is the list's
            return timed_ms(many.store.write, lambda: FactRow.change({"name": "bench"}, value=time.time()))

        many.store.write(lambda: FactRow.put(name="bench", value=0))
        for _ in range(ROUNDS):
            for _ in range(50):
                yield "commit on an idle database, ms", "", commit_ms()
            listing = gevent.spawn(many.ask, "GET", "/network/v2.0/ports")
            while not listing.ready():
                yield "commit during a list of 10,000 ports, ms", "< 2", commit_ms()


def statements(folder: Path) -> Figures:
    """From POST to ACTIVE with one port; the client's own looks are not counted."""
    crowd_with(folder, 1).store.close()
    with served(folder / "store.sqlite", folder) as made:
        ScriptedHost(made.net, "lab1", memory_mb=1 << 20).join()
        image = made.demo.get("/image/v2/images").json()["images"][0]["id"]
        for _ in range(7):
            sent, mark = made.store.statements(), made.store.commit_mark()
            answer = made.demo.post("/v2.1/servers", {"server": {"name": "s", "imageRef": image, "flavorRef": "1"}})
            gevent.sleep(0.4)  # a look would be counted
            yield "statements per boot", "", made.store.statements() - sent
            yield "commits per boot", "", made.store.commit_mark() - mark
            if '"ACTIVE"' not in made.demo.get(f"/v2.1/servers/{answer.json()['server']['id']}").text:
                raise SystemExit("a boot timed out: is the machine idle?")


def processor_s(pid: int) -> float:
    own = sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}").glob("task/*/schedstat")) / 1e9
    return own + sum(map(processor_s, children(pid)))


def lists(made: Cloud) -> int:
    """How many are answered in LOAD_S."""
    asked = f"GET /v2.1/servers?limit=20 HTTP/1.1\r\nHost: x\r\nX-Auth-Token: {made.session.headers['X-Auth-Token']}"
    end = time.monotonic() + LOAD_S

    def client() -> int:
        count = 0
        with socket.create_connection(("127.0.0.1", int(made.url.rpartition(":")[2]))) as connection:
            while time.monotonic() < end:
                connection.sendall(f"{asked}\r\n\r\n".encode())
                answer = b""
                while not answer.endswith(b"}"):
                    answer += connection.recv(1 << 16) or b"}"
                count += answer.startswith(b"HTTP/1.1 200")
        return count

    return sum(one.get() for one in [gevent.spawn(client) for _ in range(IN_FLIGHT)])


def clouds(folder: Path) -> Figures:
    for turn, workers in itertools.product(range(ROUNDS), (0, 1, 2)):
        os.environ.pop("NOVA0_STORE", None)
        os.environ.update(stores.options(stores.location(folder / f"{turn}-{workers}", template="template0")))
        os.environ["NOVA0_API__API_WORKERS"] = str(workers)
        with cloud("--fake") as made:
            if not workers:
                yield "`nova0 up` to the first API response", "", made.first_call_s
                yield "POST to ACTIVE", "", median(made.active_after("one") for _ in range(BOOTS)) * 1000
                yield "memory of a controller (PSS)", "", made.pss_mib("controller")
            yield f"api_workers = {workers}: boots/s", "", made.crowd(2 * BOOTS)
            before, count = processor_s(made.pid("controller")), lists(made)
            spent_ms = (processor_s(made.pid("controller")) - before) * 1000
            yield f"api_workers = {workers}: lists of 20 servers/s, {IN_FLIGHT} in flight", "", count / LOAD_S
            yield f"api_workers = {workers}: nova0 CPU time per list", "", spent_ms / count


def main() -> None:
    parts = {part.__name__: part for part in (pages, statements, clouds)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=parts)
    only = parser.parse_args().only
    stores.SETTINGS["fsync"] = "on"
    figures: dict[tuple[str, str], dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for name, kind in itertools.product([only] if only else parts, stores.KINDS):
        print(name, "on", kind, file=sys.stderr)
        os.environ["NOVA0_TEST_STORE"] = kind
        with tempfile.TemporaryDirectory(prefix="nova0-bench-") as folder:
            for what, goal, value in parts[name](Path(folder)):
                figures[what + RELATIVE * (name == "clouds"), goal][kind].append(value)
    lines = [f"{measured()}: medians.", "", "| | goal | SQLite | PostgreSQL |", "|---|---|---|---|"]
    for (what, goal), values in figures.items():
        unit = median(values["sqlite"]) if what.endswith(RELATIVE) else 1
        cells = (f"{float(f'{median(values[kind]) / unit:.3g}'):,g}" for kind in stores.KINDS)
        lines.append(f"| {what} | {goal} | {' | '.join(cells)} |")
    print("\n".join(lines))
    if not only:
        save_report("store", "\n".join(lines))


if __name__ == "__main__":
    main()
