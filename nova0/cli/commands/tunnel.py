"""Connect standard input and output to a server's TCP port, through its host.

`nova0 ssh` uses this command as its ProxyCommand. Other programs that accept a proxy command can use it too.

Example:
    $ scp -o ProxyCommand='nova0 tunnel first 22' file root@first:
"""

import argparse

from nova0.cli import number


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="server name or ID")
    parser.add_argument("port", type=number.port, metavar="PORT", help="TCP port in the guest")


def run(args: argparse.Namespace) -> int:
    from gevent import monkey

    monkey.patch_all()  # before what speaks to the cloud is imported
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import servers, tunnel

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.name)
    return tunnel.carry(cloud, server["id"], args.port)
