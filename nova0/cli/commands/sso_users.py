"""List the users of an identity provider, with their groups and the end of their access.

Each check renews the access of the users in state `checked`. For the others, only a sign-in renews it, because the
provider gave no refresh token. See docs/how-to/group-roles.md.

Example:
    $ nova0 sso users school
    NAME   STATE    VALID UNTIL           GROUPS
    alice  checked  2027-03-31T18:00:00Z  students
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the provider")
    parser.add_argument("user", nargs="?", default="", metavar="USER", help="show only this user")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import providers

    found = providers.administrator(args).get("identity", f"{providers.path(args.name)}/accounts", name=args.user)[
        "accounts"
    ]
    rows = []
    for one in found:
        state = "suspended" if one["reason"] else "checked" if one["is_checked"] else "unchecked"
        rows.append([one["name"], state, one["valid_until"] or "-", ", ".join(one["groups"]), one["reason"]])
    return Result(found, Rows(["NAME", "STATE", "VALID UNTIL", "GROUPS", "REASON"], rows, "no users", below="REASON"))
