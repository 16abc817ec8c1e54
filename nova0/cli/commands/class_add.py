"""Create users and projects from a CSV file, with quotas, an expiry time and login files for each user.

The first line of the file names the columns. Only `user` is required. Optional columns are project (default: one per
user), role, email, password (default: generated), expires, and the project quotas instances, cores, ram (MiB),
networks, volumes, gigabytes, images and image_mb. --quota applies to the projects for which the file has no value.

Each project gets a network and security group rules that allow SSH and ping. Running the command again adds new users
and updates existing ones, except for their passwords. It never removes users. See
docs/how-to/teaching.md.

With --group instead of a file, the members of a group at an identity provider form the class. They sign in with their
own accounts, and get their projects then. See docs/how-to/group-roles.md.

Example:
    $ nova0 class add os101.csv --expires 2027-03-31
    class os101: 30 users (30 new) in 30 projects; give each user their credentials directory from os101/
"""

import argparse
from pathlib import Path

from nova0.cli import number
from nova0.cli.classes import group_class
from nova0.cli.output import Result, say, show_table

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    users = parser.add_mutually_exclusive_group()
    users.add_argument("file", type=Path, nargs="?", metavar="FILE", help="CSV file that lists the users")
    users.add_argument("--group", metavar="GROUP", help="group of an identity provider whose members are the users")
    parser.add_argument("--name", metavar="CLASS", help="class name (default: taken from the file or the group)")
    parser.add_argument(
        "--expires",
        type=number.expiry,
        metavar="WHEN",
        help="expiry time for rows that have none, such as 90d or 2027-03-31",
    )
    parser.add_argument(
        "--out", type=Path, metavar="FOLDER", help="directory for the login files (default: the class name)"
    )
    parser.add_argument("--encoding", metavar="NAME", help="the file's encoding if it is not Unicode, such as gbk")
    parser.add_argument(
        "--user-column", metavar="HEADER", help="column with the user names (default: user, a login column, or email)"
    )
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation on a terminal")
    parser.add_argument("--dry-run", action="store_true", help="only show how the file is parsed")
    group_class.configure(parser)


def run(args: argparse.Namespace) -> Result:
    import sys

    from nova0.cli import terminal
    from nova0.cli.asking import confirm
    from nova0.cli.classes import class_list, credentials, members
    from nova0.cli.cloud import workflows
    from nova0.cli.failure import Failure
    from nova0.deprecation import warn_user

    if args.group is not None:
        if args.out or args.encoding or args.user_column or args.dry_run:
            raise Failure("--out, --encoding, --user-column and --dry-run apply only to a file", code=2)
        return group_class.save(args, args.name or "-".join(args.group.replace("/", " ").split()))
    if args.file is None:
        raise Failure("give a FILE or --group", code=2)
    if args.provider or args.role or args.lifetime:
        raise Failure("--provider, --role and --lifetime apply only to --group: a file has columns for them", code=2)
    listed, name = class_list.read(args.file, args.encoding, args.user_column), args.name or args.file.stem
    if not class_list.is_name(name):
        raise Failure(f"{name!r} is not a valid class name: use --name with {class_list.NAME_RULE}", code=2)
    students, folder = listed.students, args.out or Path(name)
    own_quotas = {(one.project, key) for one in students for key in one.quotas}
    for one in students:
        one.quotas |= {key: limit for key, limit in args.quota or () if (one.project, key) not in own_quotas}
        one.expires = args.expires if one.expires is None else one.expires
    for note in listed.notes:
        print(terminal.cell(f"nova0: {args.file}: {note}"), file=sys.stderr)
    admin = members.administrator(args)
    for running in admin.get("nova0", "/operations", running="true")["operations"]:
        if running["subject"] == name and not args.dry_run:  # Its users must not get new passwords below.
            list(workflows.results(admin, running, quiet=args.json))
    there = members.Members.everybody(admin)
    members.check_names(name, students, there)
    rows = [{"new": one.user not in there.users} | vars(one) for one in students]
    added = {one.project for one in students} - {*there.projects}
    if name in there.classes() and (defaults := sorted(added - {one.project for one in students if one.quotas})):
        warn_user(f"these new projects get the default quotas, unless you repeat --quota: {', '.join(defaults)}")
    is_interactive = sys.stdin.isatty() and sys.stdout.isatty() and not args.json
    if not args.json and (args.dry_run or is_interactive):
        show_table(
            ["USER", "PROJECT", "ROLE", "EXPIRES", "QUOTAS"],
            [
                [
                    one.user,
                    one.project,
                    one.role,
                    one.expires or "-",
                    " ".join(f"{k}={v}" for k, v in one.quotas.items()),
                ]
                for one in students
            ],
        )
    if not args.dry_run:
        confirm(f"Create or update these {len(students)} accounts?", args.yes or not is_interactive)
        try:
            credentials.write(admin, students, there, folder)
        except OSError as error:
            raise Failure(f"cannot write the login files: {error}. Nothing was created") from error
        body = {"name": name, "students": [vars(one) for one in students]}
        workflows.wait(admin, workflows.start(admin, "create-class", body), quiet=args.json)

    def print_text() -> None:
        if not args.dry_run:
            counts = (
                f"{len(rows)} users ({sum(row['new'] for row in rows)} new) in {len({one.project for one in students})}"
            )
            say(f"class {name}: {counts} projects; give each user their credentials directory from {folder}/")

    return Result([{key: value for key, value in row.items() if key != "password"} for row in rows], print_text)
