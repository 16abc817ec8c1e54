"""Remove an identity provider with its groups and rules, and suspend its users.

The users, their domain and all projects remain. If you add the provider again under the same name, its users get the
same accounts.

Example:
    $ nova0 sso rm school --yes
    provider school is removed; its 415 users are suspended, and their projects remain
"""

import argparse

from nova0.cli.output import Result, counted

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the provider")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.cloud import providers

    admin = providers.administrator(args)
    found = admin.get("identity", providers.path(args.name))["provider"]
    confirm(f"Remove {args.name} with its rules, and suspend {counted(found['active_users'], 'user')}?", args.yes)
    admin.delete("identity", providers.path(args.name))
    return Result(
        {"id": found["id"], "suspended_users": found["users"]},
        f"provider {args.name} is removed; its {found['users']} users are suspended, and their projects remain",
    )
