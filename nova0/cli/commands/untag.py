"""Remove tags from a server.

If the server lacks one of the tags, the command removes none.

Example:
    $ nova0 untag web shop
    web has the tag prod
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("tags", nargs="+", metavar="TAG", help="tags to remove")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.servers import labels

    return labels.change_tags(args, removed=args.tags)
