"""Traits and resource classes."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call
from nova0.controller.errors import Conflict
from nova0.controller.placement.names import CLASSES, TRAITS


@service_call("placement GET /traits", needs="admin", resource="trait")
def list_traits(caller: Caller, *, associated: bool | None = None) -> list[str]:
    """Return the traits. `associated` selects those that some provider has, or those that none has."""
    names = TRAITS.all(caller.store)
    if associated is None:
        return names
    in_use = TRAITS.in_use(caller.store)
    return [name for name in names if (name in in_use) == associated]


@service_call("placement GET /traits/{id}", needs="admin", resource="trait")
def check_trait(caller: Caller, name: str) -> None:
    TRAITS.find(caller.store, name)


@service_call("placement PUT /traits/{id}", needs="admin", resource="trait")
def ensure_trait(caller: Caller, name: str) -> bool:
    """Create a custom trait unless it exists, and return whether it is new."""
    return TRAITS.add(caller.store, name)


@service_call("placement DELETE /traits/{id}", needs="admin", resource="trait")
def delete_trait(caller: Caller, name: str) -> None:
    TRAITS.delete(caller.store, name)


@service_call("placement GET /resource_classes", needs="admin", resource="resource_class")
def list_classes(caller: Caller) -> list[str]:
    return CLASSES.all(caller.store)


@service_call("placement GET /resource_classes/{id}", needs="admin", resource="resource_class")
def check_class(caller: Caller, name: str) -> None:
    CLASSES.find(caller.store, name)


@service_call("placement POST /resource_classes", needs="admin", resource="resource_class")
def create_class(caller: Caller, name: str) -> None:
    if not CLASSES.add(caller.store, name):
        raise Conflict(f"The resource class {name} exists already.")


@service_call("placement PUT /resource_classes/{id}", needs="admin", resource="resource_class")
def ensure_class(caller: Caller, name: str) -> bool:
    """Create a custom resource class unless it exists, and return whether it is new."""
    return CLASSES.add(caller.store, name)


@service_call("placement PUT /resource_classes/{id}", needs="admin", resource="resource_class")
def rename_class(caller: Caller, name: str, new_name: str) -> None:
    CLASSES.delete(caller.store, name, successor=new_name)


@service_call("placement DELETE /resource_classes/{id}", needs="admin", resource="resource_class")
def delete_class(caller: Caller, name: str) -> None:
    CLASSES.delete(caller.store, name)
