"""Compare the database with the files of images, volume backups and S3 objects.

The command names each resource whose data is missing, and lists the files that the database does not name. A restore
can leave both. The exit code is 1 if data is missing. Run it as root on the controller (docs/how-to/restore.md).

Example:
    $ sudo nova0 store files --delete-lost-objects --delete-unreferenced --yes
    deleted S3 object photos/cat.jpg
    The database and the data files agree.
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--delete-lost-objects", action="store_true", help="delete the S3 objects and uploads whose data is missing"
    )
    parser.add_argument(
        "--delete-unreferenced", action="store_true", help="delete the files that the database does not name"
    )
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.store import data_files

    return data_files.run(args)
