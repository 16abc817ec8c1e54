"""Requests and responses of the server actions that begin an operation. `server_actions.py` creates their routes."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from msgspec import UNSET

from nova0.config import CONF
from nova0.controller.api.compute.schemas import server_actions as schemas
from nova0.controller.api.compute.schemas.server import REBUILD
from nova0.controller.api.compute.views import server as views
from nova0.controller.api.request import Answer, Request
from nova0.controller.compute.operations.evacuate import Evacuate
from nova0.controller.compute.operations.rebuild import Rebuild, RebuildOptions
from nova0.controller.compute.operations.rescue import Rescue
from nova0.controller.compute.operations.snapshot import Snapshot
from nova0.controller.compute.service import server_actions
from nova0.controller.conductor.kinds import Awaited, ServerAction
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.formats import validation as v
from nova0.objects.states import TaskState

_SCHEDULED = Awaited(status=400, until="target")
_IMAGE_CHECKED = Awaited(status=400, until="image_passed")
_REBUILD_NAMES = {
    "imageRef": "image_id",
    "adminPass": "admin_password",
    "OS-DCF:diskConfig": "disk_config",
    "accessIPv4": "access_ip_v4",
    "accessIPv6": "access_ip_v6",
}


@dataclass(frozen=True)
class Handler:
    """The HTTP side of an action. `begin` calls the service, and the other fields are those of ServerAction."""

    begin: Callable[[Request, str], OperationRow | None]
    body: dict[str, Any] = field(default_factory=dict)
    since: str = "2.1"
    until: str = "2.999"
    success: int = 202
    awaited: Awaited | None = None
    answer: Callable[[Request, OperationRow], Any] | None = None


def handler_for(action: ServerAction) -> Handler:
    """Return the handler of a built-in action, or create one from a plug-in's declaration."""
    if action.name in _BUILT_IN:
        return _BUILT_IN[action.name]

    def begin(request: Request, server_id: str) -> OperationRow | None:
        body = action.normalised(request) if action.normalised else request.body
        return server_actions.plugin_action(request, server_id, action.name, body)

    return Handler(begin, action.body, action.since, action.until, action.success, action.awaited, action.answer)


def _reboot(request: Request, server_id: str) -> OperationRow:
    return server_actions.reboot(request, server_id, hard=request.body["type"].upper() == "HARD")


def _change_password(request: Request, server_id: str) -> OperationRow:
    return server_actions.change_password(request, server_id, request.body["adminPass"])


def _resize(request: Request, server_id: str) -> OperationRow:
    flavor_id = str(request.body["flavorRef"]).rsplit("/", 1)[-1]
    disk_config, confirm = request.body.get("OS-DCF:diskConfig"), request.body.get("nova0:confirm", False)
    return server_actions.resize(request, server_id, flavor_id, disk_config=disk_config, confirm=confirm)


def _migrate(request: Request, server_id: str) -> OperationRow:
    return server_actions.migrate(request, server_id, host=(request.body or {}).get("host"))


def _live_migrate(request: Request, server_id: str) -> OperationRow:
    host, block = request.body["host"], request.body["block_migration"]
    force = v.truth(request.body.get("force", host is not None and not request.at_least("2.30")))
    return server_actions.live_migrate(
        request, server_id, host=host, force=force, block_migration="auto" if block == "auto" else v.truth(block)
    )


def _evacuate(request: Request, server_id: str) -> OperationRow:
    body = request.body
    return server_actions.evacuate(
        request,
        server_id,
        host=body.get("host"),
        force=v.truth(body.get("force", "host" in body and not request.at_least("2.29"))),
        leave_stopped=request.at_least("2.95"),
        admin_password=body.get("adminPass"),
        on_shared_storage=v.truth(body["onSharedStorage"]) if "onSharedStorage" in body else None,
    )


def _rebuild(request: Request, server_id: str) -> OperationRow:
    given = {_REBUILD_NAMES.get(name, name): value for name, value in request.body.items()}
    given["image_id"] = given["image_id"].rsplit("/", 1)[-1]
    given["preserve_ephemeral"] = v.truth(given.get("preserve_ephemeral", False))
    return server_actions.rebuild(request, server_id, RebuildOptions(**given, reimage_volume=request.at_least("2.93")))


def _rescue(request: Request, server_id: str) -> OperationRow:
    body = request.body or {}
    return server_actions.rescue(
        request,
        server_id,
        image_id=body.get("rescue_image_ref"),
        admin_password=body.get("adminPass"),
        allow_volume_backed=request.at_least("2.87"),
    )


