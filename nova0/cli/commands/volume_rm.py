"""Permanently delete volumes and their data.

If any name is unknown or ambiguous, nothing is deleted.

Example:
    $ nova0 volume rm spare
    Permanently delete spare? [y/N] y
    spare is deleted
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="+", metavar="VOLUME", help="volume names or IDs")
    parser.add_argument("--cascade", action="store_true", help="also delete their snapshots")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.asking import confirm
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.output import say, show_json
    from nova0.cli.volumes import volumes

    cloud = Cloud.of(args)
    try:
        names = {one["id"]: volumes.name_of(one) for one in (volumes.find(cloud, name) for name in args.name)}
    except Failure as failure:
        raise Failure(f"{failure.message}; nothing was deleted") from failure
    confirm(f"Permanently delete {', '.join(names.values())}{' and all snapshots' if args.cascade else ''}?", args.yes)
    for id, name in names.items():
        volumes.follow(cloud, args, ("DELETE", f"/volumes/{id}?cascade={args.cascade}"), None, id)
        if not args.json:
            say(f"{name} is deleted")
    if args.json:
        show_json({"removed": list(names)})
    return 0
