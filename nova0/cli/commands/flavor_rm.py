"""Delete a flavor. Its servers keep their size. This command requires the admin role.

Example:
    $ nova0 flavor rm big
    deleted the flavor big
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="FLAVOR", help="flavor name or ID")


def run(args: argparse.Namespace) -> int:
    from urllib.parse import quote

    from nova0.cli.operations import moving
    from nova0.cli.output import say, show_json
    from nova0.cli.servers import servers, sizes

    cloud = moving.administrator(args)
    flavor = servers.chosen(sizes.listed(cloud), args.name, "flavor")
    cloud.delete("compute", f"/flavors/{quote(flavor['id'], safe='')}")
    if args.json:
        show_json(flavor)
    else:
        say(f"deleted the flavor {flavor['name']}")
    return 0
