"""Delete load balancers with their listeners and pools. The servers keep running.

The LAN address and the firewall rules that `nova0 balancer create` added are removed. If any name is unknown or
ambiguous, nothing is deleted.

Example:
    $ nova0 balancer delete web
    Delete the load balancer web? [y/N] y
    web is deleted
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="+", metavar="BALANCER", help="load balancer names or IDs")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.asking import confirm
    from nova0.cli.cloud import balancers
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.output import say, show_json

    cloud = Cloud.of(args)
    try:
        names = {one["id"]: balancers.name_of(one) for one in (balancers.find(cloud, name) for name in args.name)}
    except Failure as failure:
        raise Failure(f"{failure.message}; nothing was deleted") from failure
    confirm(f"Delete the load balancer{'s' if len(names) > 1 else ''} {', '.join(names.values())}?", args.yes)
    for id, name in names.items():
        cloud.delete(balancers.SERVICE, f"/loadbalancers/{id}?cascade=true")
        if not args.json:
            say(f"{name} is deleted")
    if args.json:
        show_json({"removed": list(names)})
    return 0
