"""Show each agent's RPC methods, with argument types and units, allowed callers and timeouts.

Example:
    $ nova0 agents describe conductor
    conductor: call  may_start(uuid: str, generation: int) -> int   [host; short: 10 s, 5 s idle]
        Units: result in milliseconds.
        ...
    $ nova0 agents describe user/hello --json
"""

import argparse
from typing import Any

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "topic",
        nargs="?",
        metavar="AGENT",
        help="show only this agent: a topic, or TOPIC@HOST or HOST/PROCESS of a running agent",
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.surfaces import described, timeouts
    from nova0.cli.terminal import cell

    found = described()
    if args.topic in found:
        found = {args.topic: found[args.topic]}
    elif args.topic:  # no agent of nova0's own: ask the one that runs
        found = live(args)

    def print_text() -> None:
        for topic in sorted(found):
            for method in found[topic]:
                allow = ", ".join(method["allow"])
                print(cell(f"{topic}: {method['kind']}  {method['signature']}   [{allow}; {timeouts(method)}]"))
                units = {
                    **method.get("units", {}),
                    **({"result": unit} if (unit := method.get("returns_unit")) else {}),
                }
                if units:
                    print(cell(f"    Units: {', '.join(f'{name} in {unit}' for name, unit in units.items())}."))
                for line in method["doc"].splitlines():
                    print(f"    {line}".rstrip())

    return Result(found, print_text)


def live(args: argparse.Namespace) -> dict[str, list[dict[str, Any]]]:
    """What a running node says of its agents: those of another version, and users' own."""
    from nova0.cli.machine import mesh_door

    with mesh_door.local_node(args) as node:
        rows = node.describe(mesh_door.agent_name(args.topic))
    found: dict[str, list[dict[str, Any]]] = {}
    for row in rows:
        inner = ", ".join(f"{name}: {kind}" for name, kind in row["arguments"].items())
        earlier = {"signature": f"{row['method']}({inner}) -> {row['returns']}"}  # nodes of 0.1.0 say none
        found.setdefault(row["agent"], []).append({"name": row["method"], **earlier, **row})
    return found
