"""Manages volume types, their extra specs and access lists, and the default type of each project."""

from __future__ import annotations

from collections.abc import Mapping

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.volume import quotas, types
from nova0.controller.volume.tables import MAX_PROPERTIES
from nova0.controller.volume.type_tables import VolumeDefaultTypeRow, VolumeTypeRow


@service_call("volume GET /types/{id}", needs="reader", resource="volume_type")
def get(caller: Caller, type_id: str | None) -> VolumeTypeRow:
    return caller.store.read(lambda: types.find(type_id, caller.context))


@service_call("volume POST /types", needs="admin", resource="volume_type")
@transactional
def create(
    caller: Caller,
    name: str,
    *,
    description: str | None = None,
    is_public: bool = True,
    extra_specs: Mapping[str, str | None] | None = None,
) -> VolumeTypeRow:
    specs = _checked(extra_specs or {})
    return types.save(
        VolumeTypeRow(name=name, description=description, is_public=is_public, extra_specs=specs, qos_id=None)
    )


@service_call("volume PUT /types/{id}", needs="admin", resource="volume_type")
@transactional
def update(
    caller: Caller,
    type_id: str,
    *,
    name: str | None = None,
    description: str | None = None,
    is_public: bool | None = None,
) -> VolumeTypeRow:
    row = types.find(type_id, caller.context)
    row.name = (name or row.name).strip()
    row.description = row.description if description is None else description
    row.is_public = row.is_public if is_public is None else is_public
    return types.save(row)


@service_call("volume DELETE /types/{id}", needs="admin", resource="volume_type")
@transactional
def delete(caller: Caller, type_id: str) -> None:
    row = types.find(type_id, caller.context)
    types.delete(row)
    quotas.forget_type(row.id)


@service_call("volume POST /types/{id}/extra_specs", needs="admin", resource="volume_type")
@transactional
def set_specs(caller: Caller, type_id: str, specs: dict[str, str]) -> None:
    row = types.find(type_id, caller.context)
    _set(row, row.extra_specs | specs)
    types.save(row)


@service_call("volume DELETE /types/{id}/extra_specs/{id}", needs="admin", resource="volume_type")
@transactional
def delete_spec(caller: Caller, type_id: str, key: str) -> None:
    row = types.find(type_id, caller.context)
    if key not in row.extra_specs:
        raise spec_not_found(type_id, key)
    _set(row, {name: value for name, value in row.extra_specs.items() if name != key})
    types.save(row)


@service_call("volume POST /types/{id}/action addProjectAccess", needs="admin", resource="volume_type")
@transactional
def add_access(caller: Caller, type_id: str, project_id: str) -> None:
    row = types.find(type_id, caller.context)
    if project_id in _private(row).projects:
        raise Conflict(f"Volume type access for {type_id} / {project_id} combination already exists.")
    row.projects = [*row.projects, project_id]
    types.save(row)


@service_call("volume POST /types/{id}/action removeProjectAccess", needs="admin", resource="volume_type")
@transactional
def remove_access(caller: Caller, type_id: str, project_id: str) -> None:
    row = types.find(type_id, caller.context)
    if project_id not in _private(row).projects:
        raise NotFound(f"Volume type access not found for {type_id} / {project_id} combination.")
    row.projects = [one for one in row.projects if one != project_id]
    types.save(row)


@service_call("volume PUT /default-types/{id}", needs="admin", resource="volume_type")
@transactional
def set_default(caller: Caller, project_id: str, type_id: str) -> VolumeDefaultTypeRow:
    if not ProjectRow.one("id", project_id):
        raise NotFound.of("Project", project_id)
    try:
        row = types.find(type_id, caller.context)
    except NotFound as error:
        raise BadRequest(error.message) from None
    if not row.is_public and project_id not in row.projects:
        raise BadRequest(f"The volume type {row.name} is private: give the project access to it first.")
    VolumeDefaultTypeRow.put(project_id=project_id, type_id=row.id)
    return default_of(project_id)


@service_call("volume DELETE /default-types/{id}", needs="admin", resource="volume_type")
@transactional
def unset_default(caller: Caller, project_id: str) -> None:
    default_of(project_id).delete_instance()


def default_of(project_id: str) -> VolumeDefaultTypeRow:
    if row := VolumeDefaultTypeRow.one("project_id", project_id):
        return row
    raise NotFound(f"Default type for project {project_id} not found.")


def spec_not_found(type_id: str, key: str) -> NotFound:
    return NotFound(f"Volume Type {type_id} has no extra specs with key {key}.")


def _set(row: VolumeTypeRow, wanted: dict[str, str]) -> None:
    if wanted != row.extra_specs and types.is_in_use(row):
        raise BadRequest("Volume Type is currently in use, so its extra specs cannot be changed. Create a new type.")
    row.extra_specs = _checked(wanted)


def _checked(given: Mapping[str, str | None]) -> dict[str, str]:
    wanted = {key: value or "" for key, value in given.items()}
    if len(wanted) > MAX_PROPERTIES:
        raise BadRequest(f"A volume type can have at most {MAX_PROPERTIES} extra specs.")
    if wanted.get("multiattach", "<is> False").lower().split() not in (["<is>", "true"], ["<is>", "false"]):
        raise BadRequest("The extra spec multiattach must be '<is> True' or '<is> False'.")
    return wanted


def _private(row: VolumeTypeRow) -> VolumeTypeRow:
    if row.is_public:
        raise BadRequest("Invalid volume type: Type access modification is not applicable to public volume type.")
    return row
