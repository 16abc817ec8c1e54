"""Compare the users and groups with an identity provider now, instead of at the next periodic check.

The exit code is 1 if the provider is unreachable or misconfigured.

Example:
    $ nova0 sso check school
    provider school is ok: 412 of 415 users are active
"""

import argparse

from nova0.cli.output import Result, counted

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the provider")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import providers
    from nova0.cli.failure import Failure

    admin, path = providers.administrator(args), providers.path(args.name)
    found = admin.ask("POST", "identity", f"{path}/check", within_s=providers.CHECK_TIMEOUT_S).json()["provider"]
    if found["error"]:
        Result(found).show(args.json)
        raise Failure(f"the check of {args.name} failed: {found['error']}")
    lines = [f"provider {args.name} is ok: {found['active_users']} of {found['users']} users are active"]
    if count := found["unchecked_users"]:
        lines.append(f"{counted(count, 'active user')} cannot be checked: see `nova0 sso users {args.name}`")
    return Result(found, *lines)
