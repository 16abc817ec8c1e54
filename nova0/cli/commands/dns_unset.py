"""Delete the DNS records of one name and type.

Example:
    $ nova0 dns unset www.lab.home.arpa A
    deleted www.lab.home.arpa A 192.168.1.201
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="full name, including the zone")
    parser.add_argument("type", type=str.upper, metavar="TYPE", help="record type, such as A, AAAA, CNAME, MX or TXT")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import dns_zones
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure

    cloud = Cloud.of(args)
    zone, old = dns_zones.locate(cloud, args.name, args.type)
    if old is None:
        raise Failure(f"{args.name} has no {args.type} record: see `nova0 dns show {zone['name'][:-1]}`")
    cloud.delete("dns", f"/zones/{zone['id']}/recordsets/{old['id']}")
    dns_zones.wait(cloud, zone["id"])
    return Result({"removed": [old["id"]]}, f"deleted {args.name} {args.type} {', '.join(old['records'])}")
