"""What is asked of a volume by `POST /volumes/{id}/action`, but for attaching and image metadata."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, NoReturn, TypeVar

from nova0.controller.api import validation as v
from nova0.controller.api.image import fields
from nova0.controller.api.image.limited import limited
from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.compute import block_devices
from nova0.controller.db.base_table import new_id
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest, Conflict, Unimplemented
from nova0.controller.notifications import volumes as notifications
from nova0.controller.quota import images as image_quota
from nova0.controller.volume import attachments, qos, quotas, snapshots, types, usage, volumes, work
from nova0.controller.volume.migration import targets
from nova0.controller.volume.scheduler import pool_selection
from nova0.controller.volume.servers import growth
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.errors import NoValidHost

T = TypeVar("T")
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
_OF_ITS_IMAGE = ("image_id", "image_name", "signature_verified", "os_glance", "img_signature", "locations")


def _on(request: Request, volume_id: str, change: Callable[[VolumeRow], T]) -> T:
    return request.store.write(lambda: change(volumes.get(volume_id, request.context)))


@action(action="os-extend", body=v.obj({"new_size": values.SIZE}, ["new_size"]))
def extend(request: Request, volume_id: str) -> None:
    size_gb = int(request.body["new_size"])

    def change(row: VolumeRow) -> None:
        work.require(row, "extend", "available", *(["in-use"] if request.at_least("3.42") else []))
        if size_gb <= row.size_gb:
            raise BadRequest(
                "Invalid input received: New size for extend must be greater than current size. "
                f"(current: {row.size_gb}, extended: {size_gb})."
            )
        if offline := growth.why_not_online(row):
            growth.refuse_while_open(row, offline)
        growth.refuse_until_notified(row)
        work.refuse_while_copied(row)
        types.check_size(types.of(row.type_id), size_gb)
        before = row.size_gb
        quotas.check(row.project_id, types.of(row.type_id), gigabytes=size_gb - before, size_gb=size_gb)
        usage.close(row)
        work.change(row, status="extending", size_gb=size_gb)  # so that quota and pool count it from now on
        work.begin("volume.resize", row, request.context, size_before=before, offline=bool(offline))

    _on(request, volume_id, change)


@action(action="revert", since="3.40", body=_REVERT)
def revert(request: Request, volume_id: str) -> None:
    """Revert to the newest snapshot. Unlike Cinder, `nova0:keep_size` allows it after the volume was extended."""

    def change(row: VolumeRow) -> None:
        newest = snapshots.of_volume(row.id)[-1:]
        if [one.id for one in newest] != [request.body["snapshot_id"]]:
            raise BadRequest(f"Snapshot {request.body['snapshot_id']} is not the latest one of volume {row.id}.")
        [snapshot] = newest
        if (row.status, snapshot.status) != ("available", "available") or attachments.of_volume(row.id):
            raise Conflict(
                f"Volume {row.id} is {row.status} and its snapshot {snapshot.status}: to revert, both must be "
                "available, and the volume detached."
            )
        work.refuse_while_migrated(row)
        work.refuse_while_copied(row)
        work.refuse_if_read_only(row)
        if snapshot.size_gb != row.size_gb and not request.body.get("nova0:keep_size"):
            raise BadRequest(
                f"Volume {row.id} cannot be reverted, because its size differs from the snapshot's. Create a new "
                "volume from the snapshot, or use `nova0 volume revert`, which keeps the new size."
            )
        work.change(row, status="reverting")
        work.change(snapshot, status="restoring")
        work.begin("volume.revert", row, request.context, snapshot_id=snapshot.id)

    _on(request, volume_id, change)


@action(
    action="os-reimage", since="3.68", body=v.obj({"image_id": v.UUID, "reimage_reserved": v.BOOLEAN}, ["image_id"])
)
def reimage(request: Request, volume_id: str) -> None:
    def change(row: VolumeRow) -> None:
        reserved = ["reserved"] if v.truth(request.body.get("reimage_reserved")) else []
        work.require(row, "reimage", "available", "error", *reserved)
        for one in attachments.of_volume(row.id):
            if attachments.is_a_guests(one):
                raise Conflict(
                    f"Volume {row.id} is attached to server {one.server_id}: detach it, or rebuild the server."
                )
        volumes.reimage(row, request.body["image_id"], request.context)

    _on(request, volume_id, change)


@action(
    action="os-volume_upload_image",
    body={"3.0": v.obj(_UPLOAD, ["image_name"]), "3.1": v.obj(_UPLOAD | _UPLOAD_3_1, ["image_name"])},
)
def upload(request: Request, volume_id: str) -> dict[str, Any]:
    def change(row: VolumeRow) -> dict[str, Any]:
        work.require(row, "upload", "available", *(["in-use"] if v.truth(request.body.get("force")) else []))
        if row.key_id:
            raise BadRequest(
                f"Invalid volume: Volume {row.id} is encrypted, and an image would expose its data unencrypted: clone "
                "it instead."
            )
        image = _queued_image(request, row)
        work.change(row, status="uploading")
        data: dict[str, Any] = {"image_id": image.id, "format": image.disk_format, "source": row.host, "copy": new_id()}
        work.begin("volume.upload", row, request.context, **data)
        shown = {
            "id": row.id,
            "status": row.status,
            "size": row.size_gb,
            "updated_at": views.time_of(row.updated_at),
            "display_description": row.description,
            "volume_type": {"id": row.type_id, "name": types.of(row.type_id).name},
            "image_id": image.id,
            "image_name": image.name,
            "disk_format": image.disk_format,
            "container_format": image.container_format,
        }
        more = {"visibility": image.visibility, "protected": image.protected}
        return shown | (more if request.at_least("3.1") else {})

    return {"os-volume_upload_image": _on(request, volume_id, change)}


def _queued_image(request: Request, row: VolumeRow) -> ImageRow:
    """By the Image API's own rules, as if the caller had made it there."""
    wanted, own = request.body, (*fields.READ_ONLY, *fields.CHECKS, block_devices.PROPERTY)
    image = ImageRow(id=new_id(), owner=request.project_id, tags=[], container_format="bare")
    kept = row.image_properties.items()
    image.properties = {name: text for name, text in kept if name not in own and not name.startswith(_OF_ITS_IMAGE)}
    fields.set_field(request, image, "name", wanted["image_name"])
    fields.set_field(request, image, "visibility", wanted.get("visibility") or "private")
    image.disk_format, image.protected = wanted.get("disk_format") or "raw", v.truth(wanted.get("protected"))
    with limited():
        image_quota.one_more(request.project_id)
        image_quota.bytes_more(request.project_id, row.size_gb * 2**30 if image.disk_format == "raw" else 1)
        image_quota.properties(request.project_id, {}, image.properties)
    image.save(force_insert=True)
    return image


