"""Show an image's attributes and properties. Sizes are in bytes, min_ram in MiB and min_disk in GiB.

Example:
    $ nova0 image show tiny
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="IMAGE", help="image name or ID")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud

    image = nouns.IMAGE.find(Cloud.of(args), args.name)
    fields = {key: image[key] for key in ("name", "id", "status", *sorted(image.keys() - {"self", "file", "schema"}))}
    return Result(image, Fields((fields | {"tags": ", ".join(image["tags"])}).items()))
