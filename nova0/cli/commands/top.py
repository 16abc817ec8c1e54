"""Show live statistics for every node: load, call and cast rates, latency, traffic and lost messages.

The command works on any cluster member, even while the controller is down. Press Ctrl-C to exit.

CALLS/S counts calls that the node served, and SENT/S calls that it made. P50 and P99 are the latencies of calls served
since the last refresh. GAPS and RECONN are totals since the node started. Internal mesh calls, including this command's
queries, count toward bytes but not toward calls or latencies.

Each refresh queries every node. On a host, this opens a connection to each node, which is closed a minute after the
command exits.

With --servers, the command shows the CPU, memory, used space, disk I/O and traffic of the running servers instead. It
needs the controller, which samples them once a minute by default. Servers in cells are omitted: use `nova0 show`.

Example:
    $ nova0 top --sort calls
    $ nova0 top --once
    NODE             STATUS  LOAD  CALLS/S  SENT/S   P50      P99      BYTES/S
    lab1/controller  up      0     2.0      41.0     0.40 ms  0.90 ms  8.1 KiB
    $ nova0 top --servers --once
    NAME  CPU   MEMORY     SPACE                       READ/S  WRITE/S   RECEIVE/S  SEND/S
    web   12 %  310.0 MiB  2.1 GiB of 9.8 GiB (21 %)   0 B     41.0 KiB  1.2 KiB    88.3 KiB
    $ nova0 top --json --count 5 | jq '.nodes[].calls_per_s'
"""

import argparse
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from nova0.cli import number

JSON = True
SORTS = {
    "node": "node", "status": "status", "load": "load", "calls": "calls_per_s", "asked": "asked_per_s",
    "casts": "casts_per_s", "p50": "p50_ms", "p99": "p99_ms", "bytes": "bytes_per_s", "gaps": "gaps",
    "reconnects": "reconnects",
}  # fmt: skip
COLUMNS = ["NODE", "STATUS", "ROLE", "ADDRESS", "VERSION", "LOAD", "CALLS/S", "SENT/S", "CASTS/S", "P50", "P99",
           "BYTES/S", "GAPS", "RECONN"]  # fmt: skip
LEAST = ["VERSION", "ROLE", "RECONN", "GAPS", "ADDRESS", "CASTS/S", "BYTES/S", "P50", "SENT/S", "LOAD", "P99"]
SERVER_SORTS = ("name", "cpu", "memory", "space", "disk", "network")
SERVERS_INTERVAL_S = 10.0
FIRST_S = 1.0  # the first rates are taken over


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--servers", action="store_true", help="show the resource usage of servers instead of nodes")
    parser.add_argument("--all", action="store_true", help="with --servers, include all projects (admin only)")
    parser.add_argument("--once", action="store_true", help="print one table and exit")
    parser.add_argument("--count", type=number.whole(1), metavar="N", help="exit after N refreshes")
    parser.add_argument(
        "--interval",
        type=number.real(0.1, 3600),
        metavar="S",
        help="seconds between refreshes (default: 1, or 10 with --servers)",
    )
    parser.add_argument(
        "--sort",
        choices=[*SORTS, *SERVER_SORTS],
        metavar="BY",
        help=f"sort column, largest first: {', '.join(SORTS)} (default: node); with --servers: "
        f"{', '.join(SERVER_SORTS)} (default: cpu)",
    )


def run(args: argparse.Namespace) -> int:
    from nova0.cli import terminal
    from nova0.cli.failure import Failure
    from nova0.cli.machine import mesh_door

    most, sort = 1 if args.once else args.count, args.sort or ("cpu" if args.servers else "node")
    if args.servers != (sort in SERVER_SORTS):
        raise Failure(f"--sort {sort} {'does not work with' if args.servers else 'requires'} --servers")
    if args.all and not args.servers:
        raise Failure("--all requires --servers")
    if most is None:
        terminal.stop_when_unread()
    with suppress(KeyboardInterrupt):  # This is the way to end the command.
        if args.servers:
            _servers(args, most, sort)
        else:
            with mesh_door.local_node(args) as node:
                tables = refreshes(node, args.interval or 1.0, most, sort)
                _show(tables, args, _print_nodes, partial(picture, sort=sort))
    return 0


