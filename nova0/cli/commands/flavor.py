"""List the flavors, which are named server sizes.

You do not need a flavor for a new size: `nova0 launch` accepts --cpus, --memory and --disk.

Example:
    $ nova0 flavor
    NAME      CPUS  MEMORY  DISK    ACCESS
    m1.small  1     2 GiB   20 GiB  public
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.output import show_json, show_table
    from nova0.cli.servers import sizes

    found = sorted(sizes.listed(Cloud.of(args)), key=lambda one: (one["ram"], one["vcpus"], one["disk"]))
    if args.json:
        show_json(found)
        return 0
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
    show_table(["NAME", "CPUS", "MEMORY", "DISK", "ACCESS"], rows, empty="no flavors: add one with `nova0 flavor add`")
    return 0
