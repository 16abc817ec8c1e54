"""Create a DNS zone, and wait until the name servers answer for it.

See docs/how-to/dns.md.

Example:
    $ nova0 dns create lab.home.arpa
    lab.home.arpa is active on 192.168.1.10
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("zone", metavar="ZONE", help="name of the new zone")
    parser.add_argument("--email", metavar="ADDRESS", help="contact in the SOA record (default: hostmaster@ZONE)")
    parser.add_argument(
        "--ttl", type=number.whole(0), default=300, metavar="SECONDS", help="default TTL of the records (default: 300)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import dns_zones
    from nova0.cli.cloud.cloud import Cloud

    cloud, name = Cloud.of(args), dns_zones.qualified(args.zone)
    zone = cloud.post(
        "dns", "/zones", {"name": name, "email": args.email or f"hostmaster@{name[:-1]}", "ttl": args.ttl}
    )
    zone = dns_zones.with_addresses(cloud, dns_zones.wait(cloud, zone["id"]))
    return Result(zone, dns_zones.summary(zone))
