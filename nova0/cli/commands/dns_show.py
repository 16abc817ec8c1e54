"""Show a DNS zone with its name servers and records.

Example:
    $ nova0 dns show lab.home.arpa
"""

import argparse

from nova0.cli.output import Fields, Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("zone", metavar="ZONE", help="name or ID of the zone")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import dns_zones
    from nova0.cli.cloud.cloud import Cloud

    cloud = Cloud.of(args)
    zone = dns_zones.with_addresses(cloud, dns_zones.find(cloud, args.zone))
    sets = dns_zones.listed(cloud, f"/zones/{zone['id']}/recordsets")
    sets.sort(key=lambda one: (one["name"].lower().split(".")[::-1], one["type"]))
    rows = [
        [one["name"][:-1], one["type"], zone["ttl"] if one["ttl"] is None else one["ttl"], one["status"], value]
        for one in sets
        for value in one["records"]
    ]
    fields = [
        *((key, zone.get(key)) for key in ("name", "id", "status", "fault")),
        ("served on", ", ".join(zone["addresses"])),
    ]
    return Result(
        zone | {"recordsets": sets}, Fields(fields), "", Rows(["NAME", "TYPE", "TTL", "STATUS", "VALUE"], rows)
    )
