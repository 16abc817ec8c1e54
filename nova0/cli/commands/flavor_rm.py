"""Delete a flavor. Its servers keep their size. This command requires the admin role.

Example:
    $ nova0 flavor rm big
    deleted the flavor big
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="FLAVOR", help="flavor name or ID")


def run(args: argparse.Namespace) -> Result:
    from urllib.parse import quote

    from nova0.cli.operations import moving
    from nova0.cli.servers import sizes

    cloud = moving.administrator(args)
    flavor = nouns.chosen(sizes.listed(cloud), args.name, "flavor")
    cloud.delete("compute", f"/flavors/{quote(flavor['id'], safe='')}")
    return Result(flavor, f"deleted the flavor {flavor['name']}")
