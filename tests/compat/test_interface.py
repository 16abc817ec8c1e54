"""Verify that the code offers the recorded public interface, and that the check detects each kind of break."""

from __future__ import annotations

import argparse
import json
import types
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
from oslo_config import cfg

from nova0.controller.api.resource import route
from nova0.deprecation import renamed_arguments
from nova0.mesh import surface
from tests.compat import interface, json_keys, listing
from tests.compat.interface import Interface, Properties


@pytest.fixture(scope="module")
def current() -> Interface:
    return listing.current()


def test_every_recorded_entry_is_still_compatible(current: Interface) -> None:
    broken = interface.breaks(interface.read(interface.CODE), current)
    assert not broken, "\n".join([interface.RESTORE_ADVICE, *broken])


def test_every_entry_is_recorded(current: Interface) -> None:
    new = interface.unrecorded(interface.read(interface.CODE), current)
    assert not new, "\n".join([interface.RECORD_ADVICE, *new])


def verify(before: Iterable[tuple[str, Properties]], after: Iterable[tuple[str, Properties]], expected: str) -> None:
    """Verify that a change is reported with the expected text, or is compatible if that text is empty."""
    old, new = (json.loads(json.dumps(dict(entries))) for entries in (before, after))
    assert interface.breaks(old.items(), old) == []
    found = interface.breaks(old.items(), new)
    assert any(expected in message for message in found) if expected else found == [], found


def command(arguments: dict[str, dict[str, Any]], name: str = "launch") -> listing.Entries:
    parser = argparse.ArgumentParser()
    subparser = parser.add_subparsers().add_parser(name)
    for argument, settings in arguments.items():
        subparser.add_argument(argument, **settings)
    return listing.commands(parser)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ({"--all": {}}, {}, "flag nova0 launch --all: it was removed"),
        ({"--all": {"action": "store_true"}}, {"--all": {}}, "values changed"),
        ({"--key": {}}, {"--key": {"required": True}}, "required changed"),
        ({}, {"--key": {"required": True}}, "required changed"),
        ({"--role": {"choices": "ab"}}, {"--role": {"choices": "a"}}, "choices changed"),
        ({"--role": {}}, {"--role": {"choices": "a"}}, "choices changed"),
        ({}, {"image": {}}, "the new argument image is required"),
        ({"image": {}}, {}, "the argument image was removed"),
        ({"image": {"nargs": "?"}}, {"image": {}}, "the argument image: values changed"),
        ({"image": {}, "name": {}}, {"name": {}, "image": {}}, "the argument image was moved"),
        ({"--debug": {}}, {"--debug": {}, "--disk": {}}, "abbreviation nova0 launch --debug: min changed"),
        ({"--wait-ready": {}}, {"--wait-ready": {}, "--wait": {}}, "abbreviation nova0 launch --wait-ready"),
        ({}, {"--key": {}, "image": {"nargs": "?"}}, ""),
        ({"image": {}}, {"source": {"nargs": "?"}}, ""),
        ({"--role": {"choices": "a"}}, {"--role": {"choices": "ab"}}, ""),
        ({"--all": {}}, {"--all": {"help": argparse.SUPPRESS}}, ""),
    ],
)
def test_change_of_a_command(before: dict[str, Any], after: dict[str, Any], expected: str) -> None:
    verify(command(before), command(after), expected)


def test_a_required_choice_may_gain_an_alternative_but_not_lose_one() -> None:
    two, three = ([("command nova0 launch", {"required": [choice]})] for choice in ("a or b", "a or b or c"))
    verify(two, three, "")
    verify(three, two, "required changed")


def test_renamed_command() -> None:
    verify(command({}), command({}, "boot"), "command nova0 launch: it was removed")


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (lambda a, b: 0, lambda a: 0, "b was removed or renamed"),
        (lambda a: 0, lambda b: 0, "a was removed or renamed"),
        (lambda a, b: 0, lambda b, a: 0, "a was moved"),
        (lambda a, b=1: 0, lambda a, c=1, b=1: 0, "b was moved"),
        (lambda a: 0, lambda *, a: 0, "a was moved"),
        (lambda a: 0, lambda a, /: 0, "a was removed or renamed"),
        (lambda a=1: 0, lambda a: 0, "a became required"),
        (lambda a=1: 0, lambda a=2: 0, "the default of a changed from 1 to 2"),
        (lambda a: 0, lambda a, *, b: 0, "the new parameter b is required"),
        (lambda **more: 0, lambda: 0, "**kwargs was removed"),
        (lambda *more: 0, lambda a=1, *more: 0, "takes a value from *args"),
        (renamed_arguments(a="b")(lambda b: 0), lambda b: 0, "b|a was removed or renamed"),
        (lambda: 0, 7, "parameters changed"),
        (lambda a: 0, lambda a, b=1, *, c=2: 0, ""),
        (lambda a: 0, lambda a=1: 0, ""),
        (lambda *, a, b: 0, lambda b, a: 0, ""),
        (lambda a, /: 0, lambda b, /: 0, ""),
        (lambda a: 0, renamed_arguments(a="b")(lambda b: 0), ""),
    ],
)
def test_change_of_a_function(before: Any, after: Any, expected: str) -> None:
    verify(listing.python_object("f", before), listing.python_object("f", after), expected)


