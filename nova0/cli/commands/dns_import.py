"""Create a DNS zone from a zone file, such as an export of BIND, Windows DNS, Cloudflare or Route 53.

The cloud's own SOA and NS records replace those of the file. If a line is wrong, nothing is created. A valid record
that nova0 cannot serve is skipped with a warning.

Example:
    $ nova0 dns import example.org.txt
    example.org is active on 192.168.1.10
"""

import argparse
import sys
from pathlib import Path

from nova0.cli.output import Result

JSON = True
MAX_BYTES, TIMEOUT_S = 8 << 20, 300


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, metavar="FILE", help="zone file")
    parser.add_argument("--zone", metavar="ZONE", help="name of the zone, if the file has no $ORIGIN")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import dns_zones
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure

    try:
        with args.file.open("rb") as file:
            data = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise Failure(f"cannot read {args.file}: {error.strerror}", code=2) from None
    if len(data) > MAX_BYTES:
        raise Failure(f"{args.file} is larger than {MAX_BYTES >> 20} MiB", code=2)
    cloud, query = Cloud.of(args), {"name": dns_zones.qualified(args.zone)} if args.zone else {}
    cloud.get("dns", "/limits")  # This renews an expired token, because an upload is not repeated.
    task = cloud.ask(
        "POST",
        "dns",
        "/zones/tasks/imports",
        params=query,
        data=data,
        headers={"Content-Type": "text/dns"},
        within_s=TIMEOUT_S,
    ).json()
    if task["status"] == "ERROR":
        raise Failure(f"{args.file}: {task['message'].rstrip('.')}. Nothing was created")
    for warning in (warnings := task["message"].split(" Warning: ")[1:]):
        print(f"warning: {warning}", file=sys.stderr)
    zone = dns_zones.with_addresses(cloud, dns_zones.wait(cloud, task["zone_id"]))
    return Result(zone | {"warnings": warnings}, dns_zones.summary(zone))
