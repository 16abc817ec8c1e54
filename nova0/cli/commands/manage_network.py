"""List, create, delete or audit networks directly in the database, whether or not the controller is running.

A network with server ports cannot be deleted. `audit` reports fixed, floating and router IP addresses that are leaked,
allocated twice, or in use without an allocation. It changes nothing, and exits with code 3 if it finds any.

Example:
    $ sudo nova0 manage network create lab --project class --cidr 10.20.0.0/24
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("action", choices=("list", "create", "delete", "audit"), help="action to perform")
    parser.add_argument("name", nargs="?", metavar="NAME", help="network name or ID")
    parser.add_argument("--project", metavar="PROJECT", help="with create: project that owns the network")
    parser.add_argument("--cidr", metavar="RANGE", help="with create: address range of the subnet")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.failure import Failure
    from nova0.cli.store import offline

    if args.action == "audit":
        return _audit(args)
    every = "/network/v2.0/networks"
    with offline.api(args) as api:
        if args.action == "create":
            project = api.named("/identity/v3/projects", offline.needed(args.project, "--project"), "project")
            own = {"name": offline.needed(args.name, "NAME"), "project_id": project["id"]}
            subnet = own | {"cidr": offline.needed(args.cidr, "--cidr"), "ip_version": 4}
            made = api.ask("POST", every, {"network": own})["network"]["id"]
            try:
                api.ask("POST", "/network/v2.0/subnets", {"subnet": subnet | {"network_id": made}})
            except Failure:
                api.ask("DELETE", f"{every}/{made}")
                raise
            rows = [api.named(every, made, "network")]
        elif args.action == "delete":
            rows = [api.named(every, args.name, "network")]
            confirm(f"Delete the network {rows[0]['name']} with its subnet?", args.yes)
            api.ask("DELETE", f"{every}/{rows[0]['id']}")
        else:
            rows = api.listed(every)
    return offline.table(rows, "id", "name", "project_id", "shared")


def _audit(args: argparse.Namespace) -> Result:
    from nova0.cli.store import offline
    from nova0.controller.db.sql.connection import DATABASE
    from nova0.controller.network.routing import audit

    with offline.store(args) as store:
        found = store.read(lambda: audit.faults(DATABASE.rows))
    return Result(found, *(found or ["no leaked or duplicate addresses"]), code=3 if found else 0)
