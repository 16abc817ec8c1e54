"""List, create or delete flavors directly in the database, whether or not the controller is running.

Example:
    $ sudo nova0 manage flavor create big --vcpus 4 --ram 8192 --disk 40
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("action", choices=("list", "create", "delete"), help="action to perform")
    parser.add_argument("name", nargs="?", metavar="NAME", help="flavor name or ID")
    parser.add_argument("--vcpus", type=number.whole(1), default=1, metavar="N", help="number of vCPUs (default: 1)")
    parser.add_argument("--ram", type=number.whole(1), metavar="MIB", help="memory in MiB")
    parser.add_argument(
        "--disk",
        type=number.whole(0),
        default=0,
        metavar="GIB",
        help="root disk size in GiB (default: the image's size)",
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.store import offline

    every = "/v2.1/flavors/detail?is_public=None"
    with offline.api(args) as api:
        if args.action == "create":
            made = {"name": offline.needed(args.name, "NAME"), "ram": offline.needed(args.ram, "--ram")}
            rows = [
                api.ask("POST", "/v2.1/flavors", {"flavor": made | {"vcpus": args.vcpus, "disk": args.disk}})["flavor"]
            ]
        elif args.action == "delete":
            rows = [api.named(every, args.name, "flavor")]
            api.ask("DELETE", f"/v2.1/flavors/{rows[0]['id']}")
        else:
            rows = api.listed(every)
    return offline.table(rows, "id", "name", "vcpus", "ram", "disk")
