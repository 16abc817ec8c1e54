"""List the snapshots of one server or of all servers.

Example:
    $ nova0 snapshot list web
    SERVER  NAME            STATUS     CREATED               VOLUMES
    web     before-upgrade  available  2026-12-25T03:00:12Z  0
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", nargs="?", metavar="SERVER", help="server name or ID (default: all servers)")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import terminal
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import servers, snapshots

    cloud, found, status = Cloud.of(args), [], 0
    for server in [servers.find(cloud, args.server)] if args.server else cloud.pages("compute", "/servers", "servers"):
        try:
            found += [
                {"server": server["name"], "server_id": server["id"], **one}
                for one in snapshots.of_server(cloud, server)
            ]
        except Failure as error:  # The server's cell may be unreachable.
            terminal.complain(f"the snapshots of {server['name']} are not listed: {error}")
            status = 1
    rows = [[one["server"], one["name"], one["status"], one["created_at"], len(one["volumes"])] for one in found]
    empty = "no snapshots: take one with `nova0 snapshot create SERVER`"
    return Result(found, Rows(["SERVER", "NAME", "STATUS", "CREATED", "VOLUMES"], rows, empty=empty), code=status)
