"""The options --cpus, --memory and --disk, and the flavor that they select."""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from nova0.cli import number
from nova0.cli.failure import Failure

if TYPE_CHECKING:
    from nova0.cli.cloud.cloud import Cloud

CUSTOM_PREFIX = "custom-"  # The IDs of flavors that were created for a requested size start with this.
_DISK_REFUSAL = "A custom disk can have at most"
_MIB = {"M": 1, "G": 1024, "T": 1024**2}


def configure(parser: argparse.ArgumentParser, *, required: bool = False) -> None:
    add = partial(parser.add_argument, required=required)
    add("--cpus", type=number.whole(1), metavar="N", help="number of virtual CPUs")
    add("--memory", type=_in_units("M"), metavar="SIZE", help="memory, such as 512M or 4G")
    add("--disk", type=_in_units("G"), metavar="SIZE", help="root disk size, such as 40G")


def _in_units(unit: str) -> Callable[[str], int]:
    """Return a parser that converts a size to a whole number of MiB ("M") or GiB ("G")."""

    def parse(text: str) -> int:
        found = re.fullmatch(r"([0-9]{1,9}(?:\.[0-9]{1,3})?) ?([MGT])(?:I?B)?", text.upper())
        if not found:
            raise argparse.ArgumentTypeError(f"{text[:80]!r}: give a number with the unit M, G or T, such as 4G")
        amount = float(found[1]) * _MIB[found[2]] / _MIB[unit]
        if not (1 <= amount < 2**31 and amount.is_integer()):
            raise argparse.ArgumentTypeError(f"{text}: must be a whole number of {unit}iB between 1 and {2**31 - 1}")
        return int(amount)

    return parse


gib = _in_units("G")


def requested(args: argparse.Namespace) -> dict[str, int]:
    """Return the given sizes under the Compute API's names. Raise Failure if a flavor is given as well."""
    names = {"vcpus": "cpus", "ram": "memory", "disk": "disk"}
    given = {key: value for key, option in names.items() if (value := getattr(args, option, None))}
    if given and args.flavor:
        raise Failure("specify either a flavor or --cpus, --memory and --disk", code=2)
    return given


def flavor_of(cloud: Cloud, base: dict[str, Any], given: dict[str, int]) -> dict[str, Any]:
    """Return a flavor with the given sizes, and otherwise those of `base`. The cloud may create it."""
    size = {key: base[key] for key in ("vcpus", "ram", "disk")} | given
    if not size["disk"]:
        raise Failure("the flavor has no disk size to keep: specify one with --disk", code=2)
    try:
        return dict(cloud.post("nova0", "/custom-flavors", {"flavor": size})["flavor"])
    except Failure as failure:
        from nova0.cli.servers import host_view

        # The cloud's owner also has the administrator's credentials, to which the limit of the disk does not apply.
        if not (failure.message.startswith(_DISK_REFUSAL) and (admin := host_view.admin_in_project(cloud))):
            raise
        if os.environ.get("OS_CLOUD"):
            raise Failure(f"{failure.message} To exceed the limit as the cloud's owner, unset OS_CLOUD") from None
        return dict(admin.post("nova0", "/custom-flavors", {"flavor": size})["flavor"])


def listed(cloud: Cloud) -> list[dict[str, Any]]:
    """Return the summaries of the visible flavors. An administrator also gets the private ones of all projects."""
    return [summary(one) for one in cloud.pages("compute", "/flavors/detail", "flavors", is_public="None")]


def summary(flavor: dict[str, Any]) -> dict[str, Any]:
    shown = {key: flavor[key] for key in ("id", "name", "vcpus", "ram", "disk")}
    return shown | {"public": flavor["os-flavor-access:is_public"]}


def memory(mib: int) -> str:
    return f"{mib} MiB" if mib % 1024 else f"{mib // 1024} GiB"


def described(flavor: dict[str, Any]) -> str:
    """Return a flavor's CPUs, memory and disk as text."""
    cpus = f"{flavor['vcpus']} vCPU{'s' * (flavor['vcpus'] != 1)}"
    return f"{cpus}, {memory(flavor['ram'])} memory, {flavor['disk']} GiB disk"
