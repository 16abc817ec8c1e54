"""Stop copying to the standby, and delete its copy.

Example:
    $ sudo nova0 standby rm
    the standby has deleted its copy
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> int:
    from nova0.cli.machine import mesh_door
    from nova0.cli.output import say, show_json

    with mesh_door.local_node(args, ("controller",)) as node:
        problem = node.ask("redundancy.remove_standby", 600.0)
    if args.json:
        show_json({"copy_deleted": not problem, "problem": problem or None})
    elif problem:
        say(f"copying has stopped, but the standby still has the keys ({problem}): delete its standby/ directory")
    else:
        say("the standby has deleted its copy")
    return 0
