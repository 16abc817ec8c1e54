"""List the certificates that your project's certificate authority has issued.

Example:
    $ nova0 cert
    SERIAL       USER         EXPIRES     STATE
    5f0c81d2...  9b1e04c7...  2027-12-29  valid
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.output import show_json, show_table

    found = Cloud.of(args).get("nova0", "/certificates")["certificates"]
    if args.json:
        show_json(found)
        return 0
    rows = [
        [one["serial"], one["user_id"], one["expires_at"][:10], "revoked" if one["revoked_at"] else "valid"]
        for one in found
    ]
    show_table(["SERIAL", "USER", "EXPIRES", "STATE"], rows, empty="no certificates: add one with `nova0 cert issue`")
    return 0
