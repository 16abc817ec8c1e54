"""The allocations of consumers, and the usage of a project. UUIDs must be in their canonical form."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from nova0.controller.caller import Caller, service_call
from nova0.controller.errors import Forbidden
from nova0.controller.placement import allocations, providers
from nova0.controller.placement.allocations import Consumer
from nova0.controller.placement.names import CLASSES
from nova0.controller.placement.providers import Provider
from nova0.controller.placement.service.inventories import check_reserved
from nova0.controller.scheduler.hosts.inventory import Inventory


@service_call("placement GET /allocations/{id}", needs="admin", resource="allocation")
def get(caller: Caller, consumer_id: str) -> tuple[Consumer | None, dict[str, Provider]]:
    """Return a consumer and its providers by UUID. The consumer is None if it has no allocations."""

    def closure() -> tuple[Consumer | None, dict[str, Provider]]:
        consumer = allocations.of_consumer(consumer_id)
        return consumer, providers.found(consumer.holds) if consumer else {}

    return caller.store.read(closure)


@service_call("placement GET /resource_providers/{id}/allocations", needs="admin", resource="allocation")
def of_provider(caller: Caller, provider_id: str) -> tuple[Provider, list[Consumer]]:
    def closure() -> tuple[Provider, list[Consumer]]:
        provider = providers.get(provider_id)
        return provider, allocations.of_provider(provider)

    return caller.store.read(closure)


@service_call("placement GET /usages", needs="reader", resource="usage")
def usages(caller: Caller, project_id: str, user_id: str | None = None) -> dict[str, Counter[str]]:
    """Return a project's usage by consumer type and resource class, including a "consumer_count" for each type."""
    if not caller.context.can_see(project_id):
        raise Forbidden("project_id: only an administrator can view the usages of another project.")
    return caller.store.read(lambda: allocations.usages(project_id, user_id))


@service_call("placement POST /allocations", needs="admin", resource="allocation")
def replace(caller: Caller, consumers: Iterable[Consumer], *, check_generations: bool = True) -> None:
    """Replace the allocations of all the consumers in one transaction."""
    wanted = _check_classes(caller, list(consumers))
    caller.store.write(lambda: allocations.replace(wanted, generations=check_generations))


@service_call("placement DELETE /allocations/{id}", needs="admin", resource="allocation")
def delete(caller: Caller, consumer_id: str) -> None:
    caller.store.write(lambda: allocations.delete(consumer_id))


@service_call("placement POST /reshaper", needs="admin", resource="allocation")
def reshape(caller: Caller, shapes: dict[str, tuple[int, dict[str, Inventory]]], consumers: Iterable[Consumer]) -> None:
    """Replace inventories and allocations together. `shapes` maps a provider to its generation and new inventories."""
    for _, inventories in shapes.values():
        check_reserved(inventories)
    CLASSES.check(caller.store, {name for _, inventories in shapes.values() for name in inventories}, "inventories")
    wanted = _check_classes(caller, list(consumers))
    caller.store.write(lambda: allocations.reshape(shapes, wanted))


def _check_classes(caller: Caller, consumers: list[Consumer]) -> list[Consumer]:
    names = {name for one in consumers for amounts in one.holds.values() for name in amounts}
    CLASSES.check(caller.store, names, "resources")
    return consumers
