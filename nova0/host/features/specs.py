"""Defines and discovers the declarations of host features. Commands use them too, so they import no other code."""

from __future__ import annotations

import importlib
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from nova0 import host

Reference = str  # It is `MODULE:NAME`, relative to nova0.host.


@dataclass(frozen=True, kw_only=True)
class FeatureSpec:
    """Everything that shared code knows about a host feature."""

    name: str  # This is the name of its package.
    noun: str  # Logs and health issues use this plural.
    feature: Reference  # This is a subclass of `Feature`.
    files: tuple[str, ...] = ()  # These globs name its entries in the state directory, which a purge deletes.
    programs: tuple[str, ...] = ()  # A real host can run the feature only if these are installed.
    remove_all: Reference = ""  # It gets the state directory, stops the daemons, and returns a line for each.
    ports: Reference = ""  # It gets the state directory, and returns the (protocol, port) pairs to open in a firewall.


@cache
def specs() -> tuple[FeatureSpec, ...]:
    """Return the declaration of each package that has a `spec.py`, by name."""
    packages = {file.parent.name for root in host.__path__ for file in Path(root).glob("*/spec.py")}
    return tuple(resolve(f"{package}.spec:SPEC") for package in sorted(packages))


def resolve(reference: Reference) -> Any:
    module, _, name = reference.partition(":")
    return getattr(importlib.import_module(f"{host.__name__}.{module}"), name)


def files() -> list[str]:
    """Return the globs of all features' entries in the state directory."""
    return [glob for spec in specs() for glob in spec.files]


def ports(state_dir: Path) -> list[tuple[str, int]]:
    """Return the protocols and ports on which features of this host must be reachable now."""
    return [one for spec in specs() if spec.ports for one in resolve(spec.ports)(state_dir)]


def remove_all(state_dir: Path) -> list[str]:
    """Stop the daemons of all features while no agent runs, and return a line for each. Raise OSError."""
    return [line for spec in specs() if spec.remove_all for line in resolve(spec.remove_all)(state_dir)]
