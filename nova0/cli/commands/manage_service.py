"""List the compute services in the database, or enable or disable one while the controller is stopped.

While the controller is running, use `nova0 drain`, `nova0 undrain` or `openstack compute service set` instead.

Example:
    $ sudo nova0 manage service disable lab2
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("action", choices=("list", "enable", "disable"), help="action to perform")
    parser.add_argument("name", nargs="?", metavar="NAME", help="host name")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.store import offline

    every = "/v2.1/os-services?binary=nova-compute"
    with offline.api(args, stopped=args.action != "list") as api:
        if args.action != "list":
            service = api.named(every, args.name, "service", key="host")
            api.ask("PUT", f"/v2.1/os-services/{service['id']}", {"status": f"{args.action}d"})
        rows = api.listed(every)
    keys = ("id", "host", "zone", "status", "forced_down")  # whether it is up, only a controller knows
    return offline.table([{key: row[key] for key in keys} for row in rows], *keys)
