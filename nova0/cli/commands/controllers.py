"""List the controllers of a cloud with failover, and show which one is the leader.

Run this command on any controller. docs/how-to/failover.md explains how to add one.

Example:
    $ sudo nova0 controllers
    HOST  ROLE      STATE  VERSION  SCHEMA
    lab1  leader    up     0.2.0    43
    lab2  follower  up     0.2.0    43
    lab3  follower  down   0.2.0    43
"""

import argparse

from nova0.cli.output import Result, say, show_table

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    import msgspec

    from nova0.cli.cluster import controllers

    status = controllers.status(args)

    def print_text() -> None:
        show_table(
            ["HOST", "ROLE", "STATE", "VERSION", "SCHEMA"],
            [[one.host, one.role, one.state, one.version, str(one.schema)] for one in status.controllers],
            empty="this cloud has a single controller: docs/how-to/failover.md explains how to add more",
        )
        for one in status.controllers:
            if not one.complete:
                say(f"{one.host} may lack data files, so the other controllers are preferred as the next leader")
        if status.error:
            say(status.error)

    return Result(
        {"controllers": msgspec.to_builtins(status.controllers), "epoch": status.epoch, "error": status.error},
        print_text,
    )
