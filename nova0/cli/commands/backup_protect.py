"""Protect a backup from pruning and from `nova0 backup rm`.

Example:
    $ sudo nova0 backup protect 000003-20261223T030000Z
    backup 000003-20261223T030000Z is protected
"""

import argparse

from nova0.cli.backups import options
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser, *, is_protected: bool = True) -> None:
    parser.set_defaults(is_protected=is_protected)
    options.add_destination(parser)
    parser.add_argument("name", metavar="BACKUP", help="its name, as shown by `nova0 backup list`")
    options.add_key_file(parser)


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.backups import commands
    from nova0.cli.backups.destinations import Opener

    repository = Opener(args, args.file).open()
    repository.set_protected(args.name, args.is_protected)
    commands.report_changes(args, repository)
    state = "protected" if args.is_protected else "no longer protected"
    return Result({"name": args.name, "protected": args.is_protected}, f"backup {args.name} is {state}")
