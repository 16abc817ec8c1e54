"""Delete a snapshot of a server, with its volume snapshots. The server's current data is unchanged.

Example:
    $ nova0 snapshot rm web before-upgrade
    web no longer has the snapshot before-upgrade
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("name", metavar="NAME", help="snapshot name")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.operations import following
    from nova0.cli.servers import servers, snapshots

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    snapshot = snapshots.find(cloud, server, args.name)
    following.follow(cloud, args, server, ("DELETE", "nova0", f"{snapshots.path(server)}/{snapshot['id']}"), None)
    return following.result(
        cloud, args, server, f"no longer has the snapshot {snapshot['name']}", snapshot=snapshot["name"]
    )
