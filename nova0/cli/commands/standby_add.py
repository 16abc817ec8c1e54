"""Keep a copy of the controller's database, keys and images on another machine.

Run this command on an SQLite controller. The machine must have joined the cluster. It receives all keys except the root
key, so trust it as much as the controller. If the controller is lost, run `nova0 standby promote` there.

Example:
    $ sudo nova0 standby add lab2
    lab2 is the standby: its copy is 0.3 s old
"""

import argparse

from nova0.cli.output import Result

JSON = True
WAIT_S = 30.0


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", metavar="HOST", help="name of the machine that keeps the copy")


def run(args: argparse.Namespace) -> Result:
    import time

    from nova0.cli.cluster import controllers
    from nova0.cli.commands import standby_status
    from nova0.cli.machine import mesh_door

    with mesh_door.local_node(args, ("controller",)) as node:
        node.ask("redundancy.add_standby", 60.0, host=args.host)
    deadline = time.monotonic() + WAIT_S
    while time.monotonic() < deadline and (standby := controllers.status(args).standby):
        if standby.error or standby.age_s is not None:
            break
        time.sleep(0.1)
    return standby_status.status_of(args, may_lag=True)
