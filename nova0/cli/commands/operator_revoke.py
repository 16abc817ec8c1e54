"""Permanently revoke an operator key across the cluster.

Run this command on the controller that created the operator. The operator's earlier actions remain in effect.

Example:
    $ sudo nova0 operator revoke ann --reason "left the team"
    Permanently revoke operator ann? [y/N] y
    operator ann is revoked
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="operator name, as shown by `nova0 operator list`")
    parser.add_argument("--reason", default="", metavar="TEXT", help="reason, shown by `nova0 evict --list`")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import asking
    from nova0.cli.cluster import authority
    from nova0.cli.failure import Failure
    from nova0.cli.machine import mesh_door
    from nova0.mesh.trust import operators

    me = authority.controller(args)
    key = next((c.key for c in operators.known(me) if c.host == args.name), None)
    if key is None:
        raise Failure(f"no operator {args.name} was created on this controller: see `nova0 operator list`")
    asking.confirm(f"Permanently revoke operator {args.name}?", args.yes)
    found = {"cluster": me.cluster, "key": key, "node_id": b""}
    with mesh_door.local_node(args) as node:
        node.ask(
            "evict",
            tombstone=authority.Authority(me.signer(), me.certificate.host).tombstone(found, args.name, args.reason),
        )
    return Result({"revoked": [args.name]}, f"operator {args.name} is revoked")
