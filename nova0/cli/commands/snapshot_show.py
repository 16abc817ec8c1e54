"""Show a snapshot of a server, and the volumes that it includes.

Example:
    $ nova0 snapshot show web before-upgrade
"""

import argparse

from nova0.cli.output import Fields, Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("name", metavar="NAME", help="snapshot name")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import servers, snapshots

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    found = {"server": server["name"], "server_id": server["id"]} | snapshots.find(cloud, server, args.name)
    fields = [(key.removesuffix("_at"), found[key]) for key in ("name", "id", "server", "status", "created_at")]
    return Result(found, Fields([*fields, *(("volume", one) for one in found["volumes"])]))
