"""List, create or delete projects directly in the database, whether or not the controller is running.

A project that still has servers, images or networks cannot be deleted.

Example:
    $ sudo nova0 manage project create class
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("action", choices=("list", "create", "delete"), help="action to perform")
    parser.add_argument("name", nargs="?", metavar="NAME", help="project name or ID")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.store import offline

    every = "/identity/v3/projects"
    with offline.api(args) as api:
        if args.action == "create":
            rows = [api.ask("POST", every, {"project": {"name": offline.needed(args.name, "NAME")}})["project"]]
        elif args.action == "delete":
            rows = [api.named(every, args.name, "project")]
            confirm(f"Delete the project {rows[0]['name']} with its roles, quotas and credentials?", args.yes)
            api.ask("DELETE", f"{every}/{rows[0]['id']}")
        else:
            rows = api.listed(every)
    return offline.table(rows, "id", "name", "domain_id", "enabled")