def _servers(args: argparse.Namespace, most: int | None, sort: str) -> None:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.output import counted, show_table
    from nova0.cli.servers import host_view
    from nova0.cli.servers import resource_usage as usage

    cloud = host_view.with_host_names(Cloud.of(args)) if args.all else Cloud.of(args)
    if args.all and not cloud.is_admin:
        raise Failure("--all requires the admin role: set OS_CLOUD=nova0-admin on the controller")

    columns = [*usage.COLUMNS, *["PROJECT"] * args.all]

    def rows(table: dict[str, Any]) -> list[list[str]]:
        return [[*usage.cells(one), *([one["project"]] if args.all else [])] for one in table["servers"]]

    def print_table(table: dict[str, Any]) -> None:
        empty = "no running server has a sample yet: see `nova0 ps`, or try again in a minute"
        show_table(columns, rows(table), empty=empty, least=usage.LEAST)

    def draw(table: dict[str, Any]) -> list[str]:
        title = f"{counted(len(table['servers']), 'running server')}  sorted by {sort}"
        return _fitted(title, columns, rows(table), usage.LEAST)

    _show(usage.tables(cloud, args.all, args.interval or SERVERS_INTERVAL_S, most, sort), args, print_table, draw)


def refreshes(node: Any, interval_s: float, most: int | None, sort: str) -> Any:
    """One table after the other: {"at", "from", "nodes": [row]}; the first after FIRST_S."""
    before = _totals(node, interval_s)
    due = time.monotonic() + min(FIRST_S, interval_s)
    shown = 0
    while most is None or shown < most:
        time.sleep(max(0.0, due - time.monotonic()))  # a refresh each interval
        due = max(due + interval_s, time.monotonic())
        members = node.members()
        after = _totals(node, interval_s)
        rows = [row_or_why(member, before.get(member["node"]), after.get(member["node"], {})) for member in members]
        yield {"at": time.time(), "from": members[0]["node"], "nodes": sort_rows(rows, sort)}
        before = {name: new if new.get("answer") else before.get(name, new) for name, new in after.items()}
        shown += 1


def _totals(node: Any, interval_s: float) -> dict[str, Any]:
    timeout_s = min(5.0, max(0.5, interval_s * 0.8))
    return {answer["node"]: answer for answer in node.ask("everyone", method="totals", timeout_s=timeout_s)}


def row_or_why(member: dict[str, Any], before: dict[str, Any] | None, after: dict[str, Any]) -> dict[str, Any]:
    """`row`; of a node whose numbers make no sense only who it is: the others are shown all the same."""
    try:
        return row(member, before, after)
    except (ValueError, TypeError, ArithmeticError, LookupError) as error:
        return row(member, None, {"error": f"invalid metrics: {error}"})


def row(member: dict[str, Any], before: dict[str, Any] | None, after: dict[str, Any]) -> dict[str, Any]:
    """What one node did between two tellings; numbers are None where it did not answer."""
    from nova0.metrics import quantile

    made: dict[str, Any] = {
        "node": member["node"],
        "status": member["status"],
        "roles": member["roles"],
        "address": member["address"],
        "version": member["version"],
        "load": member["load"],
        "detail": member.get("detail") or "",
        "error": after.get("error"),
        **dict.fromkeys(
            ("calls_per_s", "asked_per_s", "failed_per_s", "casts_per_s", "bytes_per_s", "p50_ms", "p99_ms",
             "asked_p50_ms", "asked_p99_ms", "gaps", "reconnects", "stalls", "up_s")
        ),
    }  # fmt: skip
    new, old = after.get("answer"), (before or {}).get("answer")
    if new is None:
        return made
    made |= {name: new[name] for name in ("load", "gaps", "reconnects", "stalls", "up_s")}
    if old is None or new["up_s"] < old["up_s"] or new["at_s"] <= old["at_s"]:
        return made  # first seen, or restarted: rates come with the next refresh

    took_s = new["at_s"] - old["at_s"]

    def rate(*names: str) -> float:
        return round(sum(new[name] - old[name] for name in names) / took_s, 1)

    made |= {
        "calls_per_s": rate("answered"),
        "asked_per_s": rate("asked"),
        "failed_per_s": rate("failed"),
        "casts_per_s": rate("casts_sent", "casts_heard"),
        "bytes_per_s": rate("bytes_in", "bytes_out"),
    }
    for name, of in (("", "buckets"), ("asked_", "asked_buckets")):
        buckets = [n - o for n, o in zip(new[of], old[of], strict=True)]
        for share, label in ((0.5, "p50"), (0.99, "p99")):
            seconds = quantile(buckets, share)
            made[f"{name}{label}_ms"] = None if seconds is None else round(seconds * 1000, 3)
    return made


