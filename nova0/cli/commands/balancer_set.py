"""Add or remove ports of a load balancer, or renew its certificate.

A new port forwards to all its servers. To change a port, remove and add it in one command. Without --port, --cert
replaces the certificate of all HTTPS ports. If a change is refused, none is made.

Example:
    $ nova0 balancer set web --port 443/https --cert fullchain.pem --key privkey.pem
    web at 192.168.1.202 forwards 80/tcp, 443/https to 2 servers
    $ nova0 balancer set web --remove-port 80 --port 80:8080
"""

import argparse

from nova0.cli.cloud import balancer_options
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="BALANCER", help="load balancer name or ID")
    balancer_options.configure(parser, needs_port=False)
    parser.add_argument(
        "--remove-port",
        action="append",
        type=balancer_options.port,
        metavar="PORT[/udp]",
        help="delete this port's listener with its settings and routing rules; repeatable",
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import balancers
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure

    if not (args.port or args.remove_port or args.cert):
        raise Failure("give --port, --remove-port or --cert", code=2)
    cloud = Cloud.of(args)
    balancer, ids = balancers.find(cloud, args.name), []
    listeners = {(one["protocol_port"], one["protocol"] == "UDP"): one["id"] for one in balancer["listeners"]}
    for one in args.remove_port or ():
        if not (id := listeners.get((one["port"], one["protocol"] == "UDP"))):
            existing = balancers.ports_of(balancer["listeners"]) or "none"
            raise Failure(f"cannot remove port {one['port']}: the ports of {args.name} are {existing}")
        ids.append(id)
    with balancers.port_fields(cloud, args) as ports:
        return balancers.change(cloud, args, "PUT", f"/overviews/{balancer['id']}/ports", remove=ids, **ports)
