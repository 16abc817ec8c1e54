"""Stop an operation after its current item. Completed work is not undone.

Example:
    $ nova0 operation cancel 0b0f4c5e-7d0a-4a53-9a43-1c7d0e6f2b11
    drain lab2: cancelled
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("id", metavar="ID", help="operation ID, as shown by `nova0 operation list`")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import workflows

    cloud = workflows.connect(args)
    cloud.ask("POST", "nova0", f"/operations/{args.id}/cancel")
    operation = {"id": args.id}
    list(workflows.results(cloud, operation))
    return Result(operation, f"{operation['kind']} {operation['subject']}: {operation['status']}")
