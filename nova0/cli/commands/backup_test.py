"""Test a backup by booting a copy of each of its servers. The exit code is 1 if a test failed.

The servers are tested one after another. Each copy has copies of the server's volumes, but no network, share or device,
and is removed afterwards. A server is "not tested" if there is no capacity for its copy or the result is unclear
(docs/how-to/backup.md).

Example:
    $ sudo nova0 backup test /srv/backups
    backup 000012-20261224T030000Z
    server web: passed: a login prompt appeared
    server mail: not tested: no host has capacity for the copy
"""

import argparse

from nova0.cli.backups import options
from nova0.cli.output import Result

JSON = True
MAX_TIMEOUT_S = 3600


def configure(parser: argparse.ArgumentParser) -> None:
    options.add_destination(parser)
    options.add_key_file(parser)
    parser.add_argument("--server", metavar="NAME", help="test only this server")
    parser.add_argument("--backup", metavar="NAME", help="the backup in the directory (default: the newest)")
    parser.add_argument(
        "--timeout", metavar="SECONDS", type=int, help="time for each guest to show a sign of life (default: 300)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.backups import copy_commands
    from nova0.cli.failure import Failure

    if args.timeout is not None and not 10 <= args.timeout <= MAX_TIMEOUT_S:
        raise Failure(f"--timeout must be between 10 and {MAX_TIMEOUT_S} seconds", code=2)
    return copy_commands.run_boot_tests(args)
