"""QoS specs, and the volume types that have them."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.volume import small_lists
from nova0.controller.api.volume.service import route
from nova0.controller.formats import validation as v
from nova0.controller.volume.service import qos_specs as service
from nova0.controller.volume.type_tables import VolumeQosRow

_CONSUMER = {"consumer": {"enum": ["front-end", "back-end", "both"]}}
_VALUE = {"type": ["string", "integer", "null"], "maxLength": 255, "minimum": 0, "maximum": 2**63 - 1}
_SPECS = v.mapping(_VALUE) | {"properties": _CONSUMER}
_NAMED = _SPECS | {"properties": _CONSUMER | {"name": v.NAME | {"pattern": v.VISIBLE}}, "required": ["name"]}
_KEYS = v.obj({"keys": {"type": "array", "maxItems": v.MOST_PROPERTIES, "items": v.KEY}}, ["keys"])
_TYPE = {"vol_type_id": v.TEXT}
_QOS_SPECS_RESPONSE = {
    "qos_specs": {"id": object, "name": object, "consumer": object, "specs": object},
    "links": [{"rel": object, "href": str}],
}
_QOS_ASSOCIATIONS_RESPONSE = {"qos_associations": [{"association_type": str, "id": object, "name": object}]}


@route("GET", "/qos-specs", needs="admin", query=small_lists.QUERY | {"name": v.TEXT}, returns={"qos_specs": object})
def index(request: Request) -> dict[str, Any]:
    selected = VolumeQosRow.select()
    if "name" in request.query:
        selected = selected.where(VolumeQosRow.name == request.query.get("name"))
    page, links = small_lists.page(request, "qos_specs", selected, ("id", "name", "consumer"))
    return {"qos_specs": [_view(row) for row in page]} | links


@route("GET", "/qos-specs/<qos_id>", needs="admin", returns=_QOS_SPECS_RESPONSE)
def show(request: Request, qos_id: str) -> dict[str, Any]:
    return _whole(request, request.store.read(lambda: service.find(qos_id)))


@route(
    "POST", "/qos-specs", needs="admin", body=v.obj({"qos_specs": _NAMED}, ["qos_specs"]), returns=_QOS_SPECS_RESPONSE
)
def create(request: Request) -> dict[str, Any]:
    specs = _sent_specs(request)
    name, consumer = specs.pop("name").strip(), specs.pop("consumer", "back-end")
    return _whole(request, service.create(request, name, consumer, specs))


@route("PUT", "/qos-specs/<qos_id>", needs="admin", body=v.obj({"qos_specs": _SPECS}, ["qos_specs"]))
def set_keys(request: Request, qos_id: str) -> dict[str, Any]:
    service.set_keys(request, qos_id, _sent_specs(request))
    return dict(request.body)


@route("PUT", "/qos-specs/<qos_id>/delete_keys", needs="admin", success=202, body=_KEYS)
def delete_keys(request: Request, qos_id: str) -> None:
    service.delete_keys(request, qos_id, request.body["keys"])


@route("DELETE", "/qos-specs/<qos_id>", needs="admin", success=202, query={"force": v.BOOLEAN})
def delete(request: Request, qos_id: str) -> None:
    service.delete(request, qos_id, force=v.truth(request.query.get("force")))


@route("GET", "/qos-specs/<qos_id>/associations", needs="admin", returns=_QOS_ASSOCIATIONS_RESPONSE)
def associations(request: Request, qos_id: str) -> dict[str, Any]:
    rows = request.store.read(lambda: service.associated_types(service.find(qos_id)))
    return {"qos_associations": [{"association_type": "volume_type", "id": one.id, "name": one.name} for one in rows]}


@route("GET", "/qos-specs/<qos_id>/associate", needs="admin", success=202, query=_TYPE)
def associate(request: Request, qos_id: str) -> None:
    service.associate(request, qos_id, request.query.get("vol_type_id") or "")


@route("GET", "/qos-specs/<qos_id>/disassociate", needs="admin", success=202, query=_TYPE)
def disassociate(request: Request, qos_id: str) -> None:
    service.disassociate(request, qos_id, request.query.get("vol_type_id") or "")


@route("GET", "/qos-specs/<qos_id>/disassociate_all", needs="admin", success=202)
def disassociate_all(request: Request, qos_id: str) -> None:
    service.disassociate_all(request, qos_id)


def _sent_specs(request: Request) -> dict[str, str]:
    """Return the request's specs as strings. A null value becomes the empty string."""
    return {key: "" if value is None else str(value) for key, value in request.body["qos_specs"].items()}


def _view(row: VolumeQosRow) -> dict[str, Any]:
    return {"id": row.id, "name": row.name, "consumer": row.consumer, "specs": row.specs}


def _whole(request: Request, row: VolumeQosRow) -> dict[str, Any]:
    return {"qos_specs": _view(row), "links": small_lists.links(request, "qos-specs", row.id)}
