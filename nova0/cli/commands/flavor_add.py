"""Add a flavor that all projects can use. This command requires the admin role.

Example:
    $ nova0 flavor add big --cpus 4 --memory 8G --disk 80G
    added the flavor big: 4 vCPUs, 8 GiB memory, 80 GiB disk
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import sizes

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the new flavor")
    sizes.configure(parser, required=True)


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.operations import moving

    wanted = {"name": args.name, "vcpus": args.cpus, "ram": args.memory, "disk": args.disk}
    flavor = sizes.summary(moving.administrator(args).post("compute", "/flavors", {"flavor": wanted})["flavor"])
    return Result(flavor, f"added the flavor {flavor['name']}: {sizes.described(flavor)}")
