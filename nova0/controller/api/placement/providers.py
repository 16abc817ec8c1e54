"""Resource providers, and the aggregates and traits of each. Providers are flat."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.placement import queries
from nova0.controller.api.placement.service import route
from nova0.controller.api.placement.values import GENERATION, SEEN, closed, encoded, link, plain, with_generation
from nova0.controller.api.request import Answer, Request
from nova0.controller.formats import validation as v
from nova0.controller.placement.providers import Provider
from nova0.controller.placement.service import providers as service
from nova0.objects.host import MOST
from nova0.system import cooperative

ONE = "/resource_providers/<provider_id>"
_NAME = {"name": v.NAME | {"maxLength": 200}}
_PARENT = {"parent_provider_uuid": v.missing("nested resource providers")}
_CREATE = {
    "1.0": v.obj(_NAME | {"uuid": v.UUID}, ["name"]),
    "1.14": v.obj(_NAME | {"uuid": v.UUID} | _PARENT, ["name"]),
}
_UPDATE = {"1.0": v.obj(_NAME, ["name"]), "1.14": v.obj(_NAME | _PARENT, ["name"])}
_KEYS = {"1.0": "name", "1.3": "member_of", "1.4": "resources", "1.14": "in_tree", "1.18": "required"}
_QUERY = {
    version: {"uuid": v.UUID} | dict.fromkeys(list(_KEYS.values())[: at + 1], queries.VALUE)
    for at, version in enumerate(_KEYS)
}
_UUIDS = {"type": "array", "maxItems": 256, "items": v.UUID, "uniqueItems": True}
_AGGREGATES = {"1.1": _UUIDS, "1.19": closed({"aggregates": _UUIDS, SEEN: GENERATION})}
_TRAITS = closed({"traits": {"type": "array", "maxItems": MOST, "items": v.KEY}, SEEN: GENERATION})
_LINKS = {"inventories": "1.0", "usages": "1.0", "aggregates": "1.1", "traits": "1.6", "allocations": "1.11"}
_CREATE_RESPONSE = {"1.0": None, "1.20": {"parent_provider_uuid": None, "root_provider_uuid": str}}
_SHOW_RESPONSE = {"1.0": dict, "1.14": {"parent_provider_uuid": None, "root_provider_uuid": str}}


@route("GET", "/resource_providers", query=_QUERY, query_strict="1.0", returns={"resource_providers": list})
def index(request: Request) -> dict[str, Any]:
    group, uuid = queries.group(request), request.query.get("uuid")
    found = service.search(request, group, uuid=plain(uuid) if uuid else None, name=request.query.get("name"))
    return {"resource_providers": cooperative.each(lambda one: encoded(_view(request, one)), found)}


@route("POST", "/resource_providers", body=_CREATE, success={"1.0": 201, "1.20": 200}, returns=_CREATE_RESPONSE)
def create(request: Request) -> Answer:
    made = service.create(request, request.body["name"], request.body.get("uuid"))
    location = f"{request.prefix}/resource_providers/{made.uuid}"
    return Answer(_view(request, made) if request.at_least("1.20") else None, headers={"Location": location})


@route("GET", ONE, returns=_SHOW_RESPONSE)
def show(request: Request, provider_id: str) -> dict[str, Any]:
    return _view(request, service.get(request, provider_id))


@route("PUT", ONE, body=_UPDATE, returns=_SHOW_RESPONSE)
def update(request: Request, provider_id: str) -> dict[str, Any]:
    return _view(request, service.rename(request, provider_id, request.body["name"]))


@route("DELETE", ONE, success=204)
def delete(request: Request, provider_id: str) -> None:
    service.delete(request, provider_id)


@route("GET", f"{ONE}/aggregates", since="1.1")
def aggregates(request: Request, provider_id: str) -> dict[str, Any]:
    return _aggregates(request, service.get(request, provider_id))


@route("PUT", f"{ONE}/aggregates", since="1.1", body=_AGGREGATES)
def set_aggregates(request: Request, provider_id: str) -> dict[str, Any]:
    body = request.body
    uuids, generation = (body["aggregates"], body[SEEN]) if request.at_least("1.19") else (body, None)
    return _aggregates(request, service.set_aggregates(request, provider_id, uuids, generation))


@route("GET", f"{ONE}/traits", since="1.6")
def traits(request: Request, provider_id: str) -> dict[str, Any]:
    provider = service.get(request, provider_id)
    return with_generation(provider, traits=sorted(provider.traits))


@route("PUT", f"{ONE}/traits", since="1.6", body=_TRAITS)
def set_traits(request: Request, provider_id: str) -> dict[str, Any]:
    after = service.set_traits(request, provider_id, request.body["traits"], request.body[SEEN])
    return with_generation(after, traits=sorted(after.traits))


@route("DELETE", f"{ONE}/traits", since="1.6", success=204)
def delete_traits(request: Request, provider_id: str) -> None:
    service.delete_traits(request, provider_id)


def flat(provider: Provider) -> dict[str, Any]:
    return {"parent_provider_uuid": None, "root_provider_uuid": provider.uuid}


def _view(request: Request, provider: Provider) -> dict[str, Any]:
    path = f"/resource_providers/{provider.uuid}"
    links = [link(request, "self", path)]
    links += [link(request, rel, f"{path}/{rel}") for rel, since in _LINKS.items() if request.at_least(since)]
    view = {"uuid": provider.uuid, "name": provider.name, "generation": provider.generation, "links": links}
    return view | (flat(provider) if request.at_least("1.14") else {})


def _aggregates(request: Request, provider: Provider) -> dict[str, Any]:
    spelled = provider.written.get("aggregates_spelled", {})
    others = [spelled.get(uuid, uuid) for uuid in provider.written.get("aggregates", ())]
    shown = {"aggregates": [*sorted(provider.own_aggregates), *others]}
    return with_generation(provider, **shown) if request.at_least("1.19") else shown
