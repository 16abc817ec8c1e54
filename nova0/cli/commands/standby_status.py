"""Show the age of the standby's copy, on the controller or on the standby.

Example:
    $ sudo nova0 standby status
    lab2 is the standby: its copy is 1.4 s old
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> int:
    import msgspec

    from nova0.cli.checks import redundancy
    from nova0.cli.machine import mesh_door
    from nova0.cli.output import say, show_json

    with mesh_door.local_node(args, ("controller", "host")) as node:
        standby = redundancy.of(node).standby
    if args.json:
        show_json({"standby": msgspec.to_builtins(standby)})
    else:
        say(redundancy.describe(standby) if standby else "no standby is known here: `nova0 standby add` sets one up")
    return 1 if standby and standby.error else 0
