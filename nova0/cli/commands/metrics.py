"""Print a node's metrics in Prometheus format.

The metrics cover RPC calls by method and outcome, latencies, casts, bytes, connections, queues and lost messages
(gaps). A controller adds the health issues and the usage of hosts and pools. Remote nodes are queried over the mesh.
Set the `metrics_listen` option to let Prometheus scrape over HTTP.

Example:
    $ nova0 metrics lab2 | grep calls_answered
    nova0_mesh_calls_answered_total{method="guests",outcome="ok",...} 41.0
    $ nova0 metrics --json | jq '.[].name'
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "agent", nargs="?", metavar="NODE", help="node (lab2/host), host or agent (default: this machine's node)"
    )
    parser.add_argument(
        "--servers", action="store_true", help="print the series of all servers and volumes instead (admin only)"
    )
    parser.add_argument(
        "--timeout", type=number.real(0.1), default=5.0, metavar="S", help="timeout in seconds (default: 5)"
    )


def run(args: argparse.Namespace) -> Result | int:
    from nova0.cli.machine import mesh_door

    if args.servers:
        return _servers(args)
    agent = mesh_door.agent_name(args.agent) if args.agent else None
    with mesh_door.local_node(args) as node:
        families = node.ask("metrics", agent=agent, timeout_s=args.timeout)

    def print_text() -> None:
        import msgspec

        from nova0.metrics import Family, render

        print(render(msgspec.convert(families, list[Family])).decode(), end="")

    return Result(families, print_text)


def _servers(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import host_view

    if args.agent or args.json:
        raise Failure("--servers takes neither NODE nor --json: for JSON, run `nova0 top --servers --once --json`")
    cloud = host_view.with_host_names(Cloud.of(args))
    print(cloud.ask("GET", "nova0", "/metrics/prometheus").content.decode(), end="")
    return 0
