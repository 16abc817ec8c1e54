"""Fetch an operator key's new certificate after `nova0 mesh rotate`.

Run this command on any cluster member while the controller that created the operator is up. Every use of the key also
renews it automatically. While no controller is up, only a previously fetched certificate can be used.

Example:
    $ nova0 operator renew --key ann.key
    ann: ann.key has a new certificate
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--key", metavar="FILE", help="operator key file (default: ~/.config/nova0/operator.key)")


def run(args: argparse.Namespace) -> Result:
    from pathlib import Path

    from nova0.cli.cluster import authority
    from nova0.cli.failure import Failure
    from nova0.cli.machine import mesh_door
    from nova0.mesh.trust import operators

    path = Path(args.key) if args.key else authority.default_file()
    before = authority.held(path)
    with mesh_door.local_node(args) as node:
        key = operators.renewed(node, before)
    if key != before:
        try:
            operators.save(path, key)
        except OSError as error:
            raise Failure(f"cannot write the renewed certificate to {path}: {error.strerror}") from error

    def print_text() -> None:
        if key != before:
            print(f"{key.name}: {path} has a new certificate")
        else:
            print(f"{key.name}: the certificate in {path} is valid, and no newer one is available")

    return Result({"name": key.name, "file": str(path), "renewed": key != before}, print_text)
