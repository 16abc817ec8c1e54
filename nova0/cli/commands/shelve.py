"""Shelve a server: save its disk as an image and free its resources on the host.

Example:
    $ nova0 shelve web1
    web1 is shelved: `nova0 unshelve web1` brings it back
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
    following.run(cloud, args, server, "shelve")
    return following.result(
        cloud, args, server, f"is shelved: `nova0 unshelve {servers.typed_for(cloud, server)}` brings it back"
    )
