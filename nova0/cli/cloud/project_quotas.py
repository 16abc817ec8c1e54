"""The options and the output that the commands for image quotas and S3 quotas share."""

from __future__ import annotations

import argparse

from nova0.cli.failure import Failure

Options = dict[str, tuple[str, str]]  # Each option has the name of its quota and a help text.


def configure(parser: argparse.ArgumentParser, options: Options) -> None:
    parser.add_argument("project", metavar="PROJECT", help="project name or ID")
    for option, (_, what) in options.items():
        parser.add_argument(f"--{option.replace('_', '-')}", metavar="N", help=what)


def run(args: argparse.Namespace, options: Options, collection: str) -> int:
    """Set the quotas that were given, and show all of them. `collection` is their path in the nova0 API."""
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.machine import settings
    from nova0.cli.output import show_json, show_table

    wanted = {}
    for option, (name, _) in options.items():
        given = getattr(args, option)
        if given is None:
            continue
        try:
            wanted[name] = None if given == "default" else int(given)
        except ValueError:
            flag = f"--{option.replace('_', '-')}"
            raise Failure(f"{flag} {given}: give a number, -1 for no limit, or default", code=2) from None
    settings.load(args)
    cloud = Cloud.named()
    projects = cloud.get("identity", "/projects")["projects"]
    found = [project["id"] for project in projects if args.project in (project["id"], project["name"])]
    if len(found) != 1:
        raise Failure(f"found {len(found)} projects named {args.project}: see `{cloud.openstack} project list`")
    path = f"{collection}/{found[0]}"
    answer = cloud.ask("PUT", "nova0", path, json=wanted).json() if wanted else cloud.get("nova0", path)
    if args.json:
        show_json(answer)
        return 0
    show_table(
        ["QUOTA", "LIMIT", "USED"],
        [[name, limit, answer["used"].get(name, "-")] for name, limit in answer["limits"].items()],
    )
    return 0
