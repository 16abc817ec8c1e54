"""Drivers by name: each kind has a group of entry points (`nova0.drivers` for virt drivers), to which any package adds.
nova0's own are entry points like all others (setup.py)."""

from __future__ import annotations

import importlib
import sys
from functools import cache
from importlib.metadata import EntryPoint, entry_points
from typing import TypeVar

from nova0.objects.errors import DriverError

T = TypeVar("T")


def load(group: str, name: str, kind: type[T]) -> type[T]:
    """The subclass of `kind` with that name in the group, or at `package.module:Class`. Raises DriverError with the
    names there are, or with what is wrong with that class."""
    places = {name} if ":" in name else {point.value for point in offered(group) if point.name == name}
    if not places:
        raise DriverError(f"no such driver: {_choices(group)}")
    if len(places) > 1:
        raise DriverError(f"several packages have a driver of that name: use one of {', '.join(sorted(places))}")
    (place,) = places
    module, _, attribute = place.partition(":")
    try:
        found = getattr(importlib.import_module(module), attribute)
    except Exception as error:
        raise DriverError(f"{place} cannot be loaded ({error}): install its package and dependencies") from error
    if not (isinstance(found, type) and issubclass(found, kind)):
        raise DriverError(f"{place} is not a driver: specify a subclass of {kind.__module__}.{kind.__name__}")
    return found


def offered(group: str) -> tuple[EntryPoint, ...]:
    """The group's entry points of all packages on Python's path."""
    return _offered(group, tuple(sys.path))


@cache
def _offered(group: str, path: tuple[str, ...]) -> tuple[EntryPoint, ...]:
    """Once for each path: reading what every package offers takes tens of milliseconds."""
    return tuple(entry_points(group=group))


def _choices(group: str) -> str:
    names = sorted({point.name for point in offered(group)})
    text = f"use {', '.join([*names, 'package.module:Class'])}, or install the package that has it"
    if any(point.value.startswith("nova0.") for point in offered(group)):
        return text
    return (
        f"{text}. The built-in drivers are missing because nova0 was installed as an earlier version: install it "
        "again with pip"
    )
