"""Inventories of a resource provider: all at once, or one class."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec.structs import asdict

from nova0.controller.api.placement.providers import ONE
from nova0.controller.api.placement.service import route
from nova0.controller.api.placement.values import AMOUNT, GENERATION, REPORTED_NAME, SEEN, closed, with_generation
from nova0.controller.api.request import Answer, Request
from nova0.controller.errors import ApiError
from nova0.controller.formats import validation as v
from nova0.controller.placement import providers
from nova0.controller.placement.providers import Provider
from nova0.controller.placement.service import inventories as service
from nova0.controller.placement.service.providers import get as get_provider
from nova0.controller.scheduler.hosts.inventory import MOST_RATIO, Inventory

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
    return _all(get_provider(request, provider_id))


@route("PUT", f"{ONE}/inventories", body=ALL)
def replace(request: Request, provider_id: str) -> dict[str, Any]:
    wanted, generation = parse_all(request.body["inventories"]), request.body[SEEN]
    return _all(
        service.replace(request, provider_id, wanted, generation, allow_fully_reserved=request.at_least("1.26"))
    )


@route("DELETE", f"{ONE}/inventories", success=204, also=(405,))
def delete_all(request: Request, provider_id: str) -> None:
    if not request.at_least("1.5"):
        raise ApiError(
            405, "Deleting all inventories requires microversion 1.5 or later.", headers={"Allow": "GET, POST, PUT"}
        )
    service.delete_all(request, provider_id)


@route("POST", f"{ONE}/inventories", body=_CREATE, success=201, returns=dict)
def create(request: Request, provider_id: str) -> Answer:
    name = request.body["resource_class"]
    after = service.create(
        request, provider_id, name, _parse(request.body), allow_fully_reserved=request.at_least("1.26")
    )
    location = f"{request.prefix}/resource_providers/{after.uuid}/inventories/{name}"
    return Answer(_one(after, name), headers={"Location": location})


@route("GET", f"{ONE}/inventories/<name>")
def show(request: Request, provider_id: str, name: str) -> dict[str, Any]:
    return _one(service.get(request, provider_id, name), name)


@route("PUT", f"{ONE}/inventories/<name>", body=_UPDATE)
def update(request: Request, provider_id: str, name: str) -> dict[str, Any]:
    inventory, generation = _parse(request.body), request.body[SEEN]
    after = service.update(
        request, provider_id, name, inventory, generation, allow_fully_reserved=request.at_least("1.26")
    )
    return _one(after, name)


@route("DELETE", f"{ONE}/inventories/<name>", success=204)
def delete(request: Request, provider_id: str, name: str) -> None:
    service.delete(request, provider_id, name)


def parse_all(given: dict[str, dict[str, Any]]) -> dict[str, Inventory]:
    return {name: _parse(fields) for name, fields in given.items()}


def _parse(fields: dict[str, Any]) -> Inventory:
    return msgspec.convert(fields, Inventory, strict=False)


def _all(provider: Provider) -> dict[str, Any]:
    return with_generation(provider, inventories={name: asdict(one) for name, one in provider.inventories.items()})


def _one(provider: Provider, name: str) -> dict[str, Any]:
    return with_generation(provider, **asdict(provider.inventories[name]))
