"""Add tags to a server.

A tag has up to 60 characters, without commas or slashes. `nova0 backup-plan add --tag` selects servers by a tag.

Example:
    $ nova0 tag web prod shop
    web has the tags prod, shop
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("tags", nargs="+", metavar="TAG", help="tags to add")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.servers import labels

    return labels.change_tags(args, added=args.tags)
