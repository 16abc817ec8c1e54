"""List the guests on this machine, including orphaned guests.

A guest is orphaned if its server was deleted or moved. A host normally removes such guests when it reconciles with the
controller. If there are too many at once (option max_unassigned_removals), it keeps them and marks them "orphaned", in
case the controller is faulty or compromised. They are removed when the controller deletes them individually, or when
you run `nova0 guests release`.

Example:
    $ sudo nova0 guests
    SERVER                                NAME  STATE
    0d6f2a51-7c1e-4b8e-9a39-0f6c1b1f0c11  web1  RUNNING
        orphaned 3 min ago (controller status: deleted)
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import held_guests
    from nova0.cli.machine import mesh_door

    with mesh_door.local_node(args, ("host",)) as node:
        held = held_guests.all_of(node)
    rows = [[g["uuid"], held_guests.name(g), held_guests.state(g), held_guests.doubt(g)] for g in held]
    empty = "no guests on this machine"
    return Result(held, Rows(["SERVER", "NAME", "STATE", "NOTE"], rows, below="NOTE", empty=empty))
