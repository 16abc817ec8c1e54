"""Put a backup back, on the controller or on a new machine that takes its place.

The store goes into the database that is configured here, whichever the backup came from; the one that was there is
kept as a file. Images and keys are put back where they are missing. A controller that runs is restarted; guests run on.
It checks the whole file and asks before it changes anything (docs/backup.md).

Example:
    $ sudo nova0 restore /srv/nova0.tar --yes
    restored 5210 rows of 2026-12-24 03:00 UTC
    the store that was here: /var/lib/nova0/store.sqlite.20261225-091500
    next: nova0 store accept
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", metavar="FILE", help="made by `nova0 backup`")
    parser.add_argument("--keep-store", action="store_true", help="only keys and images: the store that is there stays")
    parser.add_argument("--yes", action="store_true", help="do not ask")


def run(args: argparse.Namespace) -> int:
    from pathlib import Path

    from nova0.cli.machine import settings
    from nova0.cli.output import show_json
    from nova0.cli.store import restoring
    from nova0.controller.db.transfer import archive

    done = restoring.restore(
        Path(args.file), settings.state_path(args), keep_store=args.keep_store, yes=args.yes, quiet=args.json
    )
    if args.json:
        show_json(done)
        return 0
    what = "keys and images" if args.keep_store else f"{done['rows']} rows"
    print(f"restored {what} of {done['made']}")
    if done["replaced_store"]:
        print(f"the store that was here: {done['replaced_store']}")
    for image in done["images_without_bytes"]:
        print(f"image {image} has no bytes here: copy its file to images/, or delete it")
    for line in archive.left_out(done["images_elsewhere"]):
        print(f"{line}; they are whole if they are still there")
    print(f"next: {', then '.join(done['next'])}")
    return 0
