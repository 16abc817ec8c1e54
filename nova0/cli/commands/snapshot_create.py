"""Take a snapshot of a server, which keeps running.

The snapshot is stored with the server's disks, moves with them, and is deleted with the server. It is not a backup.

Example:
    $ nova0 snapshot create web before-upgrade
    web has a snapshot: nova0 snapshot restore web before-upgrade
"""

import argparse
import time

from nova0.cli.output import Result, counted
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("name", nargs="?", metavar="NAME", help="snapshot name (default: a timestamp)")
    parser.add_argument("--volumes", action="store_true", help="include the attached volumes, at the same instant")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.operations import following
    from nova0.cli.servers import servers, snapshots

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    name = args.name or time.strftime("%Y%m%d-%H%M%S")
    body = {"snapshot": {"name": name, "volumes": args.volumes}}
    made = following.follow(cloud, args, server, ("POST", "nova0", snapshots.path(server)), body)["snapshot"]
    outcome = f"has a snapshot: nova0 snapshot restore {servers.typed_for(cloud, server)} {servers.typed(name)}"
    if omitted := snapshots.omitted_volumes(server, made["volumes"]):
        why = "read-only" if args.volumes else "see --volumes"
        outcome += f"\nthe snapshot does not include {counted(len(omitted), 'attached volume')} ({why})"
    return following.result(cloud, args, server, outcome, snapshot=name, omitted_volumes=omitted)
