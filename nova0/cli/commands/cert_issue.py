"""Issue a TLS client certificate for yourself, which your project's certificate authority signs.

The file gets the certificate and its private key, of which the cloud keeps no copy. It is valid for one year.

Example:
    $ nova0 cert issue me.pem
    wrote me.pem, with the serial number 5f0c81d2...
"""

import argparse
from pathlib import Path

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", metavar="FILE", type=Path, help="new file for the certificate and its key")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.system import atomic_file

    if args.file.exists():
        raise Failure(f"{args.file} exists, and may hold a key that you still need: choose another file")
    with atomic_file.writing(args.file) as file:  # The file is opened first, so that a bad path issues nothing.
        issued = Cloud.of(args).post("nova0", "/certificates", None)["certificate"]
        file.write((issued.pop("data") + issued.pop("private_key")).encode())
    return Result(issued, f"wrote {args.file}, with the serial number {issued['serial']}")
