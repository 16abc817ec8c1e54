"""Show a secret's attributes, or print its contents.

Example:
    $ nova0 secret show web
    $ nova0 secret show web --payload > web.pem
"""

import argparse
import sys

from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SECRET", help="secret name, ID or URL")
    parser.add_argument("--payload", action="store_true", help="print only the stored bytes")


def run(args: argparse.Namespace) -> Result | int:
    from nova0.cli.cloud import key_manager
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure

    if args.payload and args.json:
        raise Failure("--payload cannot be combined with --json", code=2)
    cloud = Cloud.of(args)
    secret = key_manager.find(cloud, args.name)
    if not args.payload:
        keys = ("name", "id", "secret_ref", "secret_type", "algorithm", "created", "expiration")
        return Result(secret, Fields((key.replace("_", " "), secret[key]) for key in keys))
    data = cloud.ask("GET", key_manager.SERVICE, f"/secrets/{secret['id']}/payload", headers={"Accept": "*/*"}).content
    if sys.stdout.isatty():  # `print` escapes the control characters.
        print(data.decode(errors="backslashreplace").removesuffix("\n"))
    else:
        sys.stdout.buffer.write(data)
    return 0
