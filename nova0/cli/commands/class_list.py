"""List the users of one or all classes, with their project, server count and expiry time.

Example:
    $ nova0 class list
    CLASS  USER   PROJECT  SERVERS  EXPIRES
    os101  alice  alice    2        2027-03-31T21:59:59Z
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="?", metavar="CLASS", help="class name (default: all classes)")


def run(args: argparse.Namespace) -> Result:
    from collections import Counter

    from nova0.cli.classes import members
    from nova0.controller.auth import expiry as times

    admin = members.administrator(args)
    there = members.Members.everybody(admin)
    projects = {one["id"]: name for name, one in there.projects.items()}
    servers = Counter(one["tenant_id"] for one in admin.pages("compute", "/servers/detail", "servers", all_tenants=1))
    rows = []
    for name in [args.name] if args.name else there.classes():
        users = [(user, one.get("default_project_id"), one) for user, one in there.of(name).users.items()]
        if rule := there.rules.get(name):
            own = [one for one in rule["projects"] if one["id"] in projects]
            users += [(one["user"], one["id"], there.projects[projects[one["id"]]]) for one in own]
            if not users and not args.json:
                users = [(f"(group {rule['group']})", None, {times.EXPIRES_AT: rule["expires_at"]})]
        rows += [
            {
                "class": name,
                "user": user,
                "project": projects.get(id),
                "servers": servers[id],
                "expires_at": times.of(one),
            }
            for user, id, one in sorted(users, key=lambda row: row[0])
        ]
    cells = [["-" if value is None else value for value in row.values()] for row in rows]
    empty = "no classes: create one with `nova0 class add`"
    return Result(rows, Rows(["CLASS", "USER", "PROJECT", "SERVERS", "EXPIRES"], cells, empty))
