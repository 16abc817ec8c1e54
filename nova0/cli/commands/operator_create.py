"""Create an operator key, which can make changes on any host and evict machines.

Run this command on a controller. The file contains the private key and its certificate, so give it only to that
operator. Use it with `nova0 call --as-operator` or `nova0 evict --key`, and revoke it with `nova0 operator revoke`.

Example:
    $ sudo nova0 operator create ann --out ann.key
    wrote the key for ann to ann.key; commands look for it in ~/.config/nova0/operator.key by default
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="operator name")
    parser.add_argument(
        "--out", metavar="FILE", help="key file to create; must not exist (default: ~/.config/nova0/operator.key)"
    )


def run(args: argparse.Namespace) -> Result:
    from pathlib import Path

    from nova0.cli.cluster import authority
    from nova0.cli.failure import Failure
    from nova0.mesh.trust import operators

    path = Path(args.out) if args.out else authority.default_file()
    try:
        operators.create(authority.controller(args), args.name, path)
    except FileExistsError as error:
        raise Failure(str(error)) from None
    return Result(
        {"name": args.name, "file": str(path)},
        f"wrote the key for {args.name} to {path}; commands look for it in ~/.config/nova0/operator.key by default",
    )
