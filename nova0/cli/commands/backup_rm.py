"""Delete one backup from a repository, even if it is damaged.

Example:
    $ sudo nova0 backup rm /srv/backups 000003-20261223T030000Z --yes
    deleted backup 000003-20261223T030000Z, 88.1 MB
"""

import argparse

from nova0.cli.backups import options
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", metavar="PATH", help=options.DESTINATION)
    parser.add_argument("name", metavar="BACKUP", help="its name, as shown by `nova0 backup list`")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    options.add_key_file(parser)


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import asking
    from nova0.cli.backups import commands
    from nova0.cli.backups.destinations import Opener
    from nova0.repository import maintenance

    repository = Opener(args, args.file).open()
    name = repository.up_to(args.name)[0]
    asking.confirm(f"Delete backup {name} from {repository.path}?", args.yes)
    freed = maintenance.remove(repository, name)
    commands.report_changes(args, repository)
    space = "; its blocks stay until no other manifest is damaged" if freed is None else f", {freed / 1e6:.1f} MB"
    return Result({"removed": [name], "freed_bytes": freed}, f"deleted backup {name}{space}")
