"""Delete a network that no server uses.

Example:
    $ nova0 network rm backend
    deleted the network backend
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result, counted

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NETWORK", help="network name or ID")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import networks
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure

    cloud = Cloud.of(args)
    network = nouns.chosen(networks.listed(cloud), nouns.NETWORK.find(cloud, args.name)["id"], "network")
    if network["type"] == "lan":
        raise Failure(f"{args.name} is the LAN: an administrator can remove it with `nova0 network lan --rm`")
    ports = list(cloud.pages("network", "/ports", "ports", network_id=network["id"]))
    if used := {one["device_id"] for one in ports if one["device_owner"].startswith("compute:")}:
        raise Failure(f"{args.name} is used by {counted(len(used), 'server')}: see `nova0 ps`")
    # `--lan` attaches a network to the router named lan, so the user does not know about that interface.
    automatic = {one["id"] for one in cloud.pages("network", "/routers", "routers", name="lan")}
    for port in ports if all(one["device_id"] in automatic for one in ports) else ():
        cloud.ask(
            "PUT", "network", f"/routers/{port['device_id']}/remove_router_interface", json={"port_id": port["id"]}
        )
    cloud.delete("network", f"/networks/{network['id']}")
    return Result(network, f"deleted the network {args.name}")
