"""List the certificates that your project's certificate authority has issued.

Example:
    $ nova0 cert
    SERIAL       USER         EXPIRES     STATE
    5f0c81d2...  9b1e04c7...  2027-12-29  valid
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud

    found = Cloud.of(args).get("nova0", "/certificates")["certificates"]
    rows = [
        [one["serial"], one["user_id"], one["expires_at"][:10], "revoked" if one["revoked_at"] else "valid"]
        for one in found
    ]
    empty = "no certificates: add one with `nova0 cert issue FILE`"
    return Result(found, Rows(["SERIAL", "USER", "EXPIRES", "STATE"], rows, empty=empty))
