"""The inventories of a resource provider."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.placement import providers
from nova0.controller.placement.names import CLASSES
from nova0.controller.placement.providers import Provider
from nova0.controller.placement.service.providers import get as get_provider
from nova0.controller.scheduler.hosts.inventory import Inventory


@service_call("placement GET /resource_providers/{id}/inventories/{id}", needs="admin", resource="inventory")
def get(caller: Caller, provider_id: str, name: str) -> Provider:
    """Return the provider, or raise NotFound if it has no inventory of the resource class `name`."""
    provider = get_provider(caller, provider_id)
    if name not in provider.inventories:
        raise NotFound(_missing_message(provider, name))
    return provider


@service_call("placement PUT /resource_providers/{id}/inventories", needs="admin", resource="inventory")
def replace(
    caller: Caller,
    provider_id: str,
    wanted: dict[str, Inventory],
    generation: int,
    *,
    allow_fully_reserved: bool = True,
) -> Provider:
    get_provider(caller, provider_id, generation)
    check_reserved(wanted, allow_fully_reserved)
    CLASSES.check(caller.store, wanted, "inventories")
    return caller.store.write(lambda: providers.set_inventories(providers.get(provider_id, generation), wanted))


@service_call("placement POST /resource_providers/{id}/inventories", needs="admin", resource="inventory")
def create(
    caller: Caller, provider_id: str, name: str, inventory: Inventory, *, allow_fully_reserved: bool = True
) -> Provider:
    get_provider(caller, provider_id)
    wanted = {name: inventory}
    check_reserved(wanted, allow_fully_reserved)
    CLASSES.check(caller.store, wanted, "resource_class")

    def commit() -> Provider:
        provider = providers.get(provider_id)
        if name in provider.inventories:
            raise Conflict(
                f"Resource provider {provider.uuid} already has an inventory of {name}.", providers.CONCURRENT
            )
        return providers.set_inventories(provider, provider.inventories | wanted)

    return caller.store.write(commit)


@service_call("placement PUT /resource_providers/{id}/inventories/{id}", needs="admin", resource="inventory")
def update(
    caller: Caller,
    provider_id: str,
    name: str,
    inventory: Inventory,
    generation: int,
    *,
    allow_fully_reserved: bool = True,
) -> Provider:
    def commit() -> Provider:
        provider = providers.get(provider_id, generation)
        wanted = {name: inventory}
        check_reserved(wanted, allow_fully_reserved)
        if name not in provider.inventories:
            raise BadRequest(_missing_message(provider, name))
        return providers.set_inventories(provider, provider.inventories | wanted)

    return caller.store.write(commit)


@service_call("placement DELETE /resource_providers/{id}/inventories/{id}", needs="admin", resource="inventory")
def delete(caller: Caller, provider_id: str, name: str) -> None:
    def commit() -> None:
        provider = providers.get(provider_id)
        if name not in provider.inventories:
            raise NotFound(_missing_message(provider, name))
        if name not in provider.written.get("inventories", {}):
            raise Conflict(
                f"The compute host {provider.name} reports {name}, so this inventory cannot be deleted: reserve all "
                "of it instead."
            )
        providers.set_inventories(provider, {key: one for key, one in provider.inventories.items() if key != name})

    caller.store.write(commit)


@service_call("placement DELETE /resource_providers/{id}/inventories", needs="admin", resource="inventory")
def delete_all(caller: Caller, provider_id: str) -> None:
    caller.store.write(lambda: providers.set_inventories(providers.get(provider_id), {}))


def check_reserved(inventories: dict[str, Inventory], allow_fully_reserved: bool = True) -> None:
    for name, one in inventories.items():
        if one.reserved > one.total or (one.reserved == one.total and not allow_fully_reserved):
            than = "than" if allow_fully_reserved else "than or equal to"
            raise BadRequest(f"Invalid inventory for {name}: reserved is greater {than} total.")


def _missing_message(provider: Provider, name: str) -> str:
    return f"No inventory of class {name} for {provider.uuid}."
