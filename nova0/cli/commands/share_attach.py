"""Give a server a shared directory or device, or switch on its nesting.

A server with a directory or a device stays on that host.

Example:
    $ nova0 share attach media jellyfin /media --read-only --restart
    jellyfin has the share media on /media (read-only)
    $ nova0 share attach nesting box --restart
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="share name or ID")
    server_names.configure_one(parser)
    parser.add_argument("--restart", action="store_true", help="restart the server if it is running")
    parser.add_argument(
        "path",
        nargs="?",
        default="",
        metavar="PATH",
        help="path in a container (default: /mnt/NAME, /dev/NAME for USB, or a device's own path)",
    )
    parser.add_argument("--read-only", action="store_true", help="do not let the server write to the directory")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.operations import following
    from nova0.cli.servers import mount_warnings, servers, shares

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    body = {"share": {"name": args.name, "path": args.path, "read_only": args.read_only, "restart": args.restart}}
    following.follow(cloud, args, server, ("POST", "nova0", f"/servers/{server['id']}/shares"), body)
    attached = [
        shares.describe(one) for one in shares.of_server(cloud, server) if args.name in (one["id"], one["name"])
    ]
    mount_warnings.warn(cloud, server["id"], server["name"])
    return following.result(cloud, args, server, f"has the share {''.join(attached)}")
