"""Migrate a running or stopped server to another host.

A running server pauses briefly and keeps its IP address. Connections that go through the source host are dropped:
`nova0 ssh` sessions and outbound connections. This command requires the admin role. See
docs/how-to/migrate.md.

Example:
    $ nova0 migrate web1 lab3
    web1 is on lab3
    $ nova0 migrate db1 --no-wait
    $ nova0 migrate db1 --force-complete     # if the migration does not converge
"""

import argparse
from typing import TYPE_CHECKING, Any

from nova0.cli.output import Result, say
from nova0.cli.servers import server_names

if TYPE_CHECKING:
    from nova0.cli.cloud.cloud import Cloud

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("host", nargs="?", metavar="HOST", help="destination host (default: chosen by the scheduler)")
    parser.add_argument(
        "--with-volumes",
        action="store_true",
        help="also move its volumes to the same host, except those in Ceph or on a NAS; a container stays stopped "
        "until they have moved",
    )
    how = parser.add_mutually_exclusive_group()
    how.add_argument(
        "--cold",
        action="store_true",
        help="shut the server down and boot it on the destination; use for incompatible hosts",
    )
    how.add_argument(
        "--abort", action="store_true", help="abort the live migration and leave the server on the source host"
    )
    how.add_argument(
        "--force-complete",
        action="store_true",
        help="force the live migration to finish, by pausing the server or by post-copy",
    )


def run(args: argparse.Namespace) -> Result | int:
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following, moving

    if args.host and (args.abort or args.force_complete):
        raise Failure("a host cannot be specified for a migration that is already in progress", code=2)
    if args.with_volumes and (args.no_wait or args.abort or args.force_complete):
        raise Failure("--with-volumes cannot be combined with --no-wait, --abort or --force-complete", code=2)
    cloud = moving.administrator(args)
    server = moving.find(cloud, args.server)
    if args.abort or args.force_complete:
        moving.steer(cloud, server, args.abort)
        then = "is aborting its migration" if args.abort else "is being forced to complete its migration"
        return following.result(cloud, args, server, f"{then}: `nova0 ps --all`")
    is_cold = args.cold or server["status"] == "SHUTOFF"
    if is_cold and args.no_wait:
        raise Failure(
            "--no-wait is not supported for a cold migration, which must be confirmed when it finishes", code=2
        )
    if args.with_volumes:
        return _move_with_volumes(cloud, args, server)
    (moving.cold if is_cold else moving.live)(cloud, args, server, args.host)
    _report_server(cloud, args, server)
    return 0


def _move_with_volumes(cloud: "Cloud", args: argparse.Namespace, server: dict[str, Any]) -> int:
    """Let the controller move the server and its volumes, print the results, and return the exit code."""
    from nova0.cli import terminal
    from nova0.cli.cloud import workflows
    from nova0.cli.failure import Failure
    from nova0.cli.operations import moving

    if not server.get(moving.HOST):
        raise Failure(f"--with-volumes is not supported for {server['name']}, which is in a cell or has no host")
    body = {"server_id": server["id"], "host": args.host, "cold": args.cold}
    operation = workflows.start(cloud, "migrate-server", body)
    for one in workflows.results(cloud, operation, quiet=args.json):
        if one["error"]:
            subject = f"volume {one['name']} was not moved" if one["kind"] == "volume" else one["name"]
            terminal.complain(f"{subject}: {cloud.qualify_hints(one['error'])}")
        elif one["kind"] == "volume" and one["location"] and not args.json:
            say(f"volume {one['name']} is in {one['location']}")
    if any(one["kind"] == "server" and one["location"] for one in operation["results"]):
        _report_server(cloud, args, server)
    workflows.check(cloud, operation)
    return 0


def _report_server(cloud: "Cloud", args: argparse.Namespace, server: dict[str, Any]) -> None:
    from nova0.cli.operations import following, moving
    from nova0.cli.servers import host_dependencies

    host = moving.shown(cloud, server["id"])[moving.HOST]
    following.result(cloud, args, server, f"is on {host}", host=host).show(args.json)
    host_dependencies.warn(cloud, server["id"], is_moving=args.no_wait)
