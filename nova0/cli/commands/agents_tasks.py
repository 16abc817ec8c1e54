"""List each node's periodic tasks, with their interval and the time, duration and result of the last run.

Example:
    $ nova0 agents tasks lab1/controller
    NODE             TASK                      INTERVAL  LAST      DURATION  RESULT
    lab1/controller  poll_unconfirmed_resizes  60 s      12 s ago  1.2 ms    1 due
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("node", nargs="?", metavar="NODE", help="node or host name (default: all nodes that are up)")


def run(args: argparse.Namespace) -> Result:
    import msgspec

    from nova0.cli import terminal
    from nova0.cli.failure import Failure
    from nova0.cli.machine import mesh_door
    from nova0.mesh.errors import MeshError
    from nova0.mesh.mesh_api import TaskReport

    tasks, code = [], 0
    with mesh_door.local_node(args) as node:
        wanted = [
            one["node"]
            for one in node.members()
            if (args.node in (one["node"], one["host"]) if args.node else one["status"] == "up")
        ]
        if not wanted:
            raise Failure(f"unknown node {args.node!r}: `nova0 agents` lists the nodes")
        for name in sorted(wanted):
            try:
                answer = msgspec.convert(node.call(name, "tasks", timeout_s=10), list[TaskReport])
                tasks += [{"node": name, **msgspec.to_builtins(task)} for task in answer]
            except (MeshError, msgspec.ValidationError) as error:  # one node must not hide the others
                terminal.complain(f"{name}: {error}")
                code = 1
    rows = [
        [one["node"], one["name"], f"{one['every_s']:g} s"]
        + (
            ["not yet", "-", "-"]
            if one["ago_s"] is None
            else [f"{one['ago_s']:.0f} s ago", f"{one['took_s'] * 1000:.1f} ms", one["result"]]
        )
        for one in tasks
    ]
    return Result(tasks, Rows(["NODE", "TASK", "INTERVAL", "LAST", "DURATION", "RESULT"], rows), code=code)
