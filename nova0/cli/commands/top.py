"""Show live statistics for every node: load, call and cast rates, latency, traffic and lost messages.

The command works on any cluster member, even while the controller is down. Press Ctrl-C to exit.

CALLS/S counts calls that the node served, and SENT/S calls that it made. P50 and P99 are the latencies of calls served
since the last refresh. GAPS and RECONN are totals since the node started. Internal mesh calls, including this command's
queries, count toward bytes but not toward calls or latencies.

Each refresh queries every node. On a host, this opens a connection to each node, which is closed a minute after the
command exits.

Example:
    $ nova0 top --sort calls
    $ nova0 top --once
    NODE             STATUS  LOAD  CALLS/S  SENT/S   P50      P99      BYTES/S
    lab1/controller  up      0     2.0      41.0     0.40 ms  0.90 ms  8.1 KiB
    $ nova0 top --json --count 5 | jq '.nodes[].calls_per_s'
"""

import argparse
import time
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
FIRST_S = 1.0  # the first rates are taken over


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--once", action="store_true", help="print one table and exit")
    parser.add_argument("--count", type=number.whole(1), metavar="N", help="exit after N refreshes")
    parser.add_argument(
        "--interval",
        type=number.real(0.1, 3600),
        default=1.0,
        metavar="S",
        help="seconds between refreshes (default: 1)",
    )
    parser.add_argument(
        "--sort",
        choices=list(SORTS),
        default="node",
        metavar="BY",
        help=f"sort column: {', '.join(SORTS)}; largest first (default: node)",
    )


def run(args: argparse.Namespace) -> int:
    from nova0.cli import terminal
    from nova0.cli.machine import mesh_door

    most = 1 if args.once else args.count
    if most is None:
        terminal.stop_when_unread()
    with mesh_door.local_node(args) as node:
        tables = refreshes(node, args.interval, most, args.sort)
        try:
            _show(tables, args)
        except KeyboardInterrupt:
            return 0  # the way to end it
    return 0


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


def _show(tables: Any, args: argparse.Namespace) -> None:
    import json
    import sys

    if args.json:
        for table in tables:
            print(json.dumps(table, ensure_ascii=False), flush=True)
    elif args.once or not sys.stdout.isatty():
        from nova0.cli.output import show_table

        for shown, table in enumerate(tables):
            if shown:
                print()
            show_table(COLUMNS, [cells(one) for one in table["nodes"]], least=LEAST)
            sys.stdout.flush()
    else:
        from nova0.cli import terminal

        out = terminal.raw(sys.stdout)
        print("\033[?1049h\033[?25l", end="", file=out)  # a screen of its own, without a cursor
        try:
            for table in tables:
                print("\033[H" + "".join(f"{line}\033[K\n" for line in picture(table, args.sort)) + "\033[J", end="",
                      file=out, flush=True)  # fmt: skip
        finally:
            print("\033[?25h\033[?1049l", end="", file=out, flush=True)


def cells(row: dict[str, Any]) -> list[str]:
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
        milliseconds("p99_ms"), _bytes(row["bytes_per_s"]), number("gaps"), number("reconnects"),
    ]  # fmt: skip


def _bytes(count: float | None) -> str:
    if count is None:
        return "-"
    for unit in ("B", "KiB", "MiB"):
        if count < 1024:
            return f"{count:.0f} {unit}" if unit == "B" else f"{count:.1f} {unit}"
        count /= 1024
    return f"{count:.1f} GiB"


def picture(table: dict[str, Any], sort: str) -> list[str]:
    """What fits the terminal: a line of what is shown, then the nodes."""
    from collections import Counter

    from nova0.cli import terminal
    from nova0.cli.table import Table, has_colours, width

    rows = table["nodes"]
    counted = Counter(row["status"] for row in rows)
    statuses = ", ".join(f"{count} {status}" for status, count in sorted(counted.items()))
    now = time.strftime("%H:%M:%S")
    head = terminal.cell(f"nova0 top  {now}  from {table['from']}  {len(rows)} nodes: {statuses}  sorted by {sort}")
    while width(head) > terminal.columns():
        head = head[:-1]
    shown = Table(COLUMNS, [[terminal.cell(value) for value in cells(row)] for row in rows], terminal.columns(), LEAST)
    lines = [head, "", *shown.lines(coloured=has_colours())]
    if shown.left_out:
        lines.insert(1, f"hidden columns: {', '.join(shown.left_out)}")
    room = terminal.rows() - 1
    return lines if len(lines) <= room else [*lines[: room - 1], f"... {len(lines) - room + 1} more: `--sort`"]
