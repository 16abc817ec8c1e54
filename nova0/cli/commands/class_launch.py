"""Create the same server in each project of a class.

Each server uses its project's network, default security group and quota, and gets the SSH key of a student who has
uploaded one. The other students add theirs with `nova0 rebuild NAME --with-key`. A private IMAGE is shared with the
projects.

The command prints one line for each project, and exits with code 1 if any has failed. You can repeat it: a project that
has a server named NAME is skipped. The launch continues on the controller if you interrupt the command.

The options are those of `nova0 launch`, except --key, --lan, --cell, --share, --nesting, --volume and --spare.
--network must name a network that the projects may use.

Example:
    $ nova0 class launch os101 debian homework --memory 1G --expires 14d
    alice: homework is created
    bob: homework already exists
"""

import argparse
from typing import Any

from nova0.cli.commands import launch
from nova0.cli.output import Progress, Result, say
from nova0.cli.servers import application_options

JSON = True
_REFUSED = {
    "key": "each server gets its student's key",
    "lan": "each student can run `nova0 expose`",
    "cell": "the networks of a class are not in a cell",
    "share": "attach it to each server with `nova0 share attach NAME SERVER`",
    "nesting": "attach it to each server with `nova0 share attach NAME SERVER`",
    "volume": "a volume belongs to one project",
    "spare": "a warm pool belongs to one project",
}


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("class_name", metavar="CLASS", help="class name")
    parser.add_argument("image", metavar="IMAGE", help="image name or ID")
    parser.add_argument("name", metavar="NAME", help="name of the server in each project")
    parser.add_argument("--profile", metavar="PROFILE", help="take the options that are not given from this profile")
    launch.configure_server(parser)
    launch.configure_env_file(parser)
    launch.configure_labels(parser)
    application_options.configure(parser, "user of the program of an OCI image")
    parser.add_argument("--volume")
    parser.add_argument("--spare", action="store_true")
    for action in parser._actions:
        if action.dest in _REFUSED:
            action.help = argparse.SUPPRESS
        elif action.dest == "network":
            action.help = "shared network, or none for no network (default: each project's own)"


def run(args: argparse.Namespace) -> int:
    from nova0.cli.classes import members
    from nova0.cli.cloud import workflows
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import application_settings, launching, profiles, servers

    application_settings.read_env_files(args)
    admin = members.administrator(args)
    members.Members.everybody(admin).of(args.class_name)  # A typo must be reported before a long download.
    if args.profile is not None:
        profiles.apply(Cloud.of(args), args, launch.configure_server)
    for option, reason in _REFUSED.items():
        if getattr(args, option):
            raise Failure(f"--{option} does not apply to a class: {reason}", code=2)
    uses_own_networks, args.network = not args.network, args.network or "none"
    progress = Progress(quiet=args.json)
    try:
        server = launching.prepare(admin, args, progress).server
    finally:
        progress.end()
    if uses_own_networks:
        del server["networks"]
    operation = workflows.start(admin, "launch-class", {"class": args.class_name, "server": server})
    rows = []
    for one in workflows.results(admin, operation, quiet=args.json):
        rows.append(
            {"project": one["name"], "id": one["id"] or None, "outcome": one["outcome"]}
            | {"error": admin.qualify_hints(one["error"]) or None, "note": one.get("note")}
        )
        if not args.json:
            _print_row(rows[-1], args.name)
    if not args.json and any(row["note"] for row in rows):
        say(f"a student without an SSH key adds one with `nova0 rebuild --with-key {servers.typed(args.name)}`")
    Result(rows).show(args.json)
    workflows.check(admin, operation)
    return 0


def _print_row(row: dict[str, Any], name: str) -> None:
    from nova0.cli import terminal

    if row["error"]:
        terminal.complain(terminal.cell(f"{row['project']}: {row['error']}"))
    else:
        outcome = "is created" if row["outcome"] == "created" else "already exists"
        say(f"{row['project']}: {name} {outcome}" + (f" ({row['note']})" if row["note"] else ""))
