"""Read, extend and check the recorded public interface (docs/reference/compatibility.md).

An entry has a name, such as "flag nova0 ps --all", and a dictionary of properties. Each line of the record is one
entry that must stay compatible. A name can have several lines, because a compatible change adds one and removes none.
"""

from __future__ import annotations

import json
import re
from ast import literal_eval
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

Properties = dict[str, Any]
Interface = dict[str, Properties]
Record = list[tuple[str, Properties]]

CODE = Path(__file__).with_name("interface.txt")
JSON_KEYS = Path(__file__).with_name("json-keys.txt")
RESTORE_ADVICE = (
    "These changes break the public interface. Keep the old form working (see docs/reference/compatibility.md):"
)
RECORD_ADVICE = "Run `.venv-test/bin/python scripts/interface` and commit the result to record these new entries:"
ROLES = ("public", "any", "reader", "member", "manager", "admin", "service")  # From least to most privileged.


def read(path: Path) -> Record:
    """Return the entries of a record. A line is a name, optionally followed by a tab and properties in JSON."""
    lines = (line.partition("\t") for line in path.read_text().splitlines())
    return [(name, json.loads(properties or "{}")) for name, _, properties in lines]


def extend(path: Path, current: Interface) -> int:
    """Add the entries that the record lacks, keep all of its lines, and return the number of new lines."""
    old = set(path.read_text().splitlines()) if path.exists() else set()
    new = {f"{name}\t{json.dumps(value, sort_keys=True)}" if value else name for name, value in current.items()}
    path.write_text("".join(f"{line}\n" for line in sorted(old | new)))
    return len(new - old)


def unrecorded(record: Record, current: Interface) -> list[str]:
    """Return the names that are part of the interface but not of the record."""
    return sorted(current.keys() - {name for name, _ in record})


def breaks(record: Iterable[tuple[str, Properties]], current: Interface) -> list[str]:
    """Return a message for each recorded entry that has disappeared or changed incompatibly."""
    found = set()
    for name, old in record:
        if name == "option api.enabled_apis" and name in current:  # Its default is all APIs, so that list may grow.
            default = current[name]["default"]
            if set(literal_eval(old["default"])) <= set(literal_eval(default)):
                old = old | {"default": default}
        problems = _compare(old, current[name]) if name in current else ["it was removed"]
        found |= {f"{name}: {problem}" for problem in problems}
    return sorted(found)


def _compare(old: Properties, new: Properties) -> Iterator[str]:
    for key in sorted(old.keys() | new.keys()):
        before, after = old.get(key), new.get(key)
        if key == "parameters" and before is not None and after is not None:
            yield from _compare_parameters(before, after)
        elif key == "arguments":
            yield from _compare_arguments(before or [], after or [])
        elif key == "types":
            for name, kind in (before or {}).items():
                if name in (after or {}) and not _accepts_type(name, kind, new[key][name]):
                    yield f"the type of {name} changed from {kind} to {new[key][name]}"
        elif not _is_compatible(key, before, after):
            yield f"{key} changed from {before!r} to {after!r}"


def _is_compatible(key: str, before: Any, after: Any) -> bool:
    """Return whether a property may change like this. An absent property is None."""
    if before == after:
        return True
    if key == "required":  # A required choice, written as "a or b", may gain alternatives.
        earlier = [set(one.split(" or ")) for one in before or ()]
        return all(any(choice <= set(one.split(" or ")) for choice in earlier) for one in after or ())
    if key in ("abstract", "taken"):  # Obligations of the user may only shrink.
        return set(after or ()) <= set(before or ())
    if key in ("bases", "allow"):
        return set(before or ()) <= set(after or ())
    if key == "parameters":  # A name that was not callable may become so.
        return before is None
    if key in ("choices", "min", "max") and after is None:  # The restriction was lifted.
        return True
    if before is None or after is None:
        return False
    if key == "choices":
        return set(before) <= set(after)
    if key in ("min", "since"):
        return bool(after <= before)
    if key in ("max", "until"):
        return bool(after >= before)
    if key == "role":
        return ROLES.index(after) <= ROLES.index(before)
    if key == "values":
        return _accepts_count(before, after)
    return False


def _accepts_type(name: str, before: str, after: str) -> bool:
    """Return whether a union has only grown, or for a result, only shrunk."""
    old, new = _members(before), _members(after)
    return new <= old if name == "return" else old <= new


def _members(kind: str) -> set[str]:
    """Return the members of a union. A literal type is the union of its values."""
    literal = re.fullmatch(r"Literal\[([^]]*)\]", kind)
    return set(literal[1].split(", ") if literal else kind.split(" | "))


def _accepts_count(before: str, after: str) -> bool:
    """Return whether an argparse `nargs` allows every number of values that the recorded one allowed."""
    wider = {"0": "?*", "1": "?*+", "?": "*", "+": "*"}
    return after == before or after in wider.get(before, "")


def _compare_arguments(old: list[Properties], new: list[Properties]) -> Iterator[str]:
    """Compare the positional arguments of a command. Users do not type their names, which only reveal a move."""
    names = [argument["name"] for argument in new]
    for position, argument in enumerate(old):
        name = argument["name"]
        if position >= len(new):
            yield f"the argument {name} was removed"
        elif name in names and names[position] != name:
            yield f"the argument {name} was moved"
        else:
            for problem in _compare(argument, {**new[position], "name": name}):
                yield f"the argument {name}: {problem}"
    for argument in new[len(old) :]:
        if argument["values"] not in ("?", "*", "..."):
            yield f"the new argument {argument['name']} is required"


class _Parameter(NamedTuple):
    names: list[str]  # The current name, then its deprecated names.
    default: str | None
    position: int | None  # None if it is keyword-only.
    by_keyword: bool


def _parse(parameters: list[str]) -> tuple[list[_Parameter], set[str]]:
    """Split a signature such as ["a", "/", "b|old_b=1", "*", "c=2", "**"] into parameters and variadic markers."""
    parsed: list[_Parameter] = []
    keyword_only = False
    for text in parameters:
        if text == "/":
            parsed = [parameter._replace(by_keyword=False) for parameter in parsed]
        elif text.startswith("*"):
            keyword_only = True
        else:
            names, equals, default = text.partition("=")
            position = None if keyword_only else len(parsed)
            parsed.append(_Parameter(names.split("|"), default if equals else None, position, True))
    return parsed, {"*args", "**kwargs"}.intersection(parameters)


def _compare_parameters(before: list[str], after: list[str]) -> Iterator[str]:
    (old, old_variadic), (new, new_variadic) = _parse(before), _parse(after)
    yield from (f"{marker} was removed" for marker in old_variadic - new_variadic)
    unmatched = list(new)
    for was in old:
        name = was.names[0]
        if was.by_keyword:
            match = next((one for one in new if one.by_keyword and set(was.names) <= set(one.names)), None)
        else:
            match = next((one for one in new if one.position == was.position), None)
        if match is None:
            yield f"the parameter {'|'.join(was.names)} was removed or renamed"
            continue
        unmatched = [one for one in unmatched if one is not match]
        if was.position is not None and match.position != was.position:
            yield f"the parameter {name} was moved"
        if was.default is not None and match.default is None:
            yield f"the parameter {name} became required"
        elif was.default not in (None, "...", match.default):
            yield f"the default of {name} changed from {was.default} to {match.default}"
    for one in unmatched:
        if one.default is None:
            yield f"the new parameter {one.names[0]} is required"
        elif one.position is not None and "*args" in old_variadic:
            yield f"the new parameter {one.names[0]} takes a value from *args"
