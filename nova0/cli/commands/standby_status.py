"""Show the age of the standby's copy, on the controller or on the standby.

The exit code is 1 if copying fails, if the standby lacks data files or could not be promoted, or if its copy is
more than 10 s old.

Example:
    $ sudo nova0 standby status
    lab2 is the standby: its copy is 1.4 s old
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    return status_of(args, may_lag=False)


def status_of(args: argparse.Namespace, *, may_lag: bool) -> Result:
    """Return the standby's status. With `may_lag`, only an error counts as a failure."""
    import msgspec

    from nova0.cli.checks import redundancy
    from nova0.cli.machine import mesh_door

    with mesh_door.local_node(args, ("controller", "host")) as node:
        status = redundancy.of(node)
    standby = status.standby
    is_behind = standby and standby.age_s is not None and not may_lag and status.problems()
    return Result(
        {"standby": msgspec.to_builtins(standby)},
        redundancy.describe(standby) if standby else "no standby is known here: `nova0 standby add HOST` sets one up",
        code=1 if standby and (standby.error or is_behind) else 0,
    )
