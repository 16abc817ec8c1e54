"""Permanently delete secrets. A load balancer keeps its copy of a certificate.

If any name is unknown or ambiguous, nothing is deleted.

Example:
    $ nova0 secret rm web --yes
    web is deleted
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="+", metavar="SECRET", help="secret names, IDs or URLs")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.asking import confirm
    from nova0.cli.cloud import key_manager
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.output import say, show_json

    cloud = Cloud.of(args)
    try:
        found = [key_manager.find(cloud, name) for name in args.name]
    except Failure as failure:
        raise Failure(f"{failure.message}; nothing was deleted") from failure
    names = {one["id"]: one["name"] or one["id"] for one in found}
    confirm(f"Permanently delete {', '.join(names.values())}?", args.yes)
    for id, name in names.items():
        cloud.delete(key_manager.SERVICE, f"/secrets/{id}")
        if not args.json:
            say(f"{name} is deleted")
    if args.json:
        show_json({"removed": list(names)})
    return 0
