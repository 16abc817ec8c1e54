"""Show the age of the standby's copy, on the controller or on the standby.

The exit code is 1 if copying fails, if the standby lacks data files, or if its copy is more than 10 s old.

Example:
    $ sudo nova0 standby status
    lab2 is the standby: its copy is 1.4 s old
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> int:
    return show(args, may_lag=False)


def show(args: argparse.Namespace, *, may_lag: bool) -> int:
    """Print the status, and return the exit code. With `may_lag`, only an error counts as a failure."""
    import msgspec

    from nova0.cli.checks import redundancy
    from nova0.cli.machine import mesh_door
    from nova0.cli.output import say, show_json

    with mesh_door.local_node(args, ("controller", "host")) as node:
        status = redundancy.of(node)
    standby = status.standby
    if args.json:
        show_json({"standby": msgspec.to_builtins(standby)})
    else:
        say(redundancy.describe(standby) if standby else "no standby is known here: `nova0 standby add` sets one up")
    is_behind = standby and standby.age_s is not None and not may_lag and status.problems()
    return 1 if standby and (standby.error or is_behind) else 0
