"""Show a flavor's size and extra specs.

Example:
    $ nova0 flavor show m1.small
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="FLAVOR", help="flavor name or ID")


def run(args: argparse.Namespace) -> Result:
    from urllib.parse import quote

    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import sizes

    cloud = Cloud.of(args)
    flavor = nouns.chosen(sizes.listed(cloud), args.name, "flavor")
    flavor |= cloud.get("compute", f"/flavors/{quote(flavor['id'], safe='')}/os-extra_specs")
    fields = {"name": flavor["name"], "id": flavor["id"], "size": sizes.described(flavor)}
    fields["access"] = "public" if flavor["public"] else "private"
    shown = [*fields.items(), *(("extra spec", f"{key}={text}") for key, text in flavor["extra_specs"].items())]
    return Result(flavor, Fields(shown))