def module(source: str) -> listing.Entries:
    made = types.ModuleType("sample")
    exec(f"from abc import ABC, abstractmethod\nfrom msgspec import Struct\n{source}", vars(made))
    return listing.python_names(made, "*")


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ("class A: ...", "class B: ...", "sample.A: it was removed"),
        ("class A:\n def run(self): ...", "class A: ...", "sample.A.run: it was removed"),
        ("class A(ABC): ...", "class A(ABC):\n @abstractmethod\n def run(self): ...", "abstract changed"),
        ("class A(Struct):\n x: int", "class A(Struct):\n x: int\n y: int", "the new parameter y is required"),
        ("class A(KeyError): ...", "class A(Exception): ...", "bases changed"),
        ("class A(Struct):\n x: int", "class A(Struct):\n x: int\n y: int = 0", ""),
        ("class A:\n def run(self): ...", "class B:\n def run(self): ...\nclass A(B): ...", ""),
    ],
)
def test_change_of_a_class(before: str, after: str, expected: str) -> None:
    verify(module(before), module(after), expected)


@pytest.mark.parametrize(
    ("after", "expected"),
    [
        (cfg.IntOpt("threads", default=2, min=1), "option api.workers: it was removed"),
        (cfg.StrOpt("workers", default="2"), "type changed from 'Integer' to 'String'"),
        (cfg.IntOpt("workers", default=3, min=1), "default changed"),
        (cfg.IntOpt("workers", default=2, min=2), "min changed"),
        (cfg.IntOpt("workers", default=2, min=1, max=8), "max changed"),
        (cfg.IntOpt("workers", default=2, min=0), ""),
        (cfg.IntOpt("threads", default=2, min=1, deprecated_name="workers"), ""),
    ],
)
def test_change_of_an_option(after: cfg.Opt, expected: str) -> None:
    verify(listing.options("api", [cfg.IntOpt("workers", default=2, min=1)]), listing.options("api", [after]), expected)


def routes(**changes: Any) -> listing.Entries:
    settings = {"method": "GET", "path": "/things/<id>", "needs": "member", "query": {"name": {}}, **changes}
    return listing.routes("/v2.1", route(**settings)(lambda request: None).routes)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"method": "POST"}, "route GET /v2.1/things/{}: it was removed"),
        ({"query": {}}, "?name: it was removed"),
        ({"needs": "admin"}, "role changed"),
        ({"since": "2.10"}, "since changed"),
        ({"until": "2.35"}, "until changed"),
        ({"needs": "reader", "path": "/things/<uuid>", "query": {"name": {}, "limit": {}}}, ""),
    ],
)
def test_change_of_a_route(changes: dict[str, Any], expected: str) -> None:
    verify(routes(), routes(**changes), expected)


def mesh_method(signature: str, allow: str = "MEMBER") -> listing.Entries:
    names = dict(vars(surface))
    exec(f"class API(Surface):\n topic = 't'\n @call(allow={allow})\n def stop{signature}: ...", names)
    return listing.mesh_methods(names["API"])


@pytest.mark.parametrize(
    ("signature", "allow", "expected"),
    [
        ("(self, id: str) -> int", "MEMBER", "uuid was removed or renamed"),
        ("(self, uuid: int) -> int", "MEMBER", "the type of uuid changed"),
        ("(self, uuid: str) -> int | None", "MEMBER", "the type of return changed"),
        ("(self, uuid: str) -> int", "CONTROLLER", "allow changed"),
        ("(self, uuid: str | None, hard: bool = False) -> int", "(MEMBER, HOST)", ""),
    ],
)
def test_change_of_a_mesh_method(signature: str, allow: str, expected: str) -> None:
    verify(mesh_method("(self, uuid: str) -> int"), mesh_method(signature, allow), expected)


@pytest.mark.parametrize(
    ("after", "expected"),
    [
        ([{"hosts": {"lab1": {"up": True}}}], "[].id: it was removed"),
        ([{"id": 1, "hosts": {"lab1": {}}}], "[].hosts.*.up: it was removed"),
        ({"id": 1, "hosts": {"lab1": {"up": True}}}, "[].id: it was removed"),
        ([{"id": 2, "new": 3, "hosts": {"lab2": {"up": False}}}], ""),
    ],
)
def test_change_of_json_output(after: Any, expected: str) -> None:
    def keys(document: Any) -> listing.Entries:
        return ((path, {}) for path in json_keys.key_paths(document, ["[].hosts"]))

    verify(keys([{"id": 1, "hosts": {"lab1": {"up": True}}}]), keys(after), expected)


def test_recording_only_adds(tmp_path: Path) -> None:
    path = tmp_path / "record.txt"
    first: Interface = {"entry-point a": {}, "python f": {"parameters": ["a"]}}
    second: Interface = {"entry-point b": {}, "python f": {"parameters": ["a", "b=1"]}}
    assert interface.extend(path, first) == 2
    assert interface.unrecorded(interface.read(path), second) == ["entry-point b"]
    assert [interface.extend(path, second) for _ in range(2)] == [2, 0]
    assert interface.breaks(interface.read(path), second) == ["entry-point a: it was removed"]
    assert "python f: the parameter b was removed or renamed" in interface.breaks(interface.read(path), first)
