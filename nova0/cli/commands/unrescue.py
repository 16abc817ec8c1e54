"""Boot a rescued server from its own disk again.

Example:
    $ nova0 unrescue web1
    web1 is booting from its own disk
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.operations import following
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    following.run(cloud, args, server, "unrescue")
    return following.result(cloud, args, server, "is booting from its own disk")
