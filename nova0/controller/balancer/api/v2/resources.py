"""The routes of load balancers and their parts. All kinds share the five basic handlers."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.balancer import service
from nova0.controller.balancer.api.v2 import listing, views
from nova0.controller.balancer.kinds import BALANCER, KINDS, LISTENER, MEMBER, RULE, Kind
from nova0.controller.formats import validation as v


class _Collection:
    """The basic routes of one kind."""

    def __init__(self, kind: Kind) -> None:
        key, plural, item = "rule" if kind is RULE else kind.name, kind.path.rpartition("/")[2], f"{kind.path}/<id>"
        takes, returns = partial(listing.schema_of, key, kind), {key: dict}

        @route("GET", kind.path, query=listing.QUERY, query_open=True, returns={plural: list})
        def index(request: Request, parent_id: str = "") -> dict[str, Any]:
            balancer_ids = request.query.all("loadbalancer_id")
            read = partial(
                service.visible,
                request,
                kind,
                partial(views.resource, request),
                parent_id=parent_id,
                project_id=request.query.get("project_id") or "",
                balancer_id=balancer_ids[0] if len(balancer_ids) == 1 else "",
            )
            found = listing.read_enough(request.query, lambda window: read(window=window), whole=bool(parent_id))
            return listing.page(request, plural, found)

        @route("POST", kind.path, needs="member", success=201, also=(501,), takes=takes, returns=returns)
        def create(request: Request, parent_id: str = "") -> dict[str, Any]:
            format = partial(views.resource, request, nested=kind is BALANCER)
            return {key: service.create(request, kind, listing.body_of(request, key), format, parent_id)}

        @route("GET", item, query=listing.FIELDS, returns=returns)
        def show(request: Request, id: str, parent_id: str = "") -> dict[str, Any]:
            found = service.get(request, kind, id, partial(views.resource, request), parent_id)
            return {key: listing.selected(request, found)}

        @route("PUT", item, needs="member", takes=takes, returns=returns)
        def update(request: Request, id: str, parent_id: str = "") -> dict[str, Any]:
            changes = listing.body_of(request, key)
            return {key: service.update(request, kind, id, changes, partial(views.resource, request), parent_id)}

        @route("DELETE", item, needs="member", success=204, query={"cascade": v.BOOLEAN} if kind is BALANCER else {})
        def delete(request: Request, id: str, parent_id: str = "") -> None:
            service.delete(request, kind, id, parent_id, cascade=v.truth(request.query.get("cascade")))

        self.routes = [one for handler in (index, create, show, update, delete) for one in vars(handler)["routes"]]


BALANCERS, LISTENERS, POOLS, MEMBERS, MONITORS, POLICIES, RULES = map(_Collection, KINDS.values())


@route(
    "PUT",
    MEMBER.path,
    needs="member",
    success=202,
    also=(501,),
    query={"additive_only": v.BOOLEAN},
    takes=v.obj({"members": {"type": "array", "items": {"type": "object"}}}, ["members"]),
)
def replace_members(request: Request, parent_id: str) -> None:
    members, additive_only = listing.body_of(request, "members", list), v.truth(request.query.get("additive_only"))
    service.replace_members(request, parent_id, members, additive_only=additive_only)


@route("GET", f"{BALANCER.path}/<id>/status", returns={"statuses": dict})
@route("GET", f"{BALANCER.path}/<id>/statuses", returns={"statuses": dict})
def status_tree(request: Request, id: str) -> dict[str, Any]:
    return {"statuses": {"loadbalancer": service.get(request, BALANCER, id, views.status_tree)}}


@route("GET", f"{BALANCER.path}/<id>/stats", query=listing.FIELDS, returns={"stats": dict})
def balancer_statistics(request: Request, id: str) -> dict[str, Any]:
    return {"stats": listing.selected(request, service.get(request, BALANCER, id, views.statistics))}


@route("GET", f"{LISTENER.path}/<id>/stats", query=listing.FIELDS, returns={"stats": dict})
def listener_statistics(request: Request, id: str) -> dict[str, Any]:
    return {"stats": listing.selected(request, service.get(request, LISTENER, id, views.statistics))}


@route("PUT", f"{BALANCER.path}/<id>/failover", needs="admin", success=202)
def failover(request: Request, id: str) -> None:
    service.failover(request, id)
