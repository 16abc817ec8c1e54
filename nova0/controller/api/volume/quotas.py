"""Quotas of projects and of the class "default", and the limits that a project is shown."""

from __future__ import annotations

from typing import Any

from nova0.controller.api import validation as v
from nova0.controller.api.request import Request
from nova0.controller.api.volume.service import route
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.errors import BadRequest, Forbidden
from nova0.controller.quota import limits
from nova0.controller.volume import quotas, types

_MOST = 0x7FFFFFFF
_LIMIT = {"type": ["integer", "string"], "pattern": r"-1|[0-9]+", "minimum": -1, "maximum": _MOST, "maxLength": 10}
_IGNORED = {"tenant_id": v.TEXT, "id": v.TEXT, "force": v.BOOLEAN}  # clients send them
_LIMITS = v.mapping(_LIMIT, v.KEY | {"maxLength": 300}, most=1024) | {"properties": _IGNORED}
_ABSOLUTE = {
    "volumes": ("maxTotalVolumes", "totalVolumesUsed"),
    "snapshots": ("maxTotalSnapshots", "totalSnapshotsUsed"),
    "gigabytes": ("maxTotalVolumeGigabytes", "totalGigabytesUsed"),
    "backups": ("maxTotalBackups", "totalBackupsUsed"),
    "backup_gigabytes": ("maxTotalBackupGigabytes", "totalBackupGigabytesUsed"),
}


@route("GET", "/os-quota-sets/<project_id>", query={"usage": v.BOOLEAN})
def show(request: Request, project_id: str) -> dict[str, Any]:
    quota, used = _read(request, project_id)
    if not v.truth(request.query.get("usage")):
        return {"quota_set": {"id": project_id} | quota}
    usage = {name: {"limit": limit, "in_use": used[name], "reserved": 0} for name, limit in quota.items()}
    return {"quota_set": {"id": project_id} | usage}


@route("GET", "/os-quota-sets/<project_id>/defaults")
def defaults(request: Request, project_id: str) -> dict[str, Any]:
    return {"quota_set": {"id": project_id} | request.store.read(lambda: quotas.limits_of("", _visible(request)))}


@route("PUT", "/os-quota-sets/<project_id>", needs="admin", body=v.obj({"quota_set": _LIMITS}, ["quota_set"]))
def update(request: Request, project_id: str) -> dict[str, Any]:
    """A limit may be below what is used: then nothing more is made. -1 is no limit."""

    def closure() -> dict[str, int]:
        if not ProjectRow.one("id", project_id):
            raise BadRequest(f"Project ID {project_id} is not a valid project.")
        return _set(project_id, request.body["quota_set"])

    return {"quota_set": request.store.write(closure)}


@route("DELETE", "/os-quota-sets/<project_id>", needs="admin")
def delete(request: Request, project_id: str) -> None:
    request.store.write(lambda: quotas.forget_limits(project_id))


@route("GET", "/os-quota-class-sets/<name>", needs="admin")
def show_class(request: Request, name: str) -> dict[str, Any]:
    """Only the class "default" has any effect, in Cinder too."""
    return {"quota_class_set": {"id": name} | request.store.read(lambda: quotas.limits_of(_class(name)))}


@route(
    "PUT", "/os-quota-class-sets/<name>", needs="admin", body=v.obj({"quota_class_set": _LIMITS}, ["quota_class_set"])
)
def update_class(request: Request, name: str) -> dict[str, Any]:
    if len(name) > 200:
        raise BadRequest("A quota class name can have at most 200 characters.")
    return {"quota_class_set": request.store.write(lambda: _set(_class(name), request.body["quota_class_set"]))}


@route("GET", "/limits", query={"project_id": v.TEXT})
def absolute(request: Request) -> dict[str, Any]:
    other = request.query.get("project_id") if request.at_least("3.39") and request.context.is_admin else None
    quota, used = _read(request, other or request.context.project_id)
    shown: dict[str, int] = {}
    for name, (most, in_use) in _ABSOLUTE.items():
        shown |= {most: quota[name], in_use: used[name]}
    return {"limits": {"rate": [], "absolute": shown}}


def _read(request: Request, project_id: str) -> tuple[dict[str, int], dict[str, int]]:
    if not request.context.can_see(project_id):
        raise Forbidden("Only an admin can view the quota of another project.")

    def closure() -> tuple[dict[str, int], dict[str, int]]:
        kept_as = _visible(request)
        return quotas.limits_of(project_id, kept_as), quotas.used_by(project_id, kept_as)

    return request.store.read(closure)


def _visible(request: Request) -> dict[str, str]:
    return quotas.resources([row for row in types.everything() if types.is_usable(row, request.context)])


def _set(owner: str, body: dict[str, Any]) -> dict[str, int]:
    kept_as, wanted = quotas.resources(), {name: int(value) for name, value in body.items() if name not in _IGNORED}
    if unknown := sorted(set(wanted) - set(kept_as)):
        raise BadRequest(f"Bad key(s) in quota set: {', '.join(unknown)}")
    if max(wanted.values(), default=0) > _MOST:
        raise BadRequest(f"A limit must be at most {_MOST}, or -1 for unlimited.")
    limits.set_limits(owner, {kept_as[name]: limit for name, limit in wanted.items()})
    return quotas.limits_of(owner, kept_as)


def _class(name: str) -> str:
    return limits.CLASS if name == limits.CLASS else f"class {name}"
