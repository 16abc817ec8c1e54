"""Stop copying to the standby, and delete its copy.

Example:
    $ sudo nova0 standby rm
    the standby has deleted its copy
"""

import argparse

from nova0.cli.output import Result, say

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.machine import mesh_door

    with mesh_door.local_node(args, ("controller",)) as node:
        problem = node.ask("redundancy.remove_standby", 600.0)

    def print_text() -> None:
        if problem:
            say(f"copying has stopped, but the standby still has the keys ({problem}): delete its standby/ directory")
        else:
            say("the standby has deleted its copy")

    return Result({"copy_deleted": not problem, "problem": problem or None}, print_text)
