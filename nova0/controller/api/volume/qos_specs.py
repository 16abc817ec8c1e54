"""QoS specs, and the volume types that have them."""

from __future__ import annotations

from typing import Any

from nova0.controller.api import validation as v
from nova0.controller.api.request import Request
from nova0.controller.api.volume import small_lists
from nova0.controller.api.volume.service import route
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.volume import qos, types
from nova0.controller.volume.type_tables import VolumeQosRow, VolumeTypeRow

_CONSUMER = {"consumer": {"enum": ["front-end", "back-end", "both"]}}
_VALUE = {"type": ["string", "integer", "null"], "maxLength": 255, "minimum": 0, "maximum": 2**63 - 1}
_SPECS = v.mapping(_VALUE) | {"properties": _CONSUMER}
_NAMED = _SPECS | {"properties": _CONSUMER | {"name": v.NAME | {"pattern": v.VISIBLE}}, "required": ["name"]}
_KEYS = v.obj({"keys": {"type": "array", "maxItems": v.MOST_PROPERTIES, "items": v.KEY}}, ["keys"])
_TYPE = {"vol_type_id": v.TEXT}


@route("GET", "/qos-specs", needs="admin", query=small_lists.QUERY | {"name": v.TEXT})
def index(request: Request) -> dict[str, Any]:
    rows = request.store.read(lambda: list(VolumeQosRow.select()))
    rows = [row for row in rows if request.query.get("name") in (None, row.name)]
    page, links = small_lists.page(request, "qos_specs", rows, ("id", "name", "consumer"))
    return {"qos_specs": [_view(row) for row in page]} | links


@route("GET", "/qos-specs/<qos_id>", needs="admin")
def show(request: Request, qos_id: str) -> dict[str, Any]:
    return _whole(request, request.store.read(lambda: _get(qos_id)))


@route("POST", "/qos-specs", needs="admin", body=v.obj({"qos_specs": _NAMED}, ["qos_specs"]))
def create(request: Request) -> dict[str, Any]:
    specs = _sent_specs(request)
    name, consumer = specs.pop("name").strip(), specs.pop("consumer", "back-end")

    def closure() -> VolumeQosRow:
        if VolumeQosRow.one("name", name):
            raise Conflict(f"QoS Specs {name} already exists.")
        return VolumeQosRow.create(name=name, consumer=consumer, specs=specs)

    return _whole(request, request.store.write(closure))


@route("PUT", "/qos-specs/<qos_id>", needs="admin", body=v.obj({"qos_specs": _SPECS}, ["qos_specs"]))
def set_keys(request: Request, qos_id: str) -> dict[str, Any]:
    def closure() -> None:
        row = _get(qos_id)
        row.specs = row.specs | _sent_specs(request)
        row.consumer = row.specs.pop("consumer", row.consumer)
        if len(row.specs) > v.MOST_PROPERTIES:
            raise BadRequest(f"QoS specs can have at most {v.MOST_PROPERTIES} keys.")
        if _types_with(row):
            qos.checked(row)
        row.save()

    request.store.write(closure)
    return dict(request.body)


@route("PUT", "/qos-specs/<qos_id>/delete_keys", needs="admin", success=202, body=_KEYS)
def delete_keys(request: Request, qos_id: str) -> None:
    def closure() -> None:
        row, keys = _get(qos_id), request.body["keys"]
        if missing := [key for key in keys if key not in row.specs]:
            raise BadRequest(f"QoS spec {qos_id} has no spec with key {missing[0]}.")
        VolumeQosRow.change({"id": row.id}, specs={key: one for key, one in row.specs.items() if key not in keys})

    request.store.write(closure)


@route("DELETE", "/qos-specs/<qos_id>", needs="admin", success=202, query={"force": v.BOOLEAN})
def delete(request: Request, qos_id: str) -> None:
    def closure() -> None:
        row = _get(qos_id)
        if _types_with(row) and not v.truth(request.query.get("force")):
            raise BadRequest("Qos specs still in use: disassociate them, or delete them with force.")
        VolumeTypeRow.change({"qos_id": row.id}, qos_id=None)
        row.delete_instance()

    request.store.write(closure)


@route("GET", "/qos-specs/<qos_id>/associations", needs="admin")
def associations(request: Request, qos_id: str) -> dict[str, Any]:
    rows = request.store.read(lambda: _types_with(_get(qos_id)))
    return {"qos_associations": [{"association_type": "volume_type", "id": one.id, "name": one.name} for one in rows]}


@route("GET", "/qos-specs/<qos_id>/associate", needs="admin", success=202, query=_TYPE)
def associate(request: Request, qos_id: str) -> None:
    def closure() -> None:
        row, type_ = _get(qos_id), _type(request)
        if type_.qos_id not in (None, row.id):
            raise BadRequest(f"Type {type_.id} is already associated with another qos specs: {type_.qos_id}")
        qos.checked(row)
        type_.qos_id = row.id
        types.save(type_)

    request.store.write(closure)


@route("GET", "/qos-specs/<qos_id>/disassociate", needs="admin", success=202, query=_TYPE)
def disassociate(request: Request, qos_id: str) -> None:
    request.store.write(lambda: VolumeTypeRow.change({"qos_id": _get(qos_id).id, "id": _type(request).id}, qos_id=None))


@route("GET", "/qos-specs/<qos_id>/disassociate_all", needs="admin", success=202)
def disassociate_all(request: Request, qos_id: str) -> None:
    request.store.write(lambda: VolumeTypeRow.change({"qos_id": _get(qos_id).id}, qos_id=None))


def _sent_specs(request: Request) -> dict[str, str]:
    """Return the request's specs as strings. A null value becomes the empty string."""
    return {key: "" if value is None else str(value) for key, value in request.body["qos_specs"].items()}


def _get(qos_id: str) -> VolumeQosRow:
    if row := VolumeQosRow.one("id", qos_id):
        return row
    raise NotFound(f"No such QoS spec {qos_id}.")


def _type(request: Request) -> VolumeTypeRow:
    if type_id := request.query.get("vol_type_id"):
        return types.find(type_id, request.context)
    raise BadRequest("Volume Type id must not be None.")


def _types_with(row: VolumeQosRow) -> list[VolumeTypeRow]:
    return VolumeTypeRow.where("qos_id = ? ORDER BY name", row.id)


def _view(row: VolumeQosRow) -> dict[str, Any]:
    return {"id": row.id, "name": row.name, "consumer": row.consumer, "specs": row.specs}


def _whole(request: Request, row: VolumeQosRow) -> dict[str, Any]:
    return {"qos_specs": _view(row), "links": small_lists.links(request, "qos-specs", row.id)}
