"""Inventories of a resource provider: all at once, or one class."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec.structs import asdict

from nova0.controller.api import validation as v
from nova0.controller.api.placement.providers import ONE, read
from nova0.controller.api.placement.service import route
from nova0.controller.api.placement.values import AMOUNT, GENERATION, REPORTED_NAME, SEEN, closed, with_generation
from nova0.controller.api.request import Answer, Request
from nova0.controller.errors import ApiError, BadRequest, Conflict, NotFound
from nova0.controller.placement import providers
from nova0.controller.placement.inventory import MOST_RATIO, Inventory
from nova0.controller.placement.names import CLASSES
from nova0.controller.placement.providers import Provider

_FIELDS = dict.fromkeys(("total", "min_unit", "max_unit", "step_size"), AMOUNT) | {
    "reserved": AMOUNT | {"minimum": 0},
    "allocation_ratio": {"type": "number", "minimum": 0, "maximum": MOST_RATIO},
    SEEN: GENERATION,
}
_BY_CLASS = v.mapping(v.obj(_FIELDS, ["total"]), REPORTED_NAME, providers.MOST_CLASSES)
ALL = closed({"inventories": _BY_CLASS, SEEN: GENERATION})
_CREATE = v.obj(_FIELDS | {"resource_class": REPORTED_NAME}, ["total", "resource_class"])
_UPDATE = v.obj(_FIELDS, ["total", SEEN])


@route("GET", f"{ONE}/inventories")
def index(request: Request, provider_id: str) -> dict[str, Any]:
    return _all(read(request, provider_id))


@route("PUT", f"{ONE}/inventories", body=ALL)
def replace(request: Request, provider_id: str) -> dict[str, Any]:
    seen = request.body[SEEN]
    read(request, provider_id, seen)
    wanted = checked(request, request.body["inventories"])
    CLASSES.check(request.store, wanted, "inventories")
    return _all(request.store.write(lambda: providers.set_inventories(providers.get(provider_id, seen), wanted)))


@route("DELETE", f"{ONE}/inventories", success=204, also=(405,))
def delete_all(request: Request, provider_id: str) -> None:
    if not request.at_least("1.5"):
        raise ApiError(
            405, "Deleting all inventories requires microversion 1.5 or later.", headers={"Allow": "GET, POST, PUT"}
        )
    request.store.write(lambda: providers.set_inventories(providers.get(provider_id), {}))


@route("POST", f"{ONE}/inventories", body=_CREATE, success=201)
def create(request: Request, provider_id: str) -> Answer:
    name = request.body["resource_class"]
    read(request, provider_id)
    wanted = checked(request, {name: request.body})
    CLASSES.check(request.store, wanted, "resource_class")

    def commit() -> Provider:
        provider = providers.get(provider_id)
        if name in provider.inventories:
            raise Conflict(
                f"Resource provider {provider.uuid} already has an inventory of {name}.", providers.CONCURRENT
            )
        return providers.set_inventories(provider, provider.inventories | wanted)

    after = request.store.write(commit)
    location = f"{request.prefix}/resource_providers/{after.uuid}/inventories/{name}"
    return Answer(_one(after, name), headers={"Location": location})


@route("GET", f"{ONE}/inventories/<name>")
def show(request: Request, provider_id: str, name: str) -> dict[str, Any]:
    return _one(read(request, provider_id), name)


@route("PUT", f"{ONE}/inventories/<name>", body=_UPDATE)
def update(request: Request, provider_id: str, name: str) -> dict[str, Any]:
    def commit() -> Provider:
        provider = providers.get(provider_id, request.body[SEEN])
        wanted = checked(request, {name: request.body})
        if name not in provider.inventories:
            raise BadRequest(_none(provider, name))
        return providers.set_inventories(provider, provider.inventories | wanted)

    return _one(request.store.write(commit), name)


@route("DELETE", f"{ONE}/inventories/<name>", success=204)
def delete(request: Request, provider_id: str, name: str) -> None:
    def commit() -> None:
        provider = providers.get(provider_id)
        if name not in provider.inventories:
            raise NotFound(_none(provider, name))
        if name not in provider.written.get("inventories", {}):
            raise Conflict(
                f"The compute host {provider.name} reports {name}, so this inventory cannot be deleted: reserve all "
                "of it instead."
            )
        providers.set_inventories(provider, {key: one for key, one in provider.inventories.items() if key != name})

    request.store.write(commit)


def checked(request: Request, given: dict[str, dict[str, Any]]) -> dict[str, Inventory]:
    """Of fields that fit the schema. Raises BadRequest where too much is reserved."""
    found = {name: msgspec.convert(fields, Inventory, strict=False) for name, fields in given.items()}
    for name, one in found.items():
        if one.reserved > one.total or (one.reserved == one.total and not request.at_least("1.26")):
            than = "than" if request.at_least("1.26") else "than or equal to"
            raise BadRequest(f"Invalid inventory for {name}: reserved is greater {than} total.")
    return found


def _all(provider: Provider) -> dict[str, Any]:
    return with_generation(provider, inventories={name: asdict(one) for name, one in provider.inventories.items()})


def _one(provider: Provider, name: str) -> dict[str, Any]:
    if name not in provider.inventories:
        raise NotFound(_none(provider, name))
    return with_generation(provider, **asdict(provider.inventories[name]))


def _none(provider: Provider, name: str) -> str:
    return f"No inventory of class {name} for {provider.uuid}."
