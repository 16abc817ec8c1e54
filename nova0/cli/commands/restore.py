"""Restore the controller, servers, volumes or shares from a backup.

Without --disks, --server, --volume or --share, the command restores the controller, on the same or a new machine. It
verifies the backup and asks for confirmation. The replaced database is kept as a file, missing images and keys are
added, and a running controller is restarted while guests keep running. Credentials and roles that were revoked after
the backup stay revoked if the replaced database is readable, and the command names the newer resources that disappear,
and the resources whose data is missing.

With one of these options, it restores data from a backup of the whole cloud. Only --replace overwrites
an existing server and its volumes. With --as, the data becomes a new, stopped server or a new volume beside the
original (docs/how-to/backup.md).

Example:
    $ sudo nova0 restore /srv/nova0.tar --yes
    restored 5210 rows from the backup of 2026-12-24 03:00 UTC
    the previous database was saved as /var/lib/nova0/store.sqlite.20261225-091500
    next: nova0 store accept
"""

import argparse

from nova0.cli.backups import options
from nova0.cli.output import Result, say

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "file",
        nargs="?",
        metavar="PATH",
        help=f"a tar file, {options.DESTINATION} (default with a NAME: that of the only plan)",
    )
    what = parser.add_mutually_exclusive_group()
    what.add_argument("--keep-store", action="store_true", help="restore only keys and images")
    what.add_argument("--disks", action="store_true", help="restore all servers, volumes and shares that no host has")
    what.add_argument("--server", metavar="NAME", help="restore one lost or deleted server, with its lost volumes")
    what.add_argument("--volume", metavar="NAME", help="restore one lost or deleted volume")
    parser.add_argument("--share", metavar="NAME", help="restore the files of a shared directory")
    parser.add_argument(
        "--revive-access", action="store_true", help="also undo password changes, revocations and deletions of users"
    )
    parser.add_argument(
        "--replace", action="store_true", help="with --server or --share: return an existing one to the backup in place"
    )
    parser.add_argument(
        "--as", dest="new_name", metavar="NAME", help="with --server or --volume: restore a copy under this name"
    )
    parser.add_argument(
        "--device", metavar="DEVICE", help="with --server and --as: restore only this disk, such as vda, as a volume"
    )
    parser.add_argument("--backup", metavar="NAME", help="the backup in the directory (default: the newest)")
    options.add_key_file(parser)
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from pathlib import Path

    import msgspec

    from nova0.cli.backups.destinations import Opener
    from nova0.cli.failure import Failure
    from nova0.cli.machine import settings
    from nova0.cli.store import data_files, restoring
    from nova0.controller.recovery import archive, discarded

    only_disks = args.disks or args.server is not None or args.volume is not None
    if args.share is not None and (only_disks or args.keep_store):
        raise Failure("--share cannot be used with --keep-store, --disks, --server or --volume", code=2)
    only_disks = only_disks or args.share is not None
    if args.file is None and (args.disks or not only_disks):
        raise Failure("name a PATH: only --server, --volume and --share default to the destination of the plan", code=2)
    if args.revive_access and (only_disks or args.keep_store):
        raise Failure("--revive-access applies only when the database is restored", code=2)
    if args.replace and args.server is None and args.share is None:
        raise Failure("--replace needs --server NAME or --share NAME", code=2)
    if args.device is not None and (args.server is None or args.new_name is None):
        raise Failure("--device needs --server NAME and --as NAME", code=2)
    if args.new_name is not None:
        from nova0.cli.backups import copy_commands

        if args.replace or (args.server is None and args.volume is None):
            raise Failure("--as needs --server NAME or --volume NAME, and cannot be used with --replace", code=2)
        return copy_commands.restore_copy(args)
    if only_disks:
        from nova0.cli.backups import commands

        return commands.restore_disks(args)
    opener = Opener(args, args.file)
    is_repository = opener.destination.kind != "directory" or Path(args.file).is_dir() or args.backup or args.key_file
    done = restoring.restore(
        opener.open() if is_repository else Path(args.file),
        settings.state_path(args),
        keep_store=args.keep_store,
        yes=args.yes,
        quiet=args.json,
        backup=args.backup,
        revive_access=args.revive_access,
    )
    missing_data = [one.as_json() for one in done["missing_data"]]

    def print_text() -> None:
        what = "keys and images" if args.keep_store else f"{done['rows']} rows"
        print(f"restored {what} from the backup of {done['made']}")
        if done["replaced_store"]:
            print(f"the previous database was saved as {done['replaced_store']}")
        if done["discarded"]:
            say("these resources are newer than the backup, and only the previous database has them:")
        for line in discarded.describe(done["discarded"]):
            say(f"- {line}")
        if done["revoked"]:
            say("these changes were made after the backup and remain in effect (--revive-access undoes them too):")
        for line in done["revoked"]:
            say(f"- {line}")
        for line in done["warnings"]:
            say(f"warning: {line}")
        for name in done["newer_objects"]:
            say(f"S3 object {name} keeps its current content, because the backup does not have the earlier one")
        data_files.show_missing(done["missing_data"])
        for line in archive.left_out(done["images_elsewhere"]):
            print(f"{line}; these images still work if that store has their data")
        for line in done["machine_files"]:
            say(line)
        print(f"next: {', then '.join(done['next'])}")

    return Result(
        done | {"discarded": msgspec.to_builtins(done["discarded"]), "missing_data": missing_data}, print_text
    )