def sort_rows(rows: list[dict[str, Any]], by: str) -> list[dict[str, Any]]:
    rows = sorted(rows, key=lambda row: row["node"])
    if by == "status":
        return sorted(rows, key=lambda row: row["status"])
    if by != "node":
        rows.sort(key=lambda row: -1.0 if row[SORTS[by]] is None else row[SORTS[by]], reverse=True)
    return rows


def _print_nodes(table: dict[str, Any]) -> None:
    from nova0.cli.output import show_table

    show_table(COLUMNS, [cells(one) for one in table["nodes"]], least=LEAST)


def _show(
    tables: Any, args: argparse.Namespace, print_table: Callable[[Any], None], draw: Callable[[Any], list[str]]
) -> None:
    import json
    import sys

    if args.json:
        for table in tables:
            print(json.dumps(table, ensure_ascii=False), flush=True)
    elif args.once or not sys.stdout.isatty():
        for shown, table in enumerate(tables):
            if shown:
                print()
            print_table(table)
            sys.stdout.flush()
    else:
        from nova0.cli import terminal

        out = terminal.raw(sys.stdout)
        print("\033[?1049h\033[?25l", end="", file=out)  # a screen of its own, without a cursor
        try:
            for table in tables:
                print("\033[H" + "".join(f"{line}\033[K\n" for line in draw(table)) + "\033[J", end="",
                      file=out, flush=True)  # fmt: skip
        finally:
            print("\033[?25h\033[?1049l", end="", file=out, flush=True)


def cells(row: dict[str, Any]) -> list[str]:
    from nova0.cli.output import size

    def number(name: str) -> str:
        return "-" if row[name] is None else str(row[name])

    def milliseconds(name: str) -> str:
        value = row[name]
        if value is None:
            return "-"
        return f"{value / 1000:.1f} s" if value >= 1000 else f"{value:.1f} ms" if value >= 1 else f"{value:.2f} ms"

    return [
        row["node"], row["status"], " ".join(row["roles"]), row["address"], row["version"], number("load"),
        number("calls_per_s"), number("asked_per_s"), number("casts_per_s"), milliseconds("p50_ms"),
        milliseconds("p99_ms"), size(row["bytes_per_s"]), number("gaps"), number("reconnects"),
    ]  # fmt: skip


def picture(table: dict[str, Any], sort: str) -> list[str]:
    """What fits the terminal: a line of what is shown, then the nodes."""
    from collections import Counter

    rows = table["nodes"]
    counted = Counter(row["status"] for row in rows)
    statuses = ", ".join(f"{count} {status}" for status, count in sorted(counted.items()))
    title = f"from {table['from']}  {len(rows)} nodes: {statuses}  sorted by {sort}"
    return _fitted(title, COLUMNS, [cells(row) for row in rows], LEAST)


def _fitted(title: str, columns: list[str], rows: list[list[str]], least: list[str]) -> list[str]:
    """Return a title line and as much of a table as fits the terminal."""
    from nova0.cli import terminal
    from nova0.cli.table import Table, has_colours, width

    head = terminal.cell(f"nova0 top  {time.strftime('%H:%M:%S')}  {title}")
    while width(head) > terminal.columns():
        head = head[:-1]
    shown = Table(columns, [[terminal.cell(value) for value in row] for row in rows], terminal.columns(), least)
    lines = [head, "", *shown.lines(coloured=has_colours())]
    if shown.left_out:
        lines.insert(1, f"hidden columns: {', '.join(shown.left_out)}")
    room = terminal.rows() - 1
    return lines if len(lines) <= room else [*lines[: room - 1], f"... {len(lines) - room + 1} more: `--sort`"]
