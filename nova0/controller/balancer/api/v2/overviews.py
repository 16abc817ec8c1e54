"""nova0's own routes, which show or create a whole load balancer for the command line and the web UI."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.balancer import servers, service
from nova0.controller.balancer.api.v2 import views
from nova0.controller.balancer.kinds import BALANCER, LISTENER, MEMBER
from nova0.controller.balancer.tree import Node, Tree
from nova0.controller.caller import authorize
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import iso_z
from nova0.controller.network import lan_names
from nova0.controller.network.routing import floating

_IDS = {"type": "array", "items": v.UUID, "maxItems": 100}
_PORT = {"type": "integer", "minimum": 1, "maximum": 65535}
_FORWARD = v.obj(
    {"protocol": {"enum": ["TCP", "HTTP", "UDP", servers.HTTPS]}, "port": _PORT, "member_port": _PORT},
    ["protocol", "port", "member_port"],
)
_PORTS = {"type": "array", "items": _FORWARD, "minItems": 1, "maxItems": 16}
_PORT_OPTIONS = {"check_path": v.TEXT, "certificate_ref": v.TEXT}
_CREATE = v.wrapped(
    "overview",
    {
        "name": v.NAME,
        "servers": _IDS | {"minItems": 1},
        "ports": _PORTS,
        "lan": {"type": "boolean"},
        **_PORT_OPTIONS,
    },
    ["name", "servers", "ports"],
)
_UPDATE = v.wrapped("overview", {"add": _IDS, "remove": _IDS})
_UPDATE_PORTS = v.wrapped("overview", {"ports": _PORTS, "remove": _IDS, **_PORT_OPTIONS})


@route("GET", "/lbaas/overviews", query={"all_projects": v.BOOLEAN}, returns={"overviews": list})
def index(request: Request) -> dict[str, Any]:
    if is_everywhere := v.truth(request.query.get("all_projects")):
        authorize("admin", request.context, "overviews:all_projects")
    project_id = "" if is_everywhere else request.project_id
    return {"overviews": service.visible(request, BALANCER, partial(_view, request), project_id=project_id)}


@route("GET", "/lbaas/overviews/<id>", returns={"overview": dict})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"overview": service.get(request, BALANCER, id, partial(_view, request))}


@route("POST", "/lbaas/overviews", needs="member", success=201, body=_CREATE, returns={"overview": dict})
def create(request: Request) -> dict[str, Any]:
    given = request.body["overview"]
    forwards = [servers.Forward(**one) for one in given["ports"]]
    options = {"on_lan": given.get("lan", False), **v.known(given, _PORT_OPTIONS)}
    return {
        "overview": servers.create(
            request, given["name"], given["servers"], forwards, partial(_view, request), **options
        )
    }


@route("PUT", "/lbaas/overviews/<id>", needs="member", body=_UPDATE, returns={"overview": dict})
def update(request: Request, id: str) -> dict[str, Any]:
    add, remove = (request.body["overview"].get(key, []) for key in ("add", "remove"))
    return {"overview": servers.change_members(request, id, add, remove, partial(_view, request))}


@route("PUT", "/lbaas/overviews/<id>/ports", needs="member", body=_UPDATE_PORTS, returns={"overview": dict})
def update_ports(request: Request, id: str) -> dict[str, Any]:
    given, view = request.body["overview"], partial(_view, request)
    add, remove = [servers.Forward(**one) for one in given.get("ports", [])], given.get("remove", [])
    return {"overview": servers.change_ports(request, id, add, remove, view, **v.known(given, _PORT_OPTIONS))}


def _view(request: Request, tree: Tree, node: Node) -> dict[str, Any]:
    return {
        **views.brief(tree, node, "name", "vip_address"),
        **views.placement(request, tree.row),
        "project_id": node.project_id,
        "lan_address": next((one.address for one in floating.leading_to([tree.row.vip_port_id]) if one.port_id), None),
        "lan_name": lan_names.name_of(node.id),
        "created_at": iso_z(node.created_at),
        "listeners": [
            views.brief(tree, one, "protocol", "protocol_port", "default_pool_id") for one in tree.all(LISTENER)
        ],
        "members": [
            views.brief(tree, one, "name", "address", "protocol_port")
            | {"pool_id": one.parent_id, "server_id": servers.server_of(tree, one)}
            for one in tree.all(MEMBER)
        ],
        "stats": views.statistics(tree, node),
    }
