"""Manages QoS specs and their association with volume types."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.volume import qos, types
from nova0.controller.volume.tables import MAX_PROPERTIES
from nova0.controller.volume.type_tables import VolumeQosRow, VolumeTypeRow


@service_call("volume POST /qos-specs", needs="admin", resource="qos_spec")
@transactional
def create(caller: Caller, name: str, consumer: str, specs: dict[str, str]) -> VolumeQosRow:
    if VolumeQosRow.one("name", name):
        raise Conflict(f"QoS Specs {name} already exists.")
    return VolumeQosRow.create(name=name, consumer=consumer, specs=specs)


@service_call("volume PUT /qos-specs/{id}", needs="admin", resource="qos_spec")
@transactional
def set_keys(caller: Caller, qos_id: str, specs: dict[str, str]) -> None:
    row = find(qos_id)
    row.specs = row.specs | specs
    row.consumer = row.specs.pop("consumer", row.consumer)
    if len(row.specs) > MAX_PROPERTIES:
        raise BadRequest(f"QoS specs can have at most {MAX_PROPERTIES} keys.")
    if associated_types(row):
        qos.checked(row)
    row.save()


@service_call("volume PUT /qos-specs/{id}/delete_keys", needs="admin", resource="qos_spec")
@transactional
def delete_keys(caller: Caller, qos_id: str, keys: list[str]) -> None:
    row = find(qos_id)
    if missing := [key for key in keys if key not in row.specs]:
        raise BadRequest(f"QoS spec {qos_id} has no spec with key {missing[0]}.")
    VolumeQosRow.change({"id": row.id}, specs={key: one for key, one in row.specs.items() if key not in keys})


@service_call("volume DELETE /qos-specs/{id}", needs="admin", resource="qos_spec")
@transactional
def delete(caller: Caller, qos_id: str, *, force: bool = False) -> None:
    row = find(qos_id)
    if associated_types(row) and not force:
        raise BadRequest("Qos specs still in use: disassociate them, or delete them with force.")
    VolumeTypeRow.change({"qos_id": row.id}, qos_id=None)
    row.delete_instance()


@service_call("volume GET /qos-specs/{id}/associate", needs="admin", resource="qos_spec")
@transactional
def associate(caller: Caller, qos_id: str, type_id: str) -> None:
    row, type_ = find(qos_id), _type(caller, type_id)
    if type_.qos_id not in (None, row.id):
        raise BadRequest(f"Type {type_.id} is already associated with another qos specs: {type_.qos_id}")
    qos.checked(row)
    type_.qos_id = row.id
    types.save(type_)


@service_call("volume GET /qos-specs/{id}/disassociate", needs="admin", resource="qos_spec")
@transactional
def disassociate(caller: Caller, qos_id: str, type_id: str) -> None:
    VolumeTypeRow.change({"qos_id": find(qos_id).id, "id": _type(caller, type_id).id}, qos_id=None)


@service_call("volume GET /qos-specs/{id}/disassociate_all", needs="admin", resource="qos_spec")
@transactional
def disassociate_all(caller: Caller, qos_id: str) -> None:
    VolumeTypeRow.change({"qos_id": find(qos_id).id}, qos_id=None)


def find(qos_id: str) -> VolumeQosRow:
    if row := VolumeQosRow.one("id", qos_id):
        return row
    raise NotFound(f"No such QoS spec {qos_id}.")


def associated_types(row: VolumeQosRow) -> list[VolumeTypeRow]:
    return VolumeTypeRow.where("qos_id = ? ORDER BY name", row.id)


def _type(caller: Caller, type_id: str) -> VolumeTypeRow:
    if type_id:
        return types.find(type_id, caller.context)
    raise BadRequest("Volume Type id must not be None.")