def _unshelve(request: Request, server_id: str) -> OperationRow:
    body = request.body or {}
    return server_actions.unshelve(request, server_id, host=body.get("host"), zone=body.get("availability_zone", UNSET))


def _snapshot(request: Request, server_id: str) -> OperationRow:
    return server_actions.snapshot(request, server_id, request.body["name"], metadata=request.body.get("metadata"))


def _backup(request: Request, server_id: str) -> OperationRow:
    body = request.body
    return server_actions.backup(
        request,
        server_id,
        body["name"],
        backup_type=body["backup_type"],
        rotation=int(body["rotation"]),
        metadata=body.get("metadata"),
    )


def _rebuild_answer(request: Request, operation: OperationRow) -> Answer:
    """Show the server as it will be after the rebuild."""

    def closure() -> tuple[InstanceRow, views.Gathered]:
        row = InstanceRow.known("uuid", operation.subject)
        return row, views.gather(request, [row], one=True)

    row, known = request.store.read(closure)
    Rebuild.changes(row, Rebuild.state_of(operation))
    row.task_state = TaskState.REBUILDING
    server = views.updated(request, row, known)
    server.pop("OS-EXT-SRV-ATTR:user_data", None)
    if request.at_least("2.54"):
        server["key_name"] = row.key_name
    if request.at_least("2.57"):
        server["user_data"] = row.user_data
    if CONF.enable_instance_password:
        server["adminPass"] = Rebuild.state_of(operation).secret.password
    return Answer({"server": server}, headers={"Location": server["links"][0]["href"]})


def _image_answer(request: Request, operation: OperationRow) -> Answer:
    image_id = Snapshot.state_of(operation).image_id
    if request.at_least("2.45"):
        return Answer({"image_id": image_id})
    return Answer(headers={"Location": request.services.url(f"/image/v2/images/{image_id}")})


def _evacuate_answer(request: Request, operation: OperationRow) -> dict[str, str] | None:
    password = Evacuate.state_of(operation).secret.password
    is_shown = CONF.enable_instance_password and not request.at_least("2.14")
    return {"adminPass": password} if password and is_shown else None


def _rescue_answer(request: Request, operation: OperationRow) -> dict[str, Any]:
    return {"adminPass": Rescue.state_of(operation).secret.password} if CONF.enable_instance_password else {}


_BUILT_IN = {
    "os-start": Handler(server_actions.start),
    "os-stop": Handler(server_actions.stop),
    "pause": Handler(server_actions.pause),
    "unpause": Handler(server_actions.unpause),
    "suspend": Handler(server_actions.suspend),
    "resume": Handler(server_actions.resume),
    "unrescue": Handler(server_actions.unrescue),
    "shelve": Handler(server_actions.shelve),
    "shelveOffload": Handler(server_actions.shelve_offload),
    "restore": Handler(server_actions.restore),
    "revertResize": Handler(server_actions.revert_resize),
    "confirmResize": Handler(server_actions.confirm_resize, success=204),
    "trigger_crash_dump": Handler(server_actions.trigger_crash_dump, body={"type": "null"}, since="2.17"),
    "forceDelete": Handler(server_actions.force_delete),
    "reboot": Handler(_reboot, schemas.REBOOT),
    "changePassword": Handler(_change_password, schemas.CHANGE_PASSWORD, awaited=Awaited(status=409)),
    "resize": Handler(_resize, schemas.RESIZE, awaited=_SCHEDULED),
    "migrate": Handler(_migrate, schemas.MIGRATE, awaited=_SCHEDULED),
    "os-migrateLive": Handler(
        _live_migrate, schemas.LIVE_MIGRATE, awaited=Awaited(status=400, until="target", before="2.34")
    ),
    "evacuate": Handler(_evacuate, schemas.EVACUATE, success=200, answer=_evacuate_answer),
    "rebuild": Handler(_rebuild, REBUILD, awaited=_IMAGE_CHECKED, answer=_rebuild_answer),
    "rescue": Handler(_rescue, schemas.RESCUE, success=200, awaited=_IMAGE_CHECKED, answer=_rescue_answer),
    "unshelve": Handler(_unshelve, schemas.UNSHELVE, awaited=_SCHEDULED),
    "createImage": Handler(_snapshot, schemas.SNAPSHOT, answer=_image_answer),
    "createBackup": Handler(_backup, schemas.BACKUP, answer=_image_answer),
}
