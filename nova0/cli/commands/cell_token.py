"""Print a token with which another cloud can add this one as a cell.

The token works once and expires after an hour. It contains this cloud's address and certificate, so the API must use
TLS (`nova0 up --public ADDRESS`). This command requires the admin role.

Example:
    $ nova0 cell token > east.token
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import terminal
    from nova0.cli.cloud import cells

    created = cells.administrator(args).post("nova0", "/cell-tokens", None)["cell_token"]

    def print_text() -> None:
        print(created["token"])
        terminal.complain("Within an hour, give this token to `nova0 cell add NAME` on the parent.")

    return Result(created, print_text)
