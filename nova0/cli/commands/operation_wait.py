"""Show an operation's progress until it ends. The exit code is 1 if it fails or is cancelled.

Example:
    $ nova0 operation wait 0b0f4c5e-7d0a-4a53-9a43-1c7d0e6f2b11
    server web1: moved lab3
    drain lab2: done
"""

import argparse

from nova0.cli.output import Result, say

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("id", metavar="ID", help="operation ID, as shown by `nova0 operation list`")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import workflows

    cloud = workflows.connect(args)
    operation = {"id": args.id}
    for one in workflows.results(cloud, operation):
        if not args.json:
            say(f"{one['kind']} {one['name']}: {one['error'] or one['outcome']} {one['location']}".rstrip())
    workflows.check(cloud, operation)
    return Result(operation, f"{operation['kind']} {operation['subject']}: done")
