"""Move a server to another host: while it runs, or stopped as it is.

A guest that runs stands still for a moment only, and keeps its address. Connections through its host end: those of
`nova0 ssh`, and those into the world. For an administrator. More in docs/moving.md.

Example:
    $ nova0 migrate web1 lab3
    web1 is on lab3
    $ nova0 migrate db1 --no-wait
    $ nova0 migrate db1 --force-complete     # it changes its memory faster than that is sent
"""

import argparse

from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("host", nargs="?", metavar="HOST", help="default: the scheduler's choice")
    how = parser.add_mutually_exclusive_group()
    how.add_argument(
        "--cold", action="store_true", help="shut it down, and boot it there: for hosts that are not alike"
    )
    how.add_argument("--abort", action="store_true", help="end its live migration; it stays where it is")
    how.add_argument("--force-complete", action="store_true", help="end it by a pause, or by post-copy")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following, moving

    if args.host and (args.abort or args.force_complete):
        raise Failure("a migration that is under way has its host: leave that out", code=2)
    cloud = moving.administrator(args)
    server = moving.find(cloud, args.server)
    if args.abort or args.force_complete:
        moving.steer(cloud, server, args.abort)
        then = "is told to stay" if args.abort else "is forced to arrive"
        return following.tell(cloud, args, server, f"{then}: `nova0 ps --all`")
    is_cold = args.cold or server["status"] == "SHUTOFF"
    if is_cold and args.no_wait:
        raise Failure("a cold migration is confirmed at its end: leave out --no-wait", code=2)
    (moving.cold if is_cold else moving.live)(cloud, args, server, args.host)
    host = moving.shown(cloud, server["id"])[moving.HOST]
    return following.tell(cloud, args, server, f"is on {host}", host=host)
