"""Show a network's type and subnets, and your servers on it.

Example:
    $ nova0 network show private
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NETWORK", help="network name or ID")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import networks
    from nova0.cli.cloud.cloud import Cloud

    cloud = Cloud.of(args)
    network = nouns.chosen(networks.listed(cloud), nouns.NETWORK.find(cloud, args.name)["id"], "network")
    devices = {port["device_id"] for port in cloud.pages("network", "/ports", "ports", network_id=network["id"])}
    network["servers"] = [one["name"] for one in cloud.pages("compute", "/servers", "servers") if one["id"] in devices]
    fields = [(key, network[key]) for key in ("name", "id", "type")]
    shown = [*fields, ("subnets", ", ".join(network["cidrs"])), ("servers", ", ".join(network["servers"]))]
    return Result(network, Fields(shown))
