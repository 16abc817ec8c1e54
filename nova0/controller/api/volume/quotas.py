"""Quotas of projects and of the class "default", and the limits that a project is shown."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.volume.service import route
from nova0.controller.formats import validation as v
from nova0.controller.volume import quotas
from nova0.controller.volume.service import quotas as service

_LIMIT = {
    "type": ["integer", "string"],
    "pattern": r"-1|[0-9]+",
    "minimum": -1,
    "maximum": service.MAX_LIMIT,
    "maxLength": 10,
}
_IGNORED = {"tenant_id": v.TEXT, "id": v.TEXT, "force": v.BOOLEAN}  # clients send them
_LIMITS = v.mapping(_LIMIT, v.KEY | {"maxLength": 300}, most=1024) | {"properties": _IGNORED}
_ABSOLUTE = {
    "volumes": ("maxTotalVolumes", "totalVolumesUsed"),
    "snapshots": ("maxTotalSnapshots", "totalSnapshotsUsed"),
    "gigabytes": ("maxTotalVolumeGigabytes", "totalGigabytesUsed"),
    "backups": ("maxTotalBackups", "totalBackupsUsed"),
    "backup_gigabytes": ("maxTotalBackupGigabytes", "totalBackupGigabytesUsed"),
}


@route("GET", "/os-quota-sets/<project_id>", query={"usage": v.BOOLEAN}, returns={"quota_set": {"id": object}})
def show(request: Request, project_id: str) -> dict[str, Any]:
    quota, used = service.limits_and_usage(request, project_id)
    if not v.truth(request.query.get("usage")):
        return {"quota_set": {"id": project_id} | quota}
    usage = {name: {"limit": limit, "in_use": used[name], "reserved": 0} for name, limit in quota.items()}
    return {"quota_set": {"id": project_id} | usage}


@route("GET", "/os-quota-sets/<project_id>/defaults", returns={"quota_set": {"id": object}})
def defaults(request: Request, project_id: str) -> dict[str, Any]:
    return {
        "quota_set": {"id": project_id}
        | request.store.read(lambda: quotas.limits_of("", service.visible_resources(request)))
    }


@route(
    "PUT",
    "/os-quota-sets/<project_id>",
    needs="admin",
    body=v.obj({"quota_set": _LIMITS}, ["quota_set"]),
    returns={"quota_set": object},
)
def update(request: Request, project_id: str) -> dict[str, Any]:
    """A limit may be below what is used: then nothing more is made. -1 is no limit."""
    return {"quota_set": service.update(request, project_id, _limits(request.body["quota_set"]))}


@route("DELETE", "/os-quota-sets/<project_id>", needs="admin")
def delete(request: Request, project_id: str) -> None:
    service.reset(request, project_id)


@route("GET", "/os-quota-class-sets/<name>", needs="admin", returns={"quota_class_set": {"id": object}})
def show_class(request: Request, name: str) -> dict[str, Any]:
    """Only the class "default" has any effect, in Cinder too."""
    return {"quota_class_set": {"id": name} | request.store.read(lambda: quotas.limits_of(service.class_owner(name)))}


@route(
    "PUT",
    "/os-quota-class-sets/<name>",
    needs="admin",
    body=v.obj({"quota_class_set": _LIMITS}, ["quota_class_set"]),
    returns={"quota_class_set": object},
)
def update_class(request: Request, name: str) -> dict[str, Any]:
    return {"quota_class_set": service.update_class(request, name, _limits(request.body["quota_class_set"]))}


@route("GET", "/limits", query={"project_id": v.TEXT}, returns={"limits": {"rate": list, "absolute": object}})
def absolute(request: Request) -> dict[str, Any]:
    other = request.query.get("project_id") if request.at_least("3.39") and request.context.is_admin else None
    quota, used = service.limits_and_usage(request, other or request.context.project_id)
    shown: dict[str, int] = {}
    for name, (most, in_use) in _ABSOLUTE.items():
        shown |= {most: quota[name], in_use: used[name]}
    return {"limits": {"rate": [], "absolute": shown}}


def _limits(body: dict[str, Any]) -> dict[str, int]:
    return {name: int(value) for name, value in body.items() if name not in _IGNORED}
