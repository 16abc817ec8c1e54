"""Parses the arguments of the quota commands, and runs those for image quotas and S3 quotas."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from nova0.cli.failure import Failure
from nova0.cli.output import Result, Rows

if TYPE_CHECKING:
    from nova0.cli.cloud.cloud import Cloud

Options = dict[str, tuple[str, str]]  # Each option has the name of its quota and a help text.


def assignments(words: list[str]) -> dict[str, str]:
    """Split each NAME=N. The name of a volume type's quota can itself contain "="."""
    parts = (word.rpartition("=") if "=" in word else (word, "", "") for word in words)
    return {name: text for name, _, text in parts}


def parse_limit(argument: str, text: str) -> int | None:
    """Return a limit, or None for "default". Raise Failure, which quotes `argument`."""
    try:
        return None if text == "default" else -1 if text == "unlimited" else int(text)
    except ValueError:
        raise Failure(f"{argument}: give a number, -1 for no limit, or default", code=2) from None


def find(cloud: Cloud, kind: str, name: str) -> str:
    """Return the ID of the "project" or "user" with this name or ID. Raise Failure unless exactly one is visible."""
    own = (cloud.project_id, cloud.project_name) if kind == "project" else (cloud.user_id, cloud.user_name)
    if not cloud.is_admin and name in own:
        return own[0]
    listed = cloud.get("identity", f"/{kind}s")[f"{kind}s"]
    found = [one["id"] for one in listed if one["id"] == name] or [one["id"] for one in listed if one["name"] == name]
    if len(found) != 1:
        raise Failure(f"found {len(found)} {kind}s named {name}: see `{cloud.openstack} {kind} list`")
    return str(found[0])


def configure(parser: argparse.ArgumentParser, options: Options) -> None:
    parser.add_argument("project", metavar="PROJECT", help="project name or ID")
    for option, (_, what) in options.items():
        parser.add_argument(f"--{option.replace('_', '-')}", metavar="N", help=what)


def run(args: argparse.Namespace, options: Options, collection: str) -> Result:
    """Set the quotas that were given, and show all of them. `collection` is their path in the nova0 API."""
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.machine import settings

    wanted = {
        name: parse_limit(f"--{option.replace('_', '-')} {given}", given)
        for option, (name, _) in options.items()
        if (given := getattr(args, option)) is not None
    }
    settings.load(args)
    cloud = Cloud.named()
    path = f"{collection}/{find(cloud, 'project', args.project)}"
    answer = cloud.ask("PUT", "nova0", path, json=wanted).json() if wanted else cloud.get("nova0", path)
    rows = [[name, limit, answer["used"].get(name, "-")] for name, limit in answer["limits"].items()]
    return Result(answer, Rows(["QUOTA", "LIMIT", "USED"], rows))
