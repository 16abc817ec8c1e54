"""List the project's profiles, which store options of `nova0 launch`.

Example:
    $ nova0 profile list
    NAME   OPTIONS
    small  --memory=1G --lan
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import profiles

    found = Cloud.of(args).get("nova0", "/profiles")["profiles"]
    rows = [[one["name"], profiles.described(one)] for one in found]
    empty = "no profiles: create one with `nova0 profile create NAME`"
    return Result(found, Rows(["NAME", "OPTIONS"], rows, empty=empty))
