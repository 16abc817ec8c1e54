"""List the flavors, which are named server sizes.

You do not need a flavor for a new size: `nova0 launch` accepts --cpus, --memory and --disk.

Example:
    $ nova0 flavor
    NAME      CPUS  MEMORY  DISK    ACCESS
    m1.small  1     2 GiB   20 GiB  public
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import sizes

    found = sorted(sizes.listed(Cloud.of(args)), key=lambda one: (one["ram"], one["vcpus"], one["disk"]))
    rows = [
        [
            one["name"],
            one["vcpus"],
            sizes.memory(one["ram"]),
            f"{one['disk']} GiB",
            "public" if one["public"] else "private",
        ]
        for one in found
    ]
    empty = "no flavors: add one with `nova0 flavor add NAME --cpus N --memory SIZE --disk SIZE`"
    return Result(found, Rows(["NAME", "CPUS", "MEMORY", "DISK", "ACCESS"], rows, empty=empty))
