"""Quotas of projects, of users in them, and of the class "default"."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import quotas as service
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.quota import limits

_FILES = ("injected_files", "injected_file_content_bytes", "injected_file_path_bytes")
_NETWORK = (*limits.NETWORK_RESOURCES, "networks")
_GROUPS = ("server_groups", "server_group_members")
_LIMIT = {
    "type": ["integer", "string"],
    "pattern": r"-?[0-9]+",
    "minimum": -1,
    "maximum": 0x7FFFFFFF,
    "maxLength": 11,
}
_QUERY = {"user_id": v.TEXT}


def _body(key: str, networked: bool, files: bool) -> dict[str, Any]:
    names = [name for name in limits.RESOURCES if files or name not in _FILES]
    fields: dict[str, Any] = {name: _LIMIT for name in names}
    if networked:
        fields |= {name: _LIMIT for name in _NETWORK}
    if key == "quota_set":
        fields |= {"force": v.BOOLEAN, "tenant_id": v.TEXT}
    return v.wrapped(key, fields)


_SET = {"2.1": _body("quota_set", True, True), "2.36": _body("quota_set", False, True),
        "2.57": _body("quota_set", False, False)}  # fmt: skip
_CLASS = {"2.1": _body("quota_class_set", True, True), "2.50": _body("quota_class_set", False, True),
          "2.57": _body("quota_class_set", False, False)}  # fmt: skip


@route(
    "GET",
    "/os-quota-sets/<project_id>",
    needs="reader",
    query=_QUERY,
    query_strict="2.75",
    returns={"quota_set": {"id": object}},
)
def show(request: Request, project_id: str) -> dict[str, Any]:
    return {
        "quota_set": {"id": project_id}
        | _shown(request, service.get(request, project_id, request.query.get("user_id")))
    }


@route(
    "GET",
    "/os-quota-sets/<project_id>/detail",
    needs="reader",
    query=_QUERY,
    query_strict="2.75",
    returns={"quota_set": {"id": object}},
)
def detail(request: Request, project_id: str) -> dict[str, Any]:
    quota = _shown(request, service.get(request, project_id, request.query.get("user_id")))
    used = request.store.read(lambda: limits.used_by(project_id, request.query.get("user_id")))
    counts = {name: getattr(used, name) for name in limits.COUNTED}
    return {
        "quota_set": {"id": project_id}
        | {name: {"limit": limit, "in_use": counts.get(name, 0), "reserved": 0} for name, limit in quota.items()}
    }


@route("GET", "/os-quota-sets/<project_id>/defaults", needs="any", returns={"quota_set": {"id": object}})
def defaults(request: Request, project_id: str) -> dict[str, Any]:
    return {"quota_set": {"id": project_id} | _shown(request, service.defaults(request, project_id))}


@route(
    "PUT",
    "/os-quota-sets/<project_id>",
    needs="admin",
    body=_SET,
    query=_QUERY,
    query_strict="2.75",
    returns={"quota_set": dict},
)
def update(request: Request, project_id: str) -> dict[str, Any]:
    """A limit below what is used needs `force`; -1 is no limit."""
    body, user_id = request.body["quota_set"], request.query.get("user_id")
    quota = service.update(request, project_id, _wanted(body), user_id=user_id, force=v.truth(body.get("force", False)))
    return {"quota_set": _shown(request, quota)}


@route("DELETE", "/os-quota-sets/<project_id>", needs="admin", success=202, query=_QUERY, query_strict="2.75")
def delete(request: Request, project_id: str) -> None:
    service.reset(request, project_id, request.query.get("user_id"))


@route("GET", "/os-quota-class-sets/<name>", needs="admin", returns={"quota_class_set": {"id": object}})
def show_class(request: Request, name: str) -> dict[str, Any]:
    """Only the class "default" has any effect, in Nova too."""
    return {
        "quota_class_set": {"id": name} | _shown_class(request, request.store.read(lambda: limits.class_limits(name)))
    }


@route("PUT", "/os-quota-class-sets/<name>", needs="admin", body=_CLASS, returns={"quota_class_set": dict})
def update_class(request: Request, name: str) -> dict[str, Any]:
    wanted = _wanted(request.body["quota_class_set"])
    return {"quota_class_set": _shown_class(request, service.update_class(request, name, wanted))}


def _wanted(body: dict[str, Any]) -> dict[str, int]:
    wanted = {}
    for name, value in body.items():
        if name in limits.RESOURCES + limits.NETWORK_RESOURCES:
            wanted[name] = int(value)
            if wanted[name] < limits.UNLIMITED:
                raise BadRequest(f"Invalid input for field/attribute {name}. Value: {value}. It must be -1 or more.")
    return wanted


def _shown(request: Request, quota: dict[str, int]) -> dict[str, int]:
    view = {name: quota[name] for name in limits.RESOURCES if not (name in _FILES and request.at_least("2.57"))}
    if not request.at_least("2.36"):
        view |= {name: quota[name] for name in limits.NETWORK_RESOURCES}
    return view


def _shown_class(request: Request, quota: dict[str, int]) -> dict[str, int]:
    view = {name: quota[name] for name in limits.RESOURCES if not (name in _FILES and request.at_least("2.57"))}
    if not request.at_least("2.50"):
        view |= {name: quota[name] for name in limits.NETWORK_RESOURCES}
        for name in _GROUPS:
            view.pop(name)
    return view
