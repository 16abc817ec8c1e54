"""List the project's load balancers.

Example:
    $ nova0 balancer list
    NAME  STATUS  HEALTH    ADDRESS        PORTS   MEMBERS  AGE
    web   ACTIVE  DEGRADED  192.168.1.202  80/tcp  2        3 h
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result, age, show_table

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--all", action="store_true", help="include all projects, and show the hosts (admin only)")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import balancers
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import host_view

    cloud = host_view.with_host_names(Cloud.of(args)) if args.all else Cloud.of(args)
    if args.all and not cloud.is_admin:
        raise Failure("--all requires the admin role: set OS_CLOUD=nova0-admin on the controller")
    found = balancers.listed(cloud, all_projects="true") if args.all else balancers.listed(cloud)

    def print_text() -> None:
        projects = nouns.project_names(cloud) if args.all else {}
        rows = [
            [
                balancers.name_of(one),
                one["provisioning_status"],
                one["operating_status"],
                balancers.address_of(one),
                balancers.ports_of(one["listeners"]) or "-",
                len(one["members"]),
                *(
                    [one["host"] or "-", projects.get(one["project_id"], one["project_id"]), one["id"]]
                    if args.all
                    else []
                ),
                age(host_view.age_s(one["created_at"])),
            ]
            for one in found
        ]
        columns = ["NAME", "STATUS", "HEALTH", "ADDRESS", "PORTS", "MEMBERS"]
        columns += ["HOST", "PROJECT", "ID", "AGE"] if args.all else ["AGE"]
        empty = "no load balancers: create one with `nova0 balancer create NAME --port 80 SERVER`"
        show_table(columns, rows, empty=empty, least=["ID"] if args.all else [])

    return Result(found, print_text)
