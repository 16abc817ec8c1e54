"""Renew the API's ACME certificate now.

Renewal is automatic, so use this command after you have fixed the cause of a failure, or to replace the private key.
If it fails, the current certificate stays in use.

Example:
    $ sudo nova0 tls renew
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import tls

    return tls.call(args, "renew")
