"""Transfers of volumes to other projects: /os-volume-transfer, and from 3.55 /volume-transfers."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.volume import small_lists, values
from nova0.controller.api.volume.service import route
from nova0.controller.api.volume.views import time_of
from nova0.controller.formats import validation as v
from nova0.controller.volume import transfers
from nova0.controller.volume.service import transfers as service
from nova0.controller.volume.type_tables import VolumeTransferRow

OLD, NEW = "/os-volume-transfer", "/volume-transfers"
_FIELDS = {"volume_id": v.UUID, "name": v.or_null(v.TEXT)}
_OLD_CREATE = v.wrapped("transfer", _FIELDS, ["volume_id"])
_CREATE = v.wrapped("transfer", _FIELDS | {"no_snapshots": values.TRUTH}, ["volume_id"])
_ACCEPT = v.wrapped("accept", {"auth_key": v.secret(v.TEXT)}, ["auth_key"])
_QUERY = small_lists.QUERY | {"all_tenants": v.TEXT, "name": v.TEXT, "volume_id": v.TEXT}
_TRANSFER_RESPONSE = {"transfer": {"auth_key": object}}
_ACCEPT_RESPONSE = {"transfer": {"id": object, "name": object, "volume_id": object, "links": object}}


@route("GET", OLD, query=_QUERY, returns={"transfers": object})
@route("GET", f"{OLD}/detail", query=_QUERY, returns={"transfers": object})
@route("GET", NEW, query=_QUERY, since="3.55", returns={"transfers": object})
@route("GET", f"{NEW}/detail", query=_QUERY, since="3.55", returns={"transfers": object})
def index(request: Request) -> dict[str, Any]:
    selected = transfers.standing()
    if not (request.context.is_admin and v.truth(request.query.get("all_tenants"))):
        selected = selected.where(VolumeTransferRow.project_id == request.context.project_id)
    for name in ("name", "volume_id"):
        if name in request.query:
            selected = selected.where(getattr(VolumeTransferRow, name) == request.query.get(name))
    page, links = small_lists.page(request, "transfers", selected, ("id", "name", "volume_id"))
    view = _detail if request.path.endswith("/detail") else _brief
    return {"transfers": [view(request, row) for row in page]} | links


@route("GET", f"{OLD}/<transfer_id>", returns={"transfer": dict})
@route("GET", f"{NEW}/<transfer_id>", since="3.55", returns={"transfer": dict})
def show(request: Request, transfer_id: str) -> dict[str, Any]:
    return {"transfer": _detail(request, request.store.read(lambda: transfers.get(transfer_id, request.context)))}


@route("POST", OLD, needs="member", success=202, body=_OLD_CREATE, returns=_TRANSFER_RESPONSE)
@route("POST", NEW, needs="member", success=202, body=_CREATE, since="3.55", returns=_TRANSFER_RESPONSE)
def create(request: Request) -> dict[str, Any]:
    """The key is shown this once."""
    body = request.body["transfer"]
    name = body.get("name") and body["name"].strip()
    row, key = service.create(request, body["volume_id"], name, no_snapshots=v.truth(body.get("no_snapshots", False)))
    return {"transfer": _detail(request, row) | {"auth_key": key}}


@route("POST", f"{OLD}/<transfer_id>/accept", needs="member", success=202, body=_ACCEPT, returns=_ACCEPT_RESPONSE)
@route(
    "POST",
    f"{NEW}/<transfer_id>/accept",
    needs="member",
    success=202,
    body=_ACCEPT,
    since="3.55",
    returns=_ACCEPT_RESPONSE,
)
def accept(request: Request, transfer_id: str) -> dict[str, Any]:
    return {"transfer": _brief(request, service.accept(request, transfer_id, request.body["accept"]["auth_key"]))}


@route("DELETE", f"{OLD}/<transfer_id>", needs="member", success=202)
@route("DELETE", f"{NEW}/<transfer_id>", needs="member", success=202, since="3.55")
def delete(request: Request, transfer_id: str) -> None:
    service.delete(request, transfer_id)


def _brief(request: Request, row: VolumeTransferRow) -> dict[str, Any]:
    links = small_lists.links(request, OLD[1:], row.id)
    return {"id": row.id, "name": row.name, "volume_id": row.volume_id, "links": links}


def _detail(request: Request, row: VolumeTransferRow) -> dict[str, Any]:
    shown = _brief(request, row) | {"created_at": time_of(row.created_at)}
    if request.at_least("3.55"):
        shown["no_snapshots"] = row.no_snapshots
    if request.at_least("3.57"):
        shown |= {"source_project_id": row.project_id, "destination_project_id": None, "accepted": False}
    return shown
