"""What is asked of a volume by `POST /volumes/{id}/action`, but for attaching and image metadata."""

from __future__ import annotations

from functools import partial
from typing import Any, NoReturn

from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.volume import types
from nova0.controller.volume.service import volume_actions as service

action = partial(route, "POST", "/volumes/<volume_id>/action", needs="member", success=202)

_STATUSES = ["available", "error", "creating", "deleting", "in-use", "attaching", "detaching", "reserved",
             "error_deleting", "error_extending", "maintenance"]  # fmt: skip
_RESET = {
    "status": {"enum": [*_STATUSES, None]},
    "attach_status": {"enum": ["attached", "detached", None]},
    "migration_status": {"enum": ["none", "None", "success", "error", None]},
}
_UPLOAD = {
    "image_name": v.NAME,
    "force": values.BOOLEAN,
    "disk_format": {"enum": ["raw", "qcow2", None]},
    "container_format": {"enum": ["bare", None]},
}
_UPLOAD_3_1 = {"visibility": {"enum": ["private", "shared", "community", "public", None]}, "protected": values.BOOLEAN}
_REVERT = v.obj({"snapshot_id": v.UUID, "nova0:keep_size": {"type": "boolean"}}, ["snapshot_id"])
_RETYPE = {"new_type": v.NAME, "migration_policy": {"enum": ["never", "on-demand", None]}}
_MIGRATE = {
    "host": v.or_null(v.NAME),
    "force_host_copy": values.BOOLEAN,
    "lock_volume": values.BOOLEAN,
    "cluster": v.missing("volume service clusters"),
}


@action(action="os-extend", body=v.obj({"new_size": values.SIZE}, ["new_size"]))
def extend(request: Request, volume_id: str) -> None:
    service.extend(request, volume_id, int(request.body["new_size"]), allow_in_use=request.at_least("3.42"))


@action(action="revert", since="3.40", body=_REVERT)
def revert(request: Request, volume_id: str) -> None:
    """Revert to the newest snapshot. Unlike Cinder, `nova0:keep_size` allows it after the volume was extended."""
    service.revert(
        request, volume_id, request.body["snapshot_id"], keep_size=request.body.get("nova0:keep_size", False)
    )


@action(
    action="os-reimage", since="3.68", body=v.obj({"image_id": v.UUID, "reimage_reserved": values.TRUTH}, ["image_id"])
)
def reimage(request: Request, volume_id: str) -> None:
    service.reimage(
        request, volume_id, request.body["image_id"], allow_reserved=v.truth(request.body.get("reimage_reserved"))
    )


@action(
    action="os-volume_upload_image",
    body={"3.0": v.obj(_UPLOAD, ["image_name"]), "3.1": v.obj(_UPLOAD | _UPLOAD_3_1, ["image_name"])},
    returns={"os-volume_upload_image": object},
)
def upload(request: Request, volume_id: str) -> dict[str, Any]:
    body = request.body
    row, image = service.upload(
        request,
        volume_id,
        body["image_name"],
        disk_format=body.get("disk_format") or "raw",
        visibility=body.get("visibility") or "private",
        protected=v.truth(body.get("protected")),
        force=v.truth(body.get("force")),
    )
    shown = {
        "id": row.id,
        "status": row.status,
        "size": row.size_gb,
        "updated_at": views.time_of(row.updated_at),
        "display_description": row.description,
        "volume_type": {"id": row.type_id, "name": request.store.read(lambda: types.of(row.type_id)).name},
        "image_id": image.id,
        "image_name": image.name,
        "disk_format": image.disk_format,
        "container_format": image.container_format,
    }
    more = {"visibility": image.visibility, "protected": image.protected}
    return {"os-volume_upload_image": shown | (more if request.at_least("3.1") else {})}


@action(action="os-retype", body=v.obj(_RETYPE, ["new_type"]))
def retype(request: Request, volume_id: str) -> None:
    """Done when it is answered, where its pool serves the new type."""
    may_migrate = request.body.get("migration_policy") == "on-demand"
    service.retype(request, volume_id, request.body["new_type"], may_migrate=may_migrate)


@action(action="os-set_bootable", success=200, body=v.obj({"bootable": values.TRUTH}, ["bootable"]))
def set_bootable(request: Request, volume_id: str) -> None:
    service.set_bootable(request, volume_id, v.truth(request.body["bootable"]))


@action(action="os-update_readonly_flag", body=v.obj({"readonly": values.TRUTH}, ["readonly"]))
def set_read_only(request: Request, volume_id: str) -> None:
    service.set_read_only(request, volume_id, v.truth(request.body["readonly"]))


@action(action="os-reset_status", needs="admin", body=v.obj(_RESET) | {"minProperties": 1})
def reset_status(request: Request, volume_id: str) -> None:
    """Only the record changes: work under way goes on, and a server keeps its disk."""
    service.reset_status(request, volume_id, **request.body)


@action(action="os-force_delete", needs="admin", body=values.NOTHING)
def force_delete(request: Request, volume_id: str) -> None:
    service.force_delete(request, volume_id)


@action(action="os-migrate_volume", needs="admin", body=v.obj(_MIGRATE))
def migrate(request: Request, volume_id: str) -> None:
    """Without a `host` the scheduler chooses. Every migration is a copy by the hosts."""
    service.migrate(request, volume_id, request.body.get("host"), lock=v.truth(request.body.get("lock_volume")))


@action(action="os-migrate_volume_completion", needs="admin")
def complete_migration(request: Request, volume_id: str) -> NoReturn:
    raise BadRequest(
        f"Invalid volume: Volume {volume_id} is not waiting for the compute service. Migrations complete automatically."
    )


@action(action="os-extend_volume_completion", needs="admin", since="3.71")
def complete_extension(request: Request, volume_id: str) -> NoReturn:
    raise BadRequest(f"Invalid volume: Volume {volume_id} is not waiting for the compute service to extend it.")
