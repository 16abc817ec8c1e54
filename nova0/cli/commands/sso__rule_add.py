"""Give the members of a provider's group a role on a project, or each a project of their own.

The group '*' means every user of the provider. Own projects form a class, and each is created when its user signs in.
Running the command again updates the class and its projects. See docs/how-to/group-roles.md.

The role admin on any project applies to the whole cloud. For an administrator of one project, use the role manager.

Example:
    $ nova0 sso-rule add staff --project lab --role manager
    $ nova0 sso-rule add '*' --own-project sandbox --quota instances=2 --lifetime 90d
"""

import argparse
import sys

from nova0.cli import number
from nova0.cli.classes import group_class
from nova0.cli.output import Result, counted

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    configure_target(parser)
    parser.add_argument(
        "--expires", type=number.expiry, metavar="WHEN", help="expiry time of all own projects, such as 2027-03-31"
    )
    group_class.configure(parser)


def configure_target(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("group", metavar="GROUP", help="name of the group at the provider, or '*'")
    target = parser.add_mutually_exclusive_group(required=True)
    target.add_argument("--project", metavar="PROJECT", help="existing project that the members share")
    target.add_argument("--own-project", metavar="CLASS", help="class in which each member has a project CLASS-USER")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import providers
    from nova0.cli.failure import Failure

    if args.own_project is not None:
        return group_class.save(args, args.own_project)
    if args.quota or args.lifetime or args.expires is not None:
        raise Failure("--quota, --expires and --lifetime apply only to --own-project", code=2)
    admin = providers.administrator(args)
    wanted = group_class.source(args) | {"project_id": providers.project_id(admin, args.project)}
    saved = admin.post("identity", providers.RULES, {"rule": wanted})
    rule = saved["rule"]
    for warning in saved.get("warnings", ()):  # Release 0.3.0 sends none.
        print(f"warning: {warning}", file=sys.stderr)
    members = counted(rule["member_count"], "known member")
    return Result(rule, f"group {rule['group']} ({members}) has the role {rule['role']} on project {rule['project']}")
