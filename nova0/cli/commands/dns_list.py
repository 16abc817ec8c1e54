"""List the project's DNS zones, and those that are shared with it.

Example:
    $ nova0 dns list
    ZONE           STATUS  TTL   ACCESS
    lab.home.arpa  ACTIVE  3600  owner
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import dns_zones
    from nova0.cli.cloud.cloud import Cloud

    cloud = Cloud.of(args)
    zones = dns_zones.listed(cloud, "/zones", sort_key="name")
    rows = [
        [
            one["name"][:-1],
            one["status"],
            one["ttl"],
            "owner" if one["project_id"] == cloud.project_id else "shared",
        ]
        for one in zones
    ]
    empty = "no zones: create one with `nova0 dns create ZONE`"
    return Result(zones, Rows(["ZONE", "STATUS", "TTL", "ACCESS"], rows, empty))
