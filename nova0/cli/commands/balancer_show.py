"""Show a load balancer's addresses and traffic, and the health of each member.

A member is ONLINE if it passes its health check, and in ERROR if it fails. The host is shown to administrators and
on the controller's machine.

Example:
    $ nova0 balancer show web
"""

import argparse

from nova0.cli.output import Fields, Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="BALANCER", help="load balancer name or ID")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import balancers
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import host_view

    cloud = Cloud.of(args)
    balancer = balancers.read(host_view.with_host_names(cloud), balancers.find(cloud, args.name)["id"])
    fields = [
        *((key, balancer[key]) for key in ("name", "id")),
        ("status", balancer["provisioning_status"]),
        ("fault", balancer["fault"]),
        ("health", balancer["operating_status"]),
        ("address", balancer["vip_address"]),
        ("LAN address", balancer["lan_address"]),
        ("LAN name", balancer.get("lan_name")),
        ("ports", balancers.ports_of(balancer["listeners"])),
        ("host", balancer["host"]),
        ("connections", "{active_connections:,} active, {total_connections:,} in total".format(**balancer["stats"])),
        ("traffic", "{bytes_in:,} bytes in, {bytes_out:,} bytes out".format(**balancer["stats"])),
        ("request errors", balancer["stats"]["request_errors"]),
        ("created", balancer["created_at"]),
    ]
    rows = []
    for member in balancer["members"]:
        ports = balancers.ports_of(
            [one for one in balancer["listeners"] if one["default_pool_id"] == member["pool_id"]]
        )
        rows.append(
            [
                member["name"] or "-",
                member["address"],
                member["protocol_port"],
                ports or "-",
                member["operating_status"],
            ]
        )
    cells = sorted(rows)
    return Result(
        balancer,
        Fields(fields),
        "",
        Rows(["MEMBER", "ADDRESS", "PORT", "LISTENER", "HEALTH"], cells, empty="no members"),
    )
