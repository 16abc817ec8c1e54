"""Revoke the credential of this cell's parent, and any unused token.

Run this command on the cell. The parent's projects and servers stay, and the parent shows the servers as UNKNOWN. To
restore the link, give the parent a new token. This command requires the admin role.

Example:
    $ nova0 cell revoke
    the parent no longer has access to this cloud
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import cells

    cells.administrator(args).delete("nova0", "/cell-parent")
    return Result({"revoked": ["parent"]}, "the parent no longer has access to this cloud")
