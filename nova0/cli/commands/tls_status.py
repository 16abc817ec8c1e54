"""Show the API's ACME certificate, and when it is renewed.

The exit status is 1 if a renewal has failed, or if the certificate needs attention for another reason.

Example:
    $ sudo nova0 tls status
    public URL  https://192.168.1.10:8774
    ACME names  cloud.example.org
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import tls

    return tls.call(args, "status")
