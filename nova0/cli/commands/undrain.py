"""Enable a drained or disabled host for servers and volumes again.

A drain that is still running stops. With --move-back, the servers that the last drain moved return with their volumes.
Those that the drain had to restart are restarted again.

Example:
    $ nova0 undrain lab2
    lab2 accepts servers again
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", metavar="HOST", help="host name, as shown by `nova0 agents`")
    parser.add_argument("--move-back", action="store_true", help="bring back the servers that the drain moved")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.operations import moving, moving_back
    from nova0.cli.volumes import migrating

    cloud = moving.administrator(args)
    service = moving.service_of(cloud, args.host)
    moving.set_service(cloud, args.host, "enable")
    migrating.enable_pools(cloud, args.host)
    when = f" after `nova0 fence --undo {args.host}`" if service["forced_down"] else ""
    shown, code = {"host": args.host, "state": service["state"], "fenced": service["forced_down"]}, 0
    if args.move_back:
        moves = moving.report(args, moving_back.outcomes(cloud, args.host))
        shown["servers"], code = moves.value, moves.code
    return Result(
        shown,
        f"{args.host} accepts servers again{when or ('' if service['state'] == 'up' else ' once it is up')}",
        code=code,
    )
