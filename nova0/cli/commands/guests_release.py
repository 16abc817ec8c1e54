"""Delete this machine's orphaned guests and their disks.

First verify that they are orphaned: compare `nova0 guests` on this machine with `nova0 ps --all` on the controller. No
action is needed for guests that the controller assigns to this host again or deletes individually.

Example:
    $ sudo nova0 guests release
    0d6f2a51-7c1e-4b8e-9a39-0f6c1b1f0c11  web1  RUNNING  orphaned 3 min ago (controller status: deleted)
    ...
    remove these 5 guests and their disks from this machine? [y/N] y
    5 guests were removed
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", nargs="*", metavar="SERVER", help="server IDs (default: all orphaned guests)")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result | int:
    import sys

    from nova0.cli.asking import confirm
    from nova0.cli.cluster import held_guests
    from nova0.cli.failure import Failure
    from nova0.cli.machine import mesh_door

    with mesh_door.local_node(args, ("host",)) as node:
        kept = {guest["uuid"]: guest for guest in held_guests.all_of(node) if guest["kept"]}
        unknown = [uuid for uuid in args.server if uuid not in kept]
        if unknown:
            raise Failure(
                f"{', '.join(unknown)}: not an orphaned guest on this host; nothing was released: see `nova0 guests`"
            )
        if args.server:
            kept = {uuid: kept[uuid] for uuid in args.server}
        if not kept:
            return Result({"released": [], "left": []}, lambda: print("no orphaned guests on this host"))
        for guest in kept.values():
            words = (guest["uuid"], held_guests.name(guest), held_guests.state(guest), held_guests.doubt(guest))
            print("  ".join(words), file=sys.stderr if args.json else sys.stdout)
        confirm(f"remove {held_guests.count(len(kept), 'these')} and their disks from this machine?", args.yes)
        gone = node.call(f"compute@{node.members()[0]['host']}", "release", {"uuids": list(kept)}, timeout_s=1800)
    left = [uuid for uuid in kept if uuid not in gone]
    line = f"{held_guests.count(len(gone))} {'was' if len(gone) == 1 else 'were'} removed"
    Result({"released": gone, "left": left}, lambda: print(line)).show(args.json)
    if left:
        raise Failure(f"could not remove {', '.join(left)}: see `nova0 guests` and the host's log")
    return 0
