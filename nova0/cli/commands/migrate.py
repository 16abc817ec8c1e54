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

from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("host", nargs="?", metavar="HOST", help="destination host (default: chosen by the scheduler)")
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


def run(args: argparse.Namespace) -> int:
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following, moving

    if args.host and (args.abort or args.force_complete):
        raise Failure("a host cannot be specified for a migration that is already in progress", code=2)
    cloud = moving.administrator(args)
    server = moving.find(cloud, args.server)
    if args.abort or args.force_complete:
        moving.steer(cloud, server, args.abort)
        then = "is aborting its migration" if args.abort else "is being forced to complete its migration"
        return following.tell(cloud, args, server, f"{then}: `nova0 ps --all`")
    is_cold = args.cold or server["status"] == "SHUTOFF"
    if is_cold and args.no_wait:
        raise Failure(
            "--no-wait is not supported for a cold migration, which must be confirmed when it finishes", code=2
        )
    (moving.cold if is_cold else moving.live)(cloud, args, server, args.host)
    host = moving.shown(cloud, server["id"])[moving.HOST]
    return following.tell(cloud, args, server, f"is on {host}", host=host)
