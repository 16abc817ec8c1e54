"""Enable a drained or disabled host for servers and volumes again.

Servers and volumes that were moved away are not moved back. A drain that is still running stops.

Example:
    $ nova0 undrain lab2
    lab2 accepts servers again
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", metavar="HOST", help="host name, as shown by `nova0 agents`")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.operations import moving
    from nova0.cli.volumes import migrating

    cloud = moving.administrator(args)
    service = moving.service_of(cloud, args.host)
    moving.set_service(cloud, args.host, "enable")
    migrating.enable_pools(cloud, args.host)
    when = f" after `nova0 fence --undo {args.host}`" if service["forced_down"] else ""
    return Result(
        {"host": args.host, "state": service["state"], "fenced": service["forced_down"]},
        f"{args.host} accepts servers again{when or ('' if service['state'] == 'up' else ' once it is up')}",
    )
