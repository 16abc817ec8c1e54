"""Create a load balancer that distributes connections among servers.

The load balancer gets an address on the first server's subnet. It checks the health of each server, and sends no
traffic to one that fails. The command opens the servers' firewalls to the load balancer. For routing rules, see
docs/how-to/load-balancers.md.

Example:
    $ nova0 balancer create web --port 80 web1 web2 --lan
    web at 192.168.1.202 forwards 80/tcp to 2 servers
    $ nova0 balancer create api --port 80:8080/http --check-path /healthz api1 api2
    $ nova0 balancer create shop --port 443/https --cert fullchain.pem --key privkey.pem web1 web2
    $ nova0 balancer create dns --port 53 --port 53/udp dns1 dns2
"""

import argparse

from nova0.cli.cloud import balancer_options
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the new load balancer")
    parser.add_argument("servers", nargs="+", metavar="SERVER", help="server names or IDs")
    balancer_options.configure(parser, needs_port=True)
    parser.add_argument("--lan", action="store_true", help="also give it a LAN address (see `nova0 network lan`)")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import balancers
    from nova0.cli.cloud.cloud import Cloud

    cloud = Cloud.of(args)
    fields = {"name": args.name, "servers": balancers.server_ids(cloud, args.servers), "lan": args.lan}
    with balancers.port_fields(cloud, args) as ports:
        return balancers.change(cloud, args, "POST", "/overviews", **fields, **ports)
