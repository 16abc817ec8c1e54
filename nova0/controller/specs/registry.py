"""Discovers the declarations of the services, and resolves the code that they name."""

from __future__ import annotations

import importlib
from functools import cache
from pathlib import Path
from typing import Any

from nova0 import controller
from nova0.controller.specs import core
from nova0.controller.specs.model import Api, AwsApi, Cells, Events, Reference, ServiceSpec
from nova0.objects.state_files import DataDirectory


@cache
def specs() -> tuple[ServiceSpec, ...]:
    """Return the declarations of the core and of each package that has a `spec.py`, from the lowest layer up."""
    packages = {file.parent.name for root in controller.__path__ for file in Path(root).glob("*/spec.py")}
    found = [core.SPEC, *(resolve(f"{package}.spec:SPEC") for package in packages)]
    return tuple(sorted(found, key=lambda spec: (spec.layer, spec.name)))


def named(name: str) -> ServiceSpec:
    """Return the declaration of one service."""
    return next(spec for spec in specs() if spec.name == name)


@cache
def apis() -> dict[str, Api]:
    """Return the OpenStack APIs by name, in the alphabetical order of their services and with the core's last."""
    ordered = sorted(specs(), key=lambda spec: (spec is core.SPEC, spec.name))
    return {api.name: api for spec in ordered for api in spec.apis}


def per_site_apis() -> set[str]:
    """Return the names of the APIs that a parent forwards to its cells."""
    return {api.name for spec in specs() if spec.cells is Cells.PER_SITE for api in spec.apis}


@cache
def aws_apis() -> dict[str, AwsApi]:
    """Return the AWS APIs by name, in alphabetical order."""
    return dict(sorted((api.name, api) for spec in specs() for api in spec.aws_apis))


@cache
def events() -> tuple[Events, ...]:
    """Return the kinds of change on the event stream."""
    return tuple(one for spec in specs() for one in spec.events)


def directories() -> list[DataDirectory]:
    """Return the data directories of all services. Several services can share one."""
    return list({data.directory.path: data.directory for spec in specs() for data in spec.data}.values())


def shards() -> list[str]:
    """Return the shards of all data directories."""
    return [shard for directory in directories() for shard in directory.shards]


def resolve(reference: Reference) -> Any:
    """Import and return a module, or an object in a module."""
    module, _, name = reference.partition(":")
    return getattr(_module(module), name) if name else _module(module)


@cache
def _module(name: str) -> Any:
    return importlib.import_module(f"{controller.__name__}.{name}")
