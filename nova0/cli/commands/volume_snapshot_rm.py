"""Delete snapshots of volumes. If any name is unknown or ambiguous, nothing is deleted.

Example:
    $ nova0 volume snapshot rm before-upgrade --yes
    before-upgrade is deleted
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="+", metavar="SNAPSHOT", help="snapshot names or IDs")
    parser.add_argument("--volume", metavar="VOLUME", help="consider only the snapshots of this volume")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.asking import confirm
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.output import say, show_json
    from nova0.cli.volumes import volumes

    cloud = Cloud.of(args)
    try:
        found = [volumes.find_snapshot(cloud, name, args.volume) for name in args.name]
    except Failure as failure:
        raise Failure(f"{failure.message}; nothing was deleted") from failure
    names = {one["id"]: one["name"] or one["id"] for one in found}
    confirm(f"Permanently delete {', '.join(names.values())}?", args.yes)
    for id, name in names.items():
        volumes.follow(cloud, args, ("DELETE", f"/snapshots/{id}"), None, id, kind="snapshot")
        if not args.json:
            say(f"{name} is deleted")
    if args.json:
        show_json({"removed": list(names)})
    return 0
