"""Show the live migrations that would even out the hosts' load, and run them after confirmation.

A host's load is the higher of its measured CPU and memory use. Locked servers and members of server groups are not
moved. Without a terminal and without --yes, the command only prints the plan. It stops at the first failed migration,
and requires the admin role.

Example:
    $ nova0 rebalance
    HOST  CPU           MEMORY
    lab1  85 % -> 45 %  70 % -> 40 %
    lab2  5 % -> 45 %   10 % -> 40 %
    move web from lab1 to lab2
    Run 1 live migration? [y/N] y
    web is on lab2
"""

import argparse
from typing import Any

from nova0.cli import number
from nova0.cli.output import Result, counted, say, show_table

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--threshold",
        type=number.whole(1, 100),
        default=10,
        metavar="PERCENT",
        help="ignore load differences below this many percentage points (default: 10)",
    )
    parser.add_argument("--yes", action="store_true", help="migrate without asking for confirmation")
    parser.set_defaults(no_wait=False)


def run(args: argparse.Namespace) -> int:
    import sys

    from nova0.cli import asking
    from nova0.cli.failure import Failure
    from nova0.cli.operations import moving
    from nova0.cli.servers import host_dependencies

    cloud = moving.administrator(args)
    plan = cloud.post("nova0", "/schedule/rebalance", {"threshold_percent": args.threshold})
    moves = plan["moves"] = [move | {"done": False} for move in plan["moves"]]
    if not args.json:
        _print_plan(plan)
    can_ask = bool(moves) and not args.json and sys.stdin.isatty()
    is_confirmed = args.yes or (can_ask and asking.agrees(f"Run {counted(len(moves), 'live migration')}?"))
    try:
        for move in moves if is_confirmed else ():
            server = moving.shown(cloud, move["server_id"])
            if server[moving.HOST] != move["source"]:
                raise Failure(f"{server['name']} has moved since the measurement: run `nova0 rebalance` again")
            moving.live(cloud, args, server, move["destination"])
            move["done"] = True
            if not args.json:
                say(f"{server['name']} is on {move['destination']}")
            host_dependencies.warn(cloud, server["id"])
    finally:
        Result(plan).show(args.json)  # After an error too, the JSON output says which servers have moved.
    if moves and not is_confirmed and not args.json:
        say("nothing was moved: confirm with `nova0 rebalance --yes`")
    return 0


def _print_plan(plan: dict[str, Any]) -> None:
    def change(host: dict[str, Any], key: str) -> str:
        return " -> ".join(dict.fromkeys(f"{host[when][key]:.0f} %" for when in ("before", "after")))

    rows = [[one["name"], change(one, "cpu_percent"), change(one, "memory_percent")] for one in plan["hosts"]]
    show_table(["HOST", "CPU", "MEMORY"], rows, empty="no enabled host could be measured: see `nova0 hosts`")
    for move in plan["moves"]:
        say(f"move {move['server_name']} from {move['source']} to {move['destination']}")
    if rows and not plan["moves"]:
        say("no migration would make the load more even")
