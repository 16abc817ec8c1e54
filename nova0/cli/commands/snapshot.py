"""Create an image from a server's disk. The server keeps running.

The image is independent of the server. To return a server to an earlier state, use `nova0 snapshot create` instead.

Example:
    $ nova0 snapshot web1 before-upgrade
    web1 has a snapshot: nova0 launch before-upgrade
"""

import argparse
import time

from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument(
        "name", nargs="?", metavar="NAME", help="image name (default: the server name plus a timestamp)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.operations import following
    from nova0.cli.servers import adding_images, servers

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    name = args.name or f"{server['name'][:200]}-{time.strftime('%Y%m%d-%H%M%S')}"
    adding_images.refuse_taken(cloud, name)
    made = following.run(cloud, args, server, "createImage", {"name": name})
    is_own = server["tenant_id"] == cloud.project_id
    use = f"nova0 launch {servers.typed(name)}" if is_own else f"the image {name}, in the server's project"
    return following.result(cloud, args, server, f"has a snapshot: {use}", **made)
