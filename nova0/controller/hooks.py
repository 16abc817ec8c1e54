"""Lets a lower layer call the services above it, which name their implementations in their declarations."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import Generic, ParamSpec, TypeVar

from nova0.controller.db.sql.connection import DATABASE, Connection
from nova0.controller.db.store import Store
from nova0.controller.specs import registry
from nova0.controller.specs.model import ServiceSpec

P = ParamSpec("P")
R = TypeVar("R")


class Hook(Generic[P, R]):
    """A function signature that services implement under `name` in `ServiceSpec.hooks`."""

    def __init__(self, name: str) -> None:
        self.name = name

    def each(self, *args: P.args, **kwargs: P.kwargs) -> list[R]:
        """Call the implementation of each service that is in use, inside a transaction."""
        return [self._function(spec)(*args, **kwargs) for spec in self._specs if is_used(spec)]

    def each_declared(self, *args: P.args, **kwargs: P.kwargs) -> list[R]:
        """Call every implementation, which also loads the services that are unused."""
        return [self._function(spec)(*args, **kwargs) for spec in self._specs]

    def one(self, *args: P.args, **kwargs: P.kwargs) -> R:
        """Call the only implementation."""
        [spec] = self._specs
        return self._function(spec)(*args, **kwargs)

    @cached_property
    def _specs(self) -> list[ServiceSpec]:
        return [spec for spec in registry.specs() if self.name in spec.hooks]

    def _function(self, spec: ServiceSpec) -> Callable[P, R]:
        return registry.resolve(spec.hooks[self.name])


def is_used(spec: ServiceSpec, store: Connection = DATABASE) -> bool:
    """Return whether shared code must call a service. Call this inside a transaction."""
    return not spec.loaded_for or any(store.rows(f"SELECT 1 FROM {table} LIMIT 1") for table in spec.loaded_for)  # noqa: S608


def is_offered(spec: ServiceSpec) -> bool:
    """Return False for an add-on that is disabled. Call this inside a transaction."""
    return not spec.supervisor or is_used(spec)


def used_specs(store: Store) -> list[ServiceSpec]:
    """Return the declarations of the services that are in use. Call this outside a transaction."""
    return store.read(lambda: list(filter(is_used, registry.specs())))


def load(store: Store) -> None:
    """Import the tables, hooks and indexes of the services that are in use, before the process serves anything.

    Otherwise the database thread would import them, and a request could wait forever for the same import lock.
    """
    for spec in used_specs(store):
        _import(spec)


def load_if_used(store: Store, name: str) -> bool:
    """Return whether a service is in use, and import it as `load` does. Another process may have begun to use it."""
    spec = registry.named(name)
    if found := store.read(lambda: is_used(spec)):
        _import(spec)
    return found


def _import(spec: ServiceSpec) -> None:
    drains = (reference for one in spec.drained for reference in (one.names, one.move))
    for reference in (*spec.tables, *spec.hooks.values(), *(data.index_class for data in spec.data), *drains):
        registry.resolve(reference)
