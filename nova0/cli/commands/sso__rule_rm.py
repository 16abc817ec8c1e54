"""Delete the rules of a group for a project or a class. The members lose those roles at once, and the projects remain.

Example:
    $ nova0 sso-rule rm staff --project lab
    deleted 1 rule of group staff
"""

import argparse

from nova0.cli.classes import group_class
from nova0.cli.commands import sso__rule_add
from nova0.cli.output import Result, counted

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    sso__rule_add.configure_target(parser)
    parser.add_argument("--provider", metavar="NAME", help="delete only the rules of this provider")
    parser.add_argument("--role", metavar="ROLE", help="delete only the rule with this role")


def run(args: argparse.Namespace) -> Result:
    from urllib.parse import quote

    from nova0.cli.classes.members import CLASSES
    from nova0.cli.cloud import providers
    from nova0.cli.failure import Failure

    admin = providers.administrator(args)
    if args.project is None:
        found, wanted = admin.get("identity", CLASSES)["classes"], {"name": args.own_project}
    else:
        found, wanted = (
            admin.get("identity", providers.RULES)["rules"],
            {"project_id": providers.project_id(admin, args.project)},
        )
    wanted |= group_class.source(args)
    if not (found := [one for one in found if all(one[key] == value for key, value in wanted.items())]):
        raise Failure(f"group {args.group} has no such rule: see `nova0 sso-rule list`")
    if len({one["provider"] for one in found}) > 1:
        raise Failure(f"several providers have this rule for a group {args.group}: give --provider", code=2)
    for one in found:
        if args.project is None:
            admin.delete("identity", f"{CLASSES}/{quote(one['name'])}")
        else:
            admin.delete("identity", "/projects/{project_id}/groups/{group_id}/roles/{role_id}".format(**one))
    return Result(found, f"deleted {counted(len(found), 'rule')} of group {args.group}")
