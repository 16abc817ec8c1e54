"""Resource providers, their aggregates and traits, and the search for allocation candidates.

A `generation` argument is the generation that the caller last read. A call raises Conflict if it is out of date.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from uuid import UUID

from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import new_id
from nova0.controller.placement import candidates, providers
from nova0.controller.placement.candidates import Candidate, Group, Wanted
from nova0.controller.placement.names import CLASSES, TRAITS
from nova0.controller.placement.providers import Provider
from nova0.system import cooperative
from nova0.system.threads import let_others


@service_call("placement GET /resource_providers", needs="admin", resource="resource_provider")
def search(caller: Caller, group: Group, *, uuid: str | None = None, name: str | None = None) -> Iterator[Provider]:
    """Return an iterator over the providers that satisfy `group`. It reads them page by page."""
    _check_names(caller, [group])

    def matches(provider: Provider) -> bool:
        let_others()
        return group.met_by(provider)

    return filter(matches, providers.every(caller.store, uuid=uuid or group.in_tree, name=name))


@service_call("placement GET /allocation_candidates", needs="admin", resource="allocation_candidate")
def allocation_candidates(caller: Caller, wanted: Wanted) -> Iterator[Candidate]:
    """Return an iterator over the candidates. It raises BadRequest after trying too many combinations."""
    _check_names(caller, [*wanted.groups.values(), Group(traits=wanted.root_traits)])
    return candidates.search(wanted, cooperative.each(lambda provider: provider, providers.every(caller.store)))


@service_call("placement GET /resource_providers/{id}", needs="admin", resource="resource_provider")
def get(caller: Caller, provider_id: str, generation: int | None = None) -> Provider:
    """Return a provider with its inventories, usage, traits and aggregates."""
    return caller.store.read(lambda: providers.get(provider_id, generation))


@service_call("placement POST /resource_providers", needs="admin", resource="resource_provider")
def create(caller: Caller, name: str, uuid: str | None = None) -> Provider:
    provider_id = str(UUID(uuid or new_id()))
    return caller.store.write(lambda: providers.create(provider_id, name))


@service_call("placement PUT /resource_providers/{id}", needs="admin", resource="resource_provider")
def rename(caller: Caller, provider_id: str, name: str) -> Provider:
    return caller.store.write(lambda: providers.rename(providers.get(provider_id), name))


@service_call("placement DELETE /resource_providers/{id}", needs="admin", resource="resource_provider")
def delete(caller: Caller, provider_id: str) -> None:
    caller.store.write(lambda: providers.delete(providers.get(provider_id)))


@service_call("placement PUT /resource_providers/{id}/aggregates", needs="admin", resource="resource_provider")
def set_aggregates(caller: Caller, provider_id: str, uuids: Iterable[str], generation: int | None) -> Provider:
    """Replace the aggregates. Without `generation`, only a change of host aggregates increments the generation."""
    wanted = {str(UUID(text)): text for text in uuids}
    return caller.store.write(
        lambda: providers.set_aggregates(providers.get(provider_id, generation), wanted, counts=generation is not None)
    )


@service_call("placement PUT /resource_providers/{id}/traits", needs="admin", resource="resource_provider")
def set_traits(caller: Caller, provider_id: str, traits: Collection[str], generation: int) -> Provider:
    TRAITS.check(caller.store, set(traits) - get(caller, provider_id, generation).traits, "traits")
    return caller.store.write(lambda: providers.set_traits(providers.get(provider_id, generation), traits))


@service_call("placement DELETE /resource_providers/{id}/traits", needs="admin", resource="resource_provider")
def delete_traits(caller: Caller, provider_id: str) -> None:
    caller.store.write(lambda: providers.set_traits(providers.get(provider_id), ()))


def _check_names(caller: Caller, groups: Iterable[Group]) -> None:
    classes: set[str] = set()
    named: set[str] = set()
    for one in groups:
        classes.update(one.resources)
        named.update(one.traits.names)
    CLASSES.check(caller.store, classes, "resources")
    TRAITS.check(caller.store, named, "required")
