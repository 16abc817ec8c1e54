"""Show a DNS zone with its name servers and records.

Example:
    $ nova0 dns show lab.home.arpa
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("zone", metavar="ZONE", help="name or ID of the zone")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import dns_zones
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.output import show_fields, show_json, show_table

    cloud = Cloud.of(args)
    zone = dns_zones.with_addresses(cloud, dns_zones.find(cloud, args.zone))
    sets = dns_zones.listed(cloud, f"/zones/{zone['id']}/recordsets")
    sets.sort(key=lambda one: (one["name"].lower().split(".")[::-1], one["type"]))
    if args.json:
        show_json(zone | {"recordsets": sets})
        return 0
    show_fields(
        [
            *((key, zone.get(key)) for key in ("name", "id", "status", "fault")),
            ("served on", ", ".join(zone["addresses"])),
        ]
    )
    rows = [
        [one["name"][:-1], one["type"], zone["ttl"] if one["ttl"] is None else one["ttl"], one["status"], value]
        for one in sets
        for value in one["records"]
    ]
    print()
    show_table(["NAME", "TYPE", "TTL", "STATUS", "VALUE"], rows)
    return 0
