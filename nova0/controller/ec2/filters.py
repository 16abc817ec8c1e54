"""Filters and pagination for the Describe actions."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

import msgspec
import re2

from nova0.controller.ec2.account import Item, invalid
from nova0.controller.errors import AwsError

MAX_VALUES = 200
MAX_RESULTS = 1000
UNREPORTED = "Unreported"  # Filters can read this member of an item, but the response omits it.
# scripts/aws-model extracts the documented filters of each action, with their paths where the name determines one.
DOCUMENTED: dict[str, dict[str, str]] = msgspec.json.decode(Path(__file__).with_suffix(".json").read_bytes())["filters"]


@dataclass(frozen=True)
class Query:
    """The parameters Filters, MaxResults and NextToken."""

    filters: list[Item] = field(default_factory=list)
    max_results: int | None = None
    next_token: str = ""
    action: str = ""

    def values(self, name: str) -> list[str]:
        """Return the values of all filters that have this name."""
        return [value for one in self.filters if one.get("Name") == name for value in one.get("Values", ())]

    def page(self, member: str, items: dict[str, Item], names: str = "", tags: str = "Tags") -> Item:
        """Return the response with the matching items, which are ordered by their keys.

        `names` adds to the documented filters, as NAME=PATH, where PATH selects members of an item. The default PATH is
        the name in camel case. `tags` is the member that the tag filters read.
        """
        if sum(len(one.get("Values", ())) for one in self.filters) > MAX_VALUES:
            raise AwsError("FilterLimitExceeded", f"A request can have at most {MAX_VALUES} filter values.")
        if self.max_results is not None and not 1 <= self.max_results <= MAX_RESULTS:
            raise invalid(f"MaxResults must be between 1 and {MAX_RESULTS}.")
        try:
            after = base64.b64decode(self.next_token, b"-_", validate=True).decode()
        except ValueError:
            raise AwsError("InvalidPaginationToken", "The pagination token is invalid.") from None
        tests = [_test(one, _paths(self.action, names), tags) for one in self.filters]
        keys = [key for key in sorted(items) if key > after and all(test(items[key]) for test in tests)]
        shown = keys[: self.max_results]
        token = {"NextToken": base64.urlsafe_b64encode(shown[-1].encode()).decode()} if shown != keys else {}
        for key in shown:
            items[key].pop(UNREPORTED, None)
        return {member: [items[key] for key in shown], **token}


@cache
def _paths(action: str, names: str) -> dict[str, list[str]]:
    paths = DOCUMENTED.get(action, {}) | dict(one.partition("=")[::2] for one in names.split())
    return {name: (path or name.title().replace("-", "")).split(".") for name, path in paths.items()}


def _test(wanted: Item, paths: dict[str, list[str]], tags: str) -> Callable[[Item], bool]:
    name, matches = wanted.get("Name", ""), _matcher(wanted.get("Values", []))
    if tags and name.startswith("tag:"):
        return lambda item: any(tag["Key"] == name[4:] and matches(tag["Value"]) for tag in item.get(tags, ()))
    path = (paths | ({"tag-key": [tags, "Key"], "tag-value": [tags, "Value"]} if tags else {})).get(name)
    if path is None:
        raise invalid(f"The filter '{name}' is invalid")
    return lambda item: any(map(matches, _values(item, path)))


def _matcher(values: list[str]) -> Callable[[str], Any]:
    """`*` matches any text, `?` at most one character, and a backslash escapes. RE2 keeps the time linear."""
    if not any(re.search(r"[*?\\]", one) for one in values):
        return set(values).__contains__
    tokens = (re.findall(r"\\.|.", one) for one in values)
    patterns = ("".join({"*": ".*", "?": ".?"}.get(token) or re2.escape(token[-1]) for token in one) for one in tokens)
    try:
        matches: Callable[[str], Any] = re2.compile("(?s)" + "|".join(f"(?:{one})" for one in patterns)).fullmatch
    except re2.error:
        raise invalid("The filter's patterns are too long.") from None
    return matches


def _values(value: Any, path: list[str]) -> Iterator[str]:
    if isinstance(value, list):
        for one in value:
            yield from _values(one, path)
    elif isinstance(value, dict):
        yield from _values(value.get(path[0]) if path else None, path[1:])
    elif value is not None and not path:
        yield str(value).lower() if isinstance(value, bool) else str(value)
