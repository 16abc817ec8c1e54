"""The names of traits and of resource classes: the standard ones, those an admin made, and any that a provider has.

By the last, hosts need register nothing, and a name that is deleted while it is given to a provider is still known.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from functools import cache

from nova0.controller.db.placement_tables import CustomNameRow
from nova0.controller.db.store import Store
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.placement import providers
from nova0.controller.placement.providers import Provider

MOST_CUSTOM = 4096  # of each kind
_MOST_NAMED = 10  # names in an error


@dataclass(frozen=True)
class Names:
    kind: str
    standard: Callable[[], Collection[str]]
    of: Callable[[Provider], Iterable[str]]

    def all(self, store: Store) -> list[str]:
        """The standard ones first."""
        return [*self.standard(), *sorted((self._made(store) | self.in_use(store)).difference(self.standard()))]

    def in_use(self, store: Store) -> set[str]:
        return {name for provider in providers.every(store) for name in self.of(provider)}

    def unknown(self, store: Store, names: Iterable[str]) -> set[str]:
        left = set(names).difference(self.standard())
        if left:
            left -= self._made(store)
        for provider in providers.every(store) if left else ():
            left.difference_update(self.of(provider))
            if not left:
                break
        return left

    def check(self, store: Store, names: Iterable[str], field: str) -> None:
        """Raises BadRequest, naming that field of the request."""
        if unknown := self.unknown(store, names):
            listed = ", ".join(sorted(unknown)[:_MOST_NAMED])
            raise BadRequest(f"{field}: No such {self.kind} {listed}.", resource=self.kind.replace(" ", "_"))

    def find(self, store: Store, name: str) -> None:
        """Raises NotFound."""
        if self.unknown(store, [name]):
            raise NotFound(f"No such {self.kind} {name}.")

    def add(self, store: Store, name: str) -> bool:
        """Whether it is new. One that only a provider had stays from now on."""
        is_new = bool(self.unknown(store, [name]))
        return store.write(lambda: self._add(name)) and is_new

    def delete(self, store: Store, name: str, successor: str | None = None) -> None:
        """With a `successor` it is renamed. Raises NotFound, BadRequest for a standard one, Conflict for one in use."""
        self.find(store, name)
        if name in self.standard():
            raise BadRequest(f"{name} is a standard {self.kind}: it can be neither deleted nor renamed.")
        if name in self.in_use(store):
            raise Conflict(f"The {self.kind} {name} is in use by a resource provider.")

        def commit() -> None:
            CustomNameRow.delete().where(CustomNameRow.kind == self.kind, CustomNameRow.name == name).execute()
            if successor and not self._add(successor):
                raise Conflict(f"The {self.kind} {successor} exists already.")

        store.write(commit)

    def _made(self, store: Store) -> set[str]:
        query = CustomNameRow.select(CustomNameRow.name).where(CustomNameRow.kind == self.kind)
        return store.read(lambda: set(query.clone().scalars()))

    def _add(self, name: str) -> bool:
        if CustomNameRow.get_or_none(kind=self.kind, name=name):
            return False
        if CustomNameRow.select().where(CustomNameRow.kind == self.kind).count() >= MOST_CUSTOM:
            raise Conflict(f"The limit of {MOST_CUSTOM} custom {self.kind} names has been reached.")
        CustomNameRow.create(kind=self.kind, name=name)
        return True


@cache
def _standard_traits() -> Collection[str]:
    import os_traits  # loaded late: only who uses Placement pays for it

    return dict.fromkeys(sorted(os_traits.get_traits()))


@cache
def _standard_classes() -> Collection[str]:
    import os_resource_classes

    return dict.fromkeys(os_resource_classes.STANDARDS)


TRAITS = Names("trait", _standard_traits, lambda provider: provider.traits)
CLASSES = Names("resource class", _standard_classes, lambda provider: provider.inventories)
