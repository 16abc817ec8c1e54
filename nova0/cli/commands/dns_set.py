"""Create or replace the DNS records of one name and type, and wait until they resolve.

A target, as in a CNAME or MX record, is a full name whose trailing dot is optional. A single label is a name in the
zone, except in a PTR record. A TXT value is quoted and split as necessary.

Example:
    $ nova0 dns set www.lab.home.arpa A 192.168.1.201 192.168.1.202
    $ nova0 dns set lab.home.arpa MX '10 mail.example.org'
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="full name, including the zone")
    parser.add_argument("type", type=str.upper, metavar="TYPE", help="record type, such as A, AAAA, CNAME, MX or TXT")
    parser.add_argument("values", nargs="+", metavar="VALUE", help="one value for each record")
    parser.add_argument(
        "--ttl", type=number.whole(0), metavar="SECONDS", help="TTL (default: unchanged, or the zone's)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import dns_zones
    from nova0.cli.cloud.cloud import Cloud

    cloud = Cloud.of(args)
    zone, old = dns_zones.locate(cloud, args.name, args.type)
    wanted = {
        "name": dns_zones.qualified(args.name),
        "type": args.type,
        "records": dns_zones.records(zone["name"], args.type, args.values),
    }
    if args.ttl is not None:
        wanted["ttl"] = args.ttl
    path = f"/zones/{zone['id']}/recordsets" + (f"/{old['id']}" if old else "")
    saved = dns_zones.wait(
        cloud, zone["id"], cloud.ask("PUT" if old else "POST", "dns", path, json=wanted).json()["id"]
    )
    return Result(
        saved,
        f"{args.name} {args.type} is {', '.join(saved['records'])}"
        + (f" (was {', '.join(old['records'])})" if old else ""),
    )