@action(action="os-retype", body=v.obj(_RETYPE, ["new_type"]))
def retype(request: Request, volume_id: str) -> None:
    """Done when it is answered, where its pool serves the new type."""

    def change(row: VolumeRow) -> None:
        work.require(row, "retype", "available", "in-use")
        wanted = types.find(request.body["new_type"], request.context)
        if wanted.id == row.type_id:
            raise BadRequest(f"Invalid input received: New volume type must be different from {wanted.name}.")
        types.check_size(wanted, row.size_gb)
        types.refuse_other_encryption(wanted, row.key_id)
        if types.is_multiattach(wanted) != row.multiattach and attachments.of_volume(row.id):
            raise BadRequest(
                "Invalid volume: multiattach can change only while a volume is available: detach it first."
            )
        if qos.limits_of(wanted.id) != qos.limits_of(row.type_id) and attachments.of_volume(row.id):
            raise BadRequest("Invalid volume: QoS limits can change only while a volume is available: detach it first.")
        kept = snapshots.of_volume(row.id)
        gigabytes = row.size_gb + sum(one.size_gb for one in kept)
        quotas.check(row.project_id, wanted, volumes=1, snapshots=len(kept), gigabytes=gigabytes, type_only=True)
        try:
            pool_selection.choose(VolumeRow(**row.__data__ | {"type_id": wanted.id}), lambda _: True)
        except NoValidHost as error:
            if request.body.get("migration_policy") != "on-demand":
                raise BadRequest(
                    f"The pool of volume {row.id} does not support the type {wanted.name}. Use migration_policy "
                    f"on-demand to allow a migration. {error.message}"
                ) from None
            targets.begin(row, request.context, request.services.hosts.is_alive, type_id=wanted.id, status="retyping")
        else:
            work.change(row, type_id=wanted.id, multiattach=types.is_multiattach(wanted))
            notifications.add("volume.retype", row)

    _on(request, volume_id, change)


