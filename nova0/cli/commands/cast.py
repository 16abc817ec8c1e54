"""Send a one-way message to a topic's agents, on all hosts or on one.

Example:
    $ nova0 cast user/greeter hello name=lab1
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("agent", metavar="AGENT", help="TOPIC (all hosts) or TOPIC@HOST")
    parser.add_argument("method", metavar="METHOD", help="method name (see `nova0 agents describe`)")
    parser.add_argument("arguments", nargs="*", metavar="key=value", help="method arguments")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.machine import mesh_door

    agent = mesh_door.agent_name(args.agent)
    values = mesh_door.arguments(args.arguments)
    with mesh_door.local_node(args) as node:
        values |= mesh_door.declared_strings(node, agent, args.method, args.arguments)
        node.cast(agent, args.method, values)
    return Result({"sent": args.method, "to": agent}, f"sent {args.method} to {args.agent}")
