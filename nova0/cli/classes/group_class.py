"""Defines a class by a group of an identity provider, for `class add` and `sso-rule add`."""

from __future__ import annotations

import argparse
from typing import Any

from nova0.cli import number
from nova0.cli.output import Result, counted


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--provider", metavar="NAME", help="provider of the group, if the cloud has several")
    parser.add_argument("--role", metavar="ROLE", help="role of the group's members (default: member)")
    parser.add_argument(
        "--quota",
        type=_quota,
        action="append",
        metavar="NAME=LIMIT",
        help="quota of each project, such as instances=2 or ram=4G; repeatable",
    )
    parser.add_argument(
        "--lifetime",
        type=number.duration,
        metavar="DURATION",
        help="time after its creation at which a member's project expires, such as 90d",
    )


def source(args: argparse.Namespace) -> dict[str, Any]:
    """Return the given options that every kind of rule has."""
    return {key: value for key in ("provider", "group", "role") if (value := getattr(args, key)) is not None}


def save(args: argparse.Namespace, name: str) -> Result:
    from urllib.parse import quote

    from nova0.cli.classes import members
    from nova0.cli.failure import Failure
    from nova0.controller.identity.class_list import NAME_RULE, is_name

    if not is_name(name):
        raise Failure(f"{name!r} is not a valid class name: give a name with {NAME_RULE}", code=2)
    given = {"quotas": dict(args.quota or ()), "expires_at": args.expires, "lifetime": args.lifetime}
    wanted = source(args) | {key: value for key, value in given.items() if value is not None}
    answer = members.administrator(args).ask(
        "PUT", "identity", f"{members.CLASSES}/{quote(name)}", json={"class": wanted}
    )
    found = answer.json()["class"]
    known = counted(found["member_count"], "known member")
    return Result(
        found, f"class {name}: each member of group {found['group']} ({known}) gets a project {name}-USER at sign-in"
    )


def _quota(text: str) -> tuple[str, int]:
    from nova0.controller.identity import class_list, class_list_values

    name, _, limit = text.partition("=")
    if name not in class_list.QUOTAS:
        raise argparse.ArgumentTypeError(f"{name[:80]!r}: the quota must be one of {', '.join(class_list.QUOTAS)}")
    try:
        return name, class_list_values.quota(name, limit, 1)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
