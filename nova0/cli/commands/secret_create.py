"""Store a file or a password as an encrypted secret.

The bytes are stored exactly, including a final newline. See docs/how-to/secrets.md.

Example:
    $ nova0 secret create web web.pem
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the new secret")
    parser.add_argument(
        "file", nargs="?", default="-", metavar="FILE", help="file to store (default: prompt, or read standard input)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import credential_files
    from nova0.cli.cloud import key_manager
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure

    cloud = Cloud.of(args)
    if args.name and key_manager.listed(cloud, name=args.name):
        raise Failure(f"a secret named {args.name!r} already exists: choose another name")
    secret = key_manager.store(cloud, args.name, credential_files.payload(args.file))
    return Result(secret, f"{args.name} is stored as {secret['secret_ref']}")
