"""Change the expiry time of all users and projects of a class.

When a class expires, its users cannot log in and its servers are stopped. Nothing is deleted, and setting a later time
restores access.

Example:
    $ nova0 class expire os101 now
    class os101: 30 users and 30 projects expire at 2027-03-31T18:00:00Z
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="CLASS", help="class name")
    parser.add_argument("when", type=number.expiry, metavar="WHEN", help="90m, 12h, 30d, 2027-03-31, now or never")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.classes import members

    admin = members.administrator(args)
    found = members.Members.everybody(admin).of(args.name)
    found.expire(admin, args.when)
    then = f"expire at {args.when}" if args.when else "do not expire"
    return Result(
        {"users": sorted(found.users), "projects": sorted(found.projects), "expires_at": args.when or None},
        f"class {args.name}: {len(found.users)} users and {len(found.projects)} projects {then}",
    )
