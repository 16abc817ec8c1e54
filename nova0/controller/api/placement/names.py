"""Traits and resource classes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller.api.placement import queries
from nova0.controller.api.placement.service import route
from nova0.controller.api.placement.values import UPPER_NAME, closed, link
from nova0.controller.api.request import Answer, Request
from nova0.controller.formats import validation as v
from nova0.controller.placement.service import names as service
from nova0.system import cooperative

_NAMED = closed({"name": UPPER_NAME | {"pattern": "CUSTOM_[A-Z0-9_]+"}})
_QUERY = {"name": queries.VALUE, "associated": v.TEXT | {"pattern": "[Tt][Rr][Uu][Ee]|[Ff][Aa][Ll][Ss][Ee]"}}


@route("GET", "/traits", since="1.6", query=_QUERY, query_strict="1.0", returns={"traits": object})
def traits(request: Request) -> dict[str, Any]:
    associated = request.query.get("associated")
    found = service.list_traits(request, associated=v.truth(associated) if associated else None)
    if (name := request.query.get("name")) is not None:
        how, colon, text = name.partition(":")
        if not colon or how not in ("in", "startswith"):
            raise queries.invalid("name", f"expected in:NAME,NAME or startswith:PREFIX, not {name!r}")
        listed = set(text.split(","))
        found = [one for one in found if (one in listed if how == "in" else one.startswith(text))]
    return {"traits": found}


@route("GET", "/traits/<name>", since="1.6", success=204)
def show_trait(request: Request, name: str) -> None:
    service.check_trait(request, name)


@route("PUT", "/traits/<name>", since="1.6", raw=True, success=201, also=(204,), returns=None)
def put_trait(request: Request, name: str) -> Answer:
    return _put(request, service.ensure_trait, name)


@route("DELETE", "/traits/<name>", since="1.6", success=204)
def delete_trait(request: Request, name: str) -> None:
    service.delete_trait(request, name)


@route("GET", "/resource_classes", since="1.2", returns={"resource_classes": list})
def classes(request: Request) -> dict[str, Any]:
    return {"resource_classes": cooperative.each(lambda name: _class(request, name), service.list_classes(request))}


@route("POST", "/resource_classes", since="1.2", body=_NAMED, success=201, returns=None)
def create_class(request: Request) -> Answer:
    name = request.body["name"]
    service.create_class(request, name)
    return Answer(headers={"Location": f"{request.prefix}/resource_classes/{name}"})


@route("GET", "/resource_classes/<name>", since="1.2", returns={"name": object, "links": list})
def show_class(request: Request, name: str) -> dict[str, Any]:
    service.check_class(request, name)
    return _class(request, name)


@route(
    "PUT", "/resource_classes/<name>", since="1.2", until="1.6", body=_NAMED, returns={"name": object, "links": list}
)
def rename_class(request: Request, name: str) -> dict[str, Any]:
    service.rename_class(request, name, request.body["name"])
    return _class(request, request.body["name"])


@route("PUT", "/resource_classes/<name>", since="1.7", raw=True, success=201, also=(204,), returns=None)
def put_class(request: Request, name: str) -> Answer:
    return _put(request, service.ensure_class, name)


@route("DELETE", "/resource_classes/<name>", since="1.2", success=204)
def delete_class(request: Request, name: str) -> None:
    service.delete_class(request, name)


def _put(request: Request, ensure: Callable[[Request, str], bool], name: str) -> Answer:
    v.check(_NAMED, {"name": name})
    is_new = ensure(request, name)
    return Answer(status=201 if is_new else 204, headers={"Location": request.prefix + request.path})


def _class(request: Request, name: str) -> dict[str, Any]:
    return {"name": name, "links": [link(request, "self", f"/resource_classes/{name}")]}
