"""Show the connections between nodes.

All nodes are queried in parallel, and nodes that do not respond are marked. An arrow points from the node that opened
the connection to its peer. A double arrow means that both nodes opened one.

Example:
    $ nova0 mesh graph
    lab1/controller (controller)
      <-> lab2/host
    lab2/host (host)
      <-> lab1/controller
      --> lab3/host  broken: connection lost
    lab3/host (host): unreachable: lab3/host is down: stopped
    $ nova0 mesh graph --dot | dot -Tsvg > mesh.svg
    $ nova0 mesh graph --png mesh.png
"""

import argparse
from typing import Any

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    form = parser.add_mutually_exclusive_group()
    form.add_argument("--dot", action="store_true", help="print the graph in Graphviz DOT format")
    form.add_argument("--png", metavar="FILE", help="write a PNG image to FILE; requires Graphviz's `dot`")
    parser.add_argument(
        "--timeout", type=number.real(0.1), default=5.0, metavar="S", help="timeout in seconds (default: 5)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.failure import Failure
    from nova0.cli.machine import mesh_door

    if args.json and (args.dot or args.png):
        raise Failure("use only one of --json, --dot and --png", code=2)
    if args.png:
        _drawer()  # said before anybody is asked
    with mesh_door.local_node(args) as node:
        seen = graph(node.members(), node.ask("everyone", method="links", timeout_s=args.timeout))

    def print_text() -> None:
        if args.dot:
            print(dot(seen))
        elif args.png:
            draw(dot(seen), args.png)
            print(args.png)
        else:
            print(text(seen))

    return Result(seen, print_text)


def graph(members: list[dict[str, Any]], reports: list[dict[str, Any]]) -> dict[str, Any]:
    """{"nodes": [{node, status, roles, answers, error}], "links": [{from, to, up, listens, waiting, trouble}]}."""
    answers = {one["node"]: one for one in reports}
    nodes = [
        {
            "node": member["node"],
            "status": member["status"],
            "roles": member["roles"],
            "answers": answers.get(member["node"], {}).get("answer") is not None,
            "error": answers.get(member["node"], {}).get("error"),
        }
        for member in sorted(members, key=lambda member: member["node"])
    ]
    links = [
        {
            "from": one["node"],
            "to": link["node"],
            "up": link["up"],
            "listens": link["listens"],
            "waiting": link["waiting"],
            "trouble": link["trouble"],
        }
        for one in sorted(reports, key=lambda one: one["node"])
        for link in sorted(one["answer"] or [], key=lambda link: link["node"])
    ]
    return {"nodes": nodes, "links": links}


def text(seen: dict[str, Any]) -> str:
    """For people: each node with its links, a line each whatever a node said."""
    from nova0.cli.terminal import cell

    up = {(link["from"], link["to"]) for link in seen["links"] if link["up"]}
    lines = []
    for node in seen["nodes"]:
        name = node["node"]
        silent = "" if node["answers"] else f": unreachable: {node['error'] or node['status']}"
        lines.append(f"{name} ({' '.join(node['roles'])}){silent}")
        towards = {link["to"]: link for link in seen["links"] if link["from"] == name}
        for other in sorted(towards.keys() | {a for a, b in up if b == name}):
            link = towards.get(other)
            if link is not None and not link["up"]:
                lines.append(f"  --> {other}  broken: {link['trouble']}")
            arrow = f"{'<' if (other, name) in up else '-'}-{'>' if (name, other) in up else '-'}"
            if arrow != "---":
                lines.append(f"  {arrow} {other}")
    return "\n".join(cell(line) for line in lines)


_FILLS = {"up": "palegreen", "suspect": "khaki", "down": "lightcoral", "left": "lightgrey", "unknown": "white"}


def dot(seen: dict[str, Any]) -> str:
    """In Graphviz's language; broken links are red and dashed, nodes that do not answer dashed."""
    up = {(link["from"], link["to"]) for link in seen["links"] if link["up"]}
    lines = ["digraph mesh {", "  node [shape=box, style=filled, fontname=Helvetica];", "  edge [arrowsize=0.6];"]
    for node in seen["nodes"]:
        style = "filled" if node["answers"] else "filled,dashed"
        label = f"{_escaped(node['node'])}\\n{_escaped(' '.join(node['roles']))}"
        label += "" if node["answers"] else "\\nunreachable"
        lines.append(
            f'  {_quoted(node["node"])} [label="{label}", style={_quoted(style)}, '
            f"fillcolor={_FILLS.get(node['status'], 'white')}];"
        )
    for link in seen["links"]:
        pair = (link["from"], link["to"])
        edge = f"  {_quoted(pair[0])} -> {_quoted(pair[1])}"
        if not link["up"]:
            lines.append(f"{edge} [color=red, style=dashed];")
        elif pair[::-1] not in up:
            lines.append(f"{edge};")
        elif pair[0] < pair[1]:
            lines.append(f"{edge} [dir=both];")
    return "\n".join([*lines, "}"])


def _quoted(name: str) -> str:
    return f'"{_escaped(name)}"'


def _escaped(name: str) -> str:
    """As it stands between quotes, where a backslash at the end would take the closing one with it."""
    from nova0.cli.terminal import cell

    return cell(name).replace("\\", "\\\\").replace('"', '\\"')


def _drawer() -> str:
    import shutil

    from nova0.cli.failure import Failure

    found = shutil.which("dot")
    if found is None:
        from nova0.system.packages import install_hint

        raise Failure(f"--png needs Graphviz, which is not installed: {install_hint('graphviz')}, or use --dot")
    return found


def draw(program: str, path: str) -> None:
    """Run Graphviz; the file appears whole or not at all. Raises Failure with what it said."""
    import os
    import subprocess

    from nova0.cli.failure import Failure

    beside = f"{path}.new"
    done = subprocess.run([_drawer(), "-Tpng", "-o", beside], input=program, capture_output=True, text=True)
    if done.returncode != 0:
        if os.path.exists(beside):
            os.unlink(beside)
        raise Failure(f"{path}: dot failed: {done.stderr.strip() or done.returncode}")
    os.replace(beside, path)
