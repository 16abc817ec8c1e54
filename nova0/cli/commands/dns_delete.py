"""Delete a DNS zone with all its records and shares.

Example:
    $ nova0 dns delete lab.home.arpa
    Delete the zone lab.home.arpa with all its records? [y/N] y
    lab.home.arpa is deleted
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("zone", metavar="ZONE", help="name or ID of the zone")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.cloud import dns_zones
    from nova0.cli.cloud.cloud import Cloud

    cloud = Cloud.of(args)
    zone = dns_zones.find(cloud, args.zone)
    others = ", including those of other projects" if zone["shared"] else ""
    confirm(f"Delete the zone {zone['name'][:-1]} with all its records{others}?", args.yes)
    cloud.ask("DELETE", "dns", f"/zones/{zone['id']}", headers={"X-Designate-Delete-Shares": str(zone["shared"])})
    return Result({"removed": [zone["id"]]}, f"{zone['name'][:-1]} is deleted")
