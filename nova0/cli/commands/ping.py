"""Ping nodes over the mesh and show the round-trip times.

Example:
    $ nova0 ping lab2
    lab2/host  1.3 ms
    $ nova0 ping            # all nodes
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "node", nargs="?", metavar="NODE", help="node (lab2/host) or host (lab2) (default: all nodes that are up)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.failure import Failure
    from nova0.cli.machine import mesh_door
    from nova0.mesh.errors import MeshError

    results = []
    with mesh_door.local_node(args) as node:
        members = node.members()
        wanted = [m["node"] for m in members if args.node in (m["node"], m["host"])]
        if args.node is None:
            wanted = [m["node"] for m in members if m["status"] in ("up", "suspect", "unknown")]
        if not wanted:
            raise Failure(f"unknown node {args.node!r}: `nova0 agents` lists the nodes")
        for name in sorted(wanted):
            try:
                results.append({"node": name, "ms": round(node.ping(name)["ms"], 2), "error": None})
            except MeshError as error:  # one silent node must not hide the others
                results.append({"node": name, "ms": None, "error": error.message})
    rows = [[row["node"], f"{row['ms']} ms" if row["ms"] is not None else "-", row["error"]] for row in results]
    columns = ["NODE", "TIME", "ERROR"]
    return Result(results, Rows(columns, rows, below="ERROR"), code=1 if any(row["error"] for row in results) else 0)
