"""Folders in which each file is an addition: whatever lies there is found, and no list names it."""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Iterator
from types import ModuleType


def modules(package: str) -> Iterator[ModuleType]:
    """The modules in a package, by name, without its packages. Raises what one raises when it is imported."""
    found = pkgutil.iter_modules(importlib.import_module(package).__path__)
    for name in sorted(one.name for one in found if not one.ispkg):
        yield importlib.import_module(f"{package}.{name}")
