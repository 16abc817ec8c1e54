"""Revoke a certificate. You need the manager role to revoke that of another user.

Example:
    $ nova0 cert revoke 5f0c81d2...
    revoked the certificate 5f0c81d2...
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("serial", metavar="SERIAL", help="serial number in hex, as `nova0 cert` or openssl prints it")


def run(args: argparse.Namespace) -> Result:
    from urllib.parse import quote

    from nova0.cli.cloud.cloud import Cloud

    Cloud.of(args).delete("nova0", f"/certificates/{quote(args.serial, safe='')}")
    return Result({"revoked": [args.serial]}, f"revoked the certificate {args.serial}")
