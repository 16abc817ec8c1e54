"""Deletes the resources that a command line names."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from typing import Any

from nova0.cli.asking import confirm
from nova0.cli.failure import Failure
from nova0.cli.output import Result, say


def delete_named(
    args: argparse.Namespace,
    find: Callable[[str], dict[str, Any]],
    delete: Callable[[str], object],
    question: str = "Permanently delete {names}?",
) -> Result:
    """Find everything in `args.name`, ask once, and delete each by its ID. In `question`, `{s}` marks a plural."""
    try:
        names = {one["id"]: one["name"] or one["id"] for one in map(find, args.name)}
    except Failure as failure:
        raise Failure(f"{failure.message}; nothing was deleted") from failure
    confirm(question.format(names=", ".join(names.values()), s="s" * (len(names) > 1)), args.yes)
    for id, name in names.items():
        delete(id)
        if not args.json:
            say(f"{name} is deleted")
    return Result({"removed": list(names)})