@action(action="os-set_bootable", success=200, body=v.obj({"bootable": v.BOOLEAN}, ["bootable"]))
def set_bootable(request: Request, volume_id: str) -> None:
    _on(request, volume_id, lambda row: work.change(row, bootable=v.truth(request.body["bootable"])))


@action(action="os-update_readonly_flag", body=v.obj({"readonly": v.BOOLEAN}, ["readonly"]))
def set_read_only(request: Request, volume_id: str) -> None:
    def change(row: VolumeRow) -> None:
        work.require(row, "update the readonly flag", "available")
        work.change(row, read_only=v.truth(request.body["readonly"]))

    _on(request, volume_id, change)


@action(action="os-reset_status", needs="admin", body=v.obj(_RESET) | {"minProperties": 1})
def reset_status(request: Request, volume_id: str) -> None:
    """Only the record changes: work under way goes on, and a server keeps its disk."""

    def change(row: VolumeRow) -> None:
        if request.body.get("attach_status") == "detached":
            for one in attachments.of_volume(row.id):
                attachments.refuse_if_a_guests(one)
                attachments.remove(one.id)
        if migration := request.body.get("migration_status"):
            work.refuse_while_migrated(row)
            work.change(row, migration_status=None if migration.lower() == "none" else migration)
        if status := request.body.get("status"):
            work.change(row, status=status)

    _on(request, volume_id, change)


@action(action="os-force_delete", needs="admin", body=values.NOTHING)
def force_delete(request: Request, volume_id: str) -> None:
    _on(request, volume_id, lambda row: volumes.delete(row, request.context, force=True))


@action(action="os-migrate_volume", needs="admin", body=v.obj(_MIGRATE))
def migrate(request: Request, volume_id: str) -> None:
    """Without a `host` the scheduler chooses. Every migration is a copy by the hosts."""

    def change(row: VolumeRow) -> None:
        status = "maintenance" if v.truth(request.body.get("lock_volume")) and row.status == "available" else None
        targets.begin(row, request.context, request.services.hosts.is_alive, to=request.body.get("host"), status=status)

    _on(request, volume_id, change)


@action(action="os-migrate_volume_completion", needs="admin")
def complete_migration(request: Request, volume_id: str) -> NoReturn:
    raise BadRequest(
        f"Invalid volume: Volume {volume_id} is not waiting for the compute service. Migrations complete automatically."
    )


@action(action="os-unmanage", needs="admin", also=(501,))
def unmanage(request: Request, volume_id: str) -> NoReturn:
    raise Unimplemented("nova0 does not support unmanaging volumes yet.")


@action(action="os-extend_volume_completion", needs="admin", since="3.71")
def complete_extension(request: Request, volume_id: str) -> NoReturn:
    raise BadRequest(f"Invalid volume: Volume {volume_id} is not waiting for the compute service to extend it.")
