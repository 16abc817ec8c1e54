"""Allocations: of a consumer, of several, of a provider; and the reshaper, which moves inventories with them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from nova0.controller.api.placement import inventories
from nova0.controller.api.placement.providers import ONE
from nova0.controller.api.placement.service import route
from nova0.controller.api.placement.values import (
    AMOUNT,
    GENERATION,
    REPORTED_NAME,
    SEEN,
    UPPER_NAME,
    by_uuid,
    closed,
    in_path,
    with_generation,
)
from nova0.controller.api.request import Request
from nova0.controller.formats import validation as v
from nova0.controller.placement.allocations import MOST_PROVIDERS, Consumer
from nova0.controller.placement.service import allocations as service

MOST_CONSUMERS = 32  # in one request
MOST_RESHAPED = 8  # providers in one request

_SOME = {"minProperties": 1}
_RESOURCES = v.mapping(AMOUNT, REPORTED_NAME) | _SOME
_ITEM = closed({"resource_provider": closed({"uuid": v.UUID}), "resources": _RESOURCES})
_LISTED = {"allocations": {"type": "array", "minItems": 1, "maxItems": MOST_PROVIDERS, "items": _ITEM}}
_HELD = v.mapping(closed({"resources": _RESOURCES, "generation": GENERATION}, "generation"), v.UUID, MOST_PROVIDERS)
_OWNER = {"project_id": v.NAME, "user_id": v.NAME}
_MAPPINGS = v.mapping(
    {"type": "array", "minItems": 1, "maxItems": MOST_PROVIDERS, "items": v.UUID},
    {"type": "string", "maxLength": 64, "pattern": "[a-zA-Z0-9_-]*"},
)
_1_13 = {"allocations": _HELD} | _OWNER
_1_28 = _1_13 | {"consumer_generation": v.or_null(GENERATION)}
_1_34 = _1_28 | {"mappings": _MAPPINGS | _SOME}
_LATER = {
    "1.28": closed(_1_28),
    "1.34": closed(_1_34, "mappings"),
    "1.38": closed(_1_34 | {"consumer_type": UPPER_NAME}, "mappings"),
}
_PUT = {
    "1.0": closed(_LISTED),
    "1.8": closed(_LISTED | _OWNER),
    "1.12": closed(_1_13 | {"allocations": _HELD | _SOME}),
} | _LATER
_MANY = {since: v.mapping(one, v.UUID, MOST_CONSUMERS) for since, one in ({"1.13": closed(_1_13)} | _LATER).items()}
_POST = {since: many | _SOME for since, many in _MANY.items()}
_RESHAPE = {
    since: closed({"inventories": v.mapping(inventories.ALL, v.UUID, MOST_RESHAPED) | _SOME, "allocations": many})
    for since, many in _MANY.items()
}
_CONSUMER = closed({"consumer_uuid": v.UUID})


@route("GET", "/allocations/<consumer_id>")
def show(request: Request, consumer_id: str) -> dict[str, Any]:
    consumer, providers = service.get(request, in_path(consumer_id))
    if consumer is None:
        return {"allocations": {}}
    held = {uuid: {"generation": one.generation, "resources": consumer.holds[uuid]} for uuid, one in providers.items()}
    view: dict[str, Any] = {"allocations": held}
    if request.at_least("1.12"):
        view |= {"project_id": consumer.project_id, "user_id": consumer.user_id}
    return (
        view | _generation(request, consumer) | ({"consumer_type": consumer.type} if request.at_least("1.38") else {})
    )


@route("PUT", "/allocations/<consumer_id>", body=_PUT, success=204)
def replace(request: Request, consumer_id: str) -> None:
    v.check(_CONSUMER, {"consumer_uuid": consumer_id})
    given = request.body
    if not request.at_least("1.12"):
        listed = ((one["resource_provider"]["uuid"], one) for one in given["allocations"])
        given = given | {"allocations": by_uuid(listed, "allocations")}
    _replace(request, {consumer_id: given})


@route("POST", "/allocations", since="1.13", body=_POST, success=204)
def replace_many(request: Request) -> None:
    _replace(request, request.body)


@route("DELETE", "/allocations/<consumer_id>", success=204)
def delete(request: Request, consumer_id: str) -> None:
    service.delete(request, in_path(consumer_id))


@route("GET", f"{ONE}/allocations")
def of_provider(request: Request, provider_id: str) -> dict[str, Any]:
    provider, consumers = service.of_provider(request, provider_id)
    held = {one.uuid: {"resources": one.holds[provider.uuid]} | _generation(request, one) for one in consumers}
    return with_generation(provider, allocations=held)


@route("POST", "/reshaper", since="1.30", body=_RESHAPE, success=204)
def reshape(request: Request) -> None:
    shapes = {
        uuid: (given[SEEN], inventories.parse_all(given["inventories"]))
        for uuid, given in by_uuid(request.body["inventories"].items(), "inventories").items()
    }
    service.reshape(request, shapes, _consumers(request.body["allocations"]))


def _replace(request: Request, given: dict[str, Any]) -> None:
    service.replace(request, _consumers(given), check_generations=request.at_least("1.28"))


def _consumers(given: dict[str, Any]) -> Iterator[Consumer]:
    for uuid, one in by_uuid(given.items(), "allocations").items():
        yield Consumer(
            uuid=uuid,
            project_id=one.get("project_id"),
            user_id=one.get("user_id"),
            type=one.get("consumer_type"),
            generation=one.get("consumer_generation"),
            holds={
                provider: {name: int(amount) for name, amount in held["resources"].items()}
                for provider, held in by_uuid(one["allocations"].items(), "allocations").items()
            },
        )


def _generation(request: Request, consumer: Consumer) -> dict[str, Any]:
    return {"consumer_generation": consumer.generation} if request.at_least("1.28") else {}
