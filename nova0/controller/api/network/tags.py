"""Tags on every resource whose table has a column for them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller import errors
from nova0.controller.api.network import if_match
from nova0.controller.api.network.listing import TAGS
from nova0.controller.api.network.resources import Resource, declared
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network.service import tags as service


def _resource(kind: str) -> Resource:
    for one in declared():
        if one.path.rpartition("/")[2] == kind and one.table is not None and hasattr(one.table, "tags"):
            return one
    raise errors.ApiError(404, "The resource could not be found.")


def _change(request: Request, kind: str, id: str, change: Callable[[list[str]], list[str]]) -> list[str]:
    def validated(current: list[str]) -> list[str]:
        tags = sorted(set(change(current)))
        v.check(TAGS, tags)
        return tags

    return service.update(request, _resource(kind), id, validated, precondition=if_match.of(request))


@route("GET", "/<kind>/<id>/tags", needs="reader", returns={"tags": object})
@route("GET", "/qos/<kind:re:policies>/<id>/tags", needs="reader", returns={"tags": object})
def index(request: Request, kind: str, id: str) -> dict[str, Any]:
    return {"tags": service.get(request, _resource(kind), id)}


@route("PUT", "/<kind>/<id>/tags", needs="member", body=v.obj({"tags": TAGS}, ["tags"]), returns={"tags": list})
@route(
    "PUT",
    "/qos/<kind:re:policies>/<id>/tags",
    needs="member",
    body=v.obj({"tags": TAGS}, ["tags"]),
    returns={"tags": list},
)
def replace(request: Request, kind: str, id: str) -> dict[str, Any]:
    return {"tags": _change(request, kind, id, lambda _: request.body["tags"])}


@route("POST", "/<kind>/<id>/tags", needs="member", body=v.obj({"tags": TAGS}, ["tags"]), returns={"tags": list})
@route(
    "POST",
    "/qos/<kind:re:policies>/<id>/tags",
    needs="member",
    body=v.obj({"tags": TAGS}, ["tags"]),
    returns={"tags": list},
)
def add_several(request: Request, kind: str, id: str) -> dict[str, Any]:
    return {"tags": _change(request, kind, id, lambda tags: [*tags, *request.body["tags"]])}


@route("DELETE", "/<kind>/<id>/tags", needs="member", success=204)
@route("DELETE", "/qos/<kind:re:policies>/<id>/tags", needs="member", success=204)
def clear(request: Request, kind: str, id: str) -> None:
    _change(request, kind, id, lambda _: [])


@route("GET", "/<kind>/<id>/tags/<tag>", needs="reader", success=204)
@route("GET", "/qos/<kind:re:policies>/<id>/tags/<tag>", needs="reader", success=204)
def show(request: Request, kind: str, id: str, tag: str) -> None:
    if tag not in service.get(request, _resource(kind), id):
        raise errors.NotFound.of("Tag", tag, "TagNotFound")


@route("PUT", "/<kind>/<id>/tags/<tag>", needs="member", success=201)
@route("PUT", "/qos/<kind:re:policies>/<id>/tags/<tag>", needs="member", success=201)
def add(request: Request, kind: str, id: str, tag: str) -> None:
    _change(request, kind, id, lambda tags: [*tags, tag])


@route("DELETE", "/<kind>/<id>/tags/<tag>", needs="member", success=204)
@route("DELETE", "/qos/<kind:re:policies>/<id>/tags/<tag>", needs="member", success=204)
def remove(request: Request, kind: str, id: str, tag: str) -> None:
    def change(tags: list[str]) -> list[str]:
        if tag not in tags:
            raise errors.NotFound.of("Tag", tag, "TagNotFound")
        return [one for one in tags if one != tag]

    _change(request, kind, id, change)
