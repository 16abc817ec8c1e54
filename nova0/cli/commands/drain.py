"""Disable a host for maintenance and move its servers, volumes and load balancers to other hosts.

Running servers are live-migrated, stopped servers are cold-migrated, and shelved servers are offloaded. A running
container needs --restart, and stays stopped until its volumes have moved too. If anything cannot be moved, the command
prints the reason and exits with code 1. Run it again to move the rest. It does not confirm migrations that were already
awaiting confirmation.

The drain runs on the controller and continues if this command is interrupted. See `nova0 operation`.

`nova0 undrain` enables the host again. This command requires the admin role.

Example:
    $ nova0 drain lab2
    web1 is on lab3
    db1 is on lab1
    volume data is in lab3@file
    lab2 is empty: run `nova0 undrain lab2` to enable scheduling again
"""

from __future__ import annotations

import argparse
from typing import Any

JSON = True
_OUTCOMES = {  # These texts are part of the --json output.
    "moved": "is {preposition} {location}",
    "restarted": "has booted again on {location}",
    "offloaded": "is offloaded",
    "deleted": "was deleted meanwhile",
    "failed": "",
}


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", metavar="HOST", help="host name, as shown by `nova0 agents`")
    parser.add_argument(
        "--restart",
        action="store_true",
        help="restart the servers that cannot be moved, or whose volumes cannot be moved, while they run",
    )


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import workflows
    from nova0.cli.cluster import ceph
    from nova0.cli.operations import moving
    from nova0.cli.servers import host_dependencies
    from nova0.cli.servers.acting import Outcome

    def outcome(result: dict[str, Any]) -> Outcome:
        prefix = "" if result["kind"] == "server" else f"{result['kind']} "
        preposition = "in" if result["kind"] == "volume" else "on"
        text = _OUTCOMES[result["outcome"]].format(preposition=preposition, location=result["location"] or "no host")
        return Outcome(prefix + result["name"], result["id"], text, cloud.qualify_hints(result["error"]))

    cloud = moving.administrator(args)
    moving.service_of(cloud, args.host)  # It suggests a name if the host is unknown.
    operation = workflows.start(cloud, "drain", {"host": args.host, "restart": args.restart})
    moving.report(args, map(outcome, workflows.results(cloud, operation, quiet=args.json))).show(args.json)
    # A server that has stayed would be advised to move its volume to the drained host.
    host_dependencies.warn(cloud, about={args.host, *(one["id"] for one in operation["results"] if not one["error"])})
    workflows.check(cloud, operation)
    ceph.warn_before_shutdown(cloud, args.host)
    if not args.json:
        print(f"{args.host} is empty: run `nova0 undrain {args.host}` to enable scheduling again")
    return 0
