"""The volumes of a server: os-volume_attachments."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.schemas import server as schemas
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import server_volumes as service
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.servers import instances
from nova0.controller.volume import attachments
from nova0.controller.volume.servers import mappings
from nova0.controller.volume.tables import VolumeAttachmentRow
from nova0.objects.devices import device_path
from nova0.objects.server_properties import MOUNT_PATH

PATH = "/servers/<server_id>/os-volume_attachments"
_PAGE = {name: {"type": "string", "pattern": "[0-9]+", "maxLength": 20} for name in ("limit", "offset")}
_DEVICE = {"type": ["string", "null"], "maxLength": 255, "pattern": r"/dev/x?[a-z]?d?[a-z]{1,8}[0-9]{0,8}"}
_NEW = {"volumeId": v.UUID, "device": _DEVICE}
_GOES_WITH_IT = {"delete_on_termination": v.BOOLEAN}
_SHOWN = _NEW | _GOES_WITH_IT | {"tag": v.or_null(schemas.TAG), "serverId": v.UUID, "id": v.UUID}
_ATTACH_RESPONSE = {200: {"volumeAttachment": dict}, 202: None}


def _body(fields: dict[str, Any]) -> dict[str, Any]:
    return v.obj({"volumeAttachment": v.obj(fields, ["volumeId"])}, ["volumeAttachment"])


_ATTACH = {
    "2.1": _body(_NEW),
    "2.49": _body(_NEW | {"tag": schemas.TAG}),
    "2.79": _body(_NEW | {"tag": schemas.TAG} | _GOES_WITH_IT),
}
_UPDATE = {"2.1": _body({"volumeId": v.UUID}), "2.85": _body(_SHOWN)}


@route("GET", PATH, needs="reader", query=_PAGE, query_strict="2.75", returns={"volumeAttachments": [dict]})
def index(request: Request, server_id: str) -> dict[str, Any]:
    rows = request.store.read(lambda: attachments.of_server(instances.get(server_id, request.context).uuid))
    offset, limit = (int(request.query.get(name) or 0) for name in ("offset", "limit"))
    return {"volumeAttachments": [_listed(request, row) for row in rows[offset:][: limit or None]]}


@route("GET", PATH + "/<volume_id>", needs="reader", returns={"volumeAttachment": dict})
def show(request: Request, server_id: str, volume_id: str) -> dict[str, Any]:
    row = request.store.read(lambda: mappings.get(instances.get(server_id, request.context).uuid, volume_id))
    return {"volumeAttachment": _listed(request, row)}


@route("POST", PATH, needs="member", body=_ATTACH, also=(202,), returns=_ATTACH_RESPONSE)
def attach(request: Request, server_id: str) -> Answer:
    """Answered at once: the volume is in-use when the guest has it. A device is named in order, whatever is asked."""
    given = request.body["volumeAttachment"]
    row = service.attach(
        request,
        server_id,
        given["volumeId"],
        tag=given.get("tag"),
        delete_on_termination=v.truth(given.get("delete_on_termination", False)),
        allow_multiattach=request.at_least("2.60"),
        allow_shelved=request.at_least("2.20"),
    )
    return Answer(status=202) if request.at_least("2.101") else Answer({"volumeAttachment": _view(request, row)})


@route("PUT", PATH + "/<volume_id>", needs="member", success=202, body=_UPDATE)
def update(request: Request, server_id: str, volume_id: str) -> None:
    """Swap it for another volume. From 2.85 on also: whether it is deleted with its server."""
    given = request.body["volumeAttachment"]
    swaps = given["volumeId"] != volume_id or not request.at_least("2.85")

    def check_read_only(row: VolumeAttachmentRow) -> None:
        shown = _view(request, row)
        for name in ("device", "tag", "serverId", "id"):
            if name in given and given[name] != shown[name]:
                raise BadRequest(f"The {name} property is not editable and should match: {shown[name]}")

    service.update(
        request,
        server_id,
        volume_id,
        swap_with=given["volumeId"] if swaps else None,
        delete_on_termination=v.truth(given["delete_on_termination"]) if "delete_on_termination" in given else None,
        precondition=check_read_only,
    )


@route("DELETE", PATH + "/<volume_id>", needs="member", success=202)
def detach(request: Request, server_id: str, volume_id: str) -> None:
    service.detach(request, server_id, volume_id, allow_shelved=request.at_least("2.20"))


def _view(request: Request, row: VolumeAttachmentRow) -> dict[str, Any]:
    view = {
        "id": row.volume_id,
        "volumeId": row.volume_id,
        "serverId": row.server_id,
        "device": device_path(str(row.device), row.bus),
    } | ({MOUNT_PATH: row.path} if row.path else {})
    tag = {"tag": row.tag} if request.at_least("2.70") else {}
    return view | tag | ({"delete_on_termination": row.delete_on_termination} if request.at_least("2.79") else {})


def _listed(request: Request, row: VolumeAttachmentRow) -> dict[str, Any]:
    view = _view(request, row)
    if request.at_least("2.89"):
        del view["id"]
        view |= {"attachment_id": row.id, "bdm_uuid": row.id}
    return view
