"""Delete security group rules. If any ID is unknown, nothing is deleted.

Example:
    $ nova0 firewall rm c41e77f2
    deleted from server web: ingress 443/tcp, 0.0.0.0/0
"""

import argparse

from nova0.cli.output import Result, say

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("ids", nargs="+", metavar="RULE", help="rule IDs, as shown by `nova0 firewall list`")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import firewall
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure

    cloud = Cloud.of(args)
    rules, chosen = firewall.rules(cloud, firewall.groups(cloud)), dict[str, firewall.Item]()
    for id in args.ids:
        found = {one["id"]: one for one in rules if id in (one["id"], one["id"][: firewall.SHORT_ID])}
        if len(found) != 1:
            raise Failure(
                f"{id!r} is not the ID of one rule in this project: see `nova0 firewall list`; nothing was deleted"
            )
        chosen |= found
    for id, rule in chosen.items():
        cloud.delete("network", f"/security-group-rules/{id}")
        if not args.json:
            say(f"deleted from {rule['applies_to']}: {rule['direction']} {firewall.traffic(rule)}, {rule['remote']}")
    return Result({"removed": list(chosen)})
