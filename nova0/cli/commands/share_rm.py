"""Stop sharing a directory or a device, or withdraw nesting. The files stay on the host.

Example:
    $ nova0 share rm media
    media is no longer shared
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="share name or ID")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import workflows

    cloud = workflows.connect(args)
    share = nouns.chosen(cloud.get("nova0", "/shares")["shares"], args.name, "share")
    cloud.delete("nova0", f"/shares/{share['id']}")
    return Result({"removed": [share["id"]]}, f"{share['name']} is no longer shared")
