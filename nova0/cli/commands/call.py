"""Call an agent's RPC method and print the result.

Values are parsed as JSON if possible, and otherwise passed as strings. A parameter that is declared as `str` always
gets a string.

The agent checks the caller's role. A call from a host's command line has the role `member`, plus `self` if the agent
runs on the same machine. An operator key (`nova0 operator create`) grants the role `operator` on every host.

Example:
    $ nova0 call compute@lab1 inspect uuid=0d1c...
    $ nova0 call compute@lab1 host_state --json
"""

import argparse
import os

from nova0.cli import number
from nova0.cli.output import Result, show_json

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("agent", metavar="AGENT", help="TOPIC@HOST, HOST/PROCESS, or TOPIC for the least loaded agent")
    parser.add_argument("method", metavar="METHOD", help="method name (see `nova0 agents describe`)")
    parser.add_argument("arguments", nargs="*", metavar="key=value", help="method arguments")
    parser.add_argument(
        "--traceparent",
        metavar="T",
        default=os.environ.get("TRACEPARENT"),
        help="continue this trace (W3C Trace Context: 00-TRACE-SPAN-FLAGS); default: $TRACEPARENT",
    )
    parser.add_argument(
        "--as-operator", action="store_true", help="use the operator key in ~/.config/nova0/operator.key"
    )
    parser.add_argument("--key", metavar="FILE", help="use the operator key in this file")
    parser.add_argument(
        "--timeout", type=number.real(0.1), default=60.0, metavar="S", help="timeout in seconds (default: 60)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import authority
    from nova0.cli.machine import mesh_door

    agent = mesh_door.agent_name(args.agent)
    values = mesh_door.arguments(args.arguments)
    with mesh_door.local_node(args) as node:
        values |= mesh_door.declared_strings(node, agent, args.method, args.arguments)
        if args.as_operator or args.key:
            from nova0.mesh.trust import operators

            operator = authority.operator(args.key, node)
            answer = operators.call(node, operator, agent, args.method, values, timeout_s=args.timeout)
        else:
            answer = node.call(agent, args.method, values, timeout_s=args.timeout, traceparent=args.traceparent)

    def print_text() -> None:
        if isinstance(answer, dict | list):
            show_json(answer)
        elif answer is not None:
            print(answer)

    return Result(answer, print_text)
