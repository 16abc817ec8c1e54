"""Volume types: their extra specs, who may use them, and the defaults of projects."""

from __future__ import annotations

import ast
from collections.abc import Callable, Mapping
from typing import Any

from nova0.controller.api import validation as v
from nova0.controller.api.request import Request
from nova0.controller.api.volume import small_lists
from nova0.controller.api.volume.service import route
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.volume import quotas, types
from nova0.controller.volume.type_tables import VolumeDefaultTypeRow, VolumeTypeRow

PUBLIC = "os-volume-type-access:is_public"
_NAME = v.NAME | {"pattern": v.VISIBLE}
_SPECS = v.mapping(v.or_null(v.TEXT), v.KEY | {"pattern": r"[a-zA-Z0-9_:. /-]+"})
_FIELDS = {"name": _NAME, "description": v.or_null(v.TEXT), "is_public": v.BOOLEAN}
_CREATE = v.wrapped("volume_type", _FIELDS | {PUBLIC: v.BOOLEAN, "extra_specs": v.or_null(_SPECS)}, ["name"])
_UPDATE = v.wrapped(
    "volume_type", _FIELDS | {"name": v.or_null(_NAME), "is_public": {"enum": [*v.BOOLEAN["enum"], None]}}
)
_PROJECT = v.obj({"project": v.NAME}, ["project"])
_QUERY = small_lists.QUERY | {"is_public": v.TEXT, "name": v.TEXT, "description": v.TEXT, "extra_specs": v.LONG_TEXT}


@route("GET", "/types", query=_QUERY)
def index(request: Request) -> dict[str, Any]:
    """`is_public`: true is what the caller's project may use, false the private ones, none both."""
    rows = [row for row in request.store.read(types.everything) if types.is_usable(row, request.context)]
    public = (request.query.get("is_public") or "true").lower()
    if public != "none":
        if public not in v.BOOLEAN["enum"]:
            raise BadRequest(f"Invalid is_public filter [{public}]")
        own = request.context.project_id
        rows = [row for row in rows if (row.is_public or own in row.projects if v.truth(public) else not row.is_public)]
    specs = _wanted_specs(request)
    rows = [row for row in rows if specs.items() <= _specs(request, row).items()]
    rows = [row for row in rows if request.query.get("name") in (None, row.name)]
    rows = [row for row in rows if request.query.get("description") in (None, row.description)]
    page, links = small_lists.page(request, "volume_type", rows, ("id", "name", "is_public", "description"))
    return {"volume_types": [_view(request, row) for row in page]} | links


@route("GET", "/types/<type_id>")
def show(request: Request, type_id: str) -> dict[str, Any]:
    """`default` is that of the caller's project."""
    return {"volume_type": _view(request, _read(request, None if type_id == "default" else type_id))}


@route("POST", "/types", needs="admin", body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    body = request.body["volume_type"]
    columns = {
        "name": body["name"].strip(),
        "description": body.get("description"),
        "is_public": v.truth(body.get(PUBLIC, body.get("is_public", True))),
        "extra_specs": _checked(body.get("extra_specs") or {}),
    }
    row = request.store.write(lambda: types.save(VolumeTypeRow(qos_id=None, **columns)))
    return {"volume_type": _view(request, row, qos=False)}


@route("PUT", "/types/<type_id>", needs="admin", body=_UPDATE)
def update(request: Request, type_id: str) -> dict[str, Any]:
    body = {key: value for key, value in request.body["volume_type"].items() if value is not None}
    if not body:
        raise BadRequest("Specify volume type name, description, is_public or a combination thereof.")

    def change(row: VolumeTypeRow) -> None:
        row.name, row.description = body.get("name", row.name).strip(), body.get("description", row.description)
        row.is_public = v.truth(body.get("is_public", row.is_public))

    shown = _view(request, _change(request, type_id, change), qos=False)
    return {"volume_type": {key: value for key, value in shown.items() if key != PUBLIC}}


@route("DELETE", "/types/<type_id>", needs="admin", success=202)
def delete(request: Request, type_id: str) -> None:
    def closure() -> None:
        row = types.find(type_id, request.context)
        types.delete(row)
        quotas.forget_type(row.id)

    request.store.write(closure)


@route("GET", "/types/<type_id>/extra_specs")
def specs(request: Request, type_id: str) -> dict[str, Any]:
    return {"extra_specs": _specs(request, _read(request, type_id))}


@route("GET", "/types/<type_id>/extra_specs/<key:path>")
def spec(request: Request, type_id: str, key: str) -> dict[str, Any]:
    found = _specs(request, _read(request, type_id))
    if key not in found:
        raise _no_spec(type_id, key)
    return {key: found[key]}


@route("POST", "/types/<type_id>/extra_specs", needs="admin", body=v.obj({"extra_specs": _SPECS}, ["extra_specs"]))
def set_specs(request: Request, type_id: str) -> dict[str, Any]:
    _change(request, type_id, lambda row: _set(row, row.extra_specs | request.body["extra_specs"]))
    return dict(request.body)


@route("PUT", "/types/<type_id>/extra_specs/<key:path>", needs="admin", body=_SPECS)
def set_spec(request: Request, type_id: str, key: str) -> dict[str, Any]:
    if list(request.body) != [key]:
        raise BadRequest("Request body and URI mismatch: the body must contain only the key in the URI.")
    _change(request, type_id, lambda row: _set(row, row.extra_specs | request.body))
    return dict(request.body)


@route("DELETE", "/types/<type_id>/extra_specs/<key:path>", needs="admin", success=202)
def delete_spec(request: Request, type_id: str, key: str) -> None:
    def change(row: VolumeTypeRow) -> None:
        if key not in row.extra_specs:
            raise _no_spec(type_id, key)
        _set(row, {name: value for name, value in row.extra_specs.items() if name != key})

    _change(request, type_id, change)


@route("GET", "/types/<type_id>/os-volume-type-access", needs="admin")
def access(request: Request, type_id: str) -> dict[str, Any]:
    row = _read(request, type_id)
    if row.is_public:
        raise NotFound("Access list not available for public volume types.")
    return {"volume_type_access": [{"volume_type_id": row.id, "project_id": one} for one in row.projects]}


@route("POST", "/types/<type_id>/action", action="addProjectAccess", needs="admin", success=202, body=_PROJECT)
def add_access(request: Request, type_id: str) -> None:
    project_id = request.body["project"]

    def change(row: VolumeTypeRow) -> None:
        if project_id in _private(row).projects:
            raise Conflict(f"Volume type access for {type_id} / {project_id} combination already exists.")
        row.projects = [*row.projects, project_id]

    _change(request, type_id, change)


@route("POST", "/types/<type_id>/action", action="removeProjectAccess", needs="admin", success=202, body=_PROJECT)
def remove_access(request: Request, type_id: str) -> None:
    project_id = request.body["project"]

    def change(row: VolumeTypeRow) -> None:
        if project_id not in _private(row).projects:
            raise NotFound(f"Volume type access not found for {type_id} / {project_id} combination.")
        row.projects = [one for one in row.projects if one != project_id]

    _change(request, type_id, change)


@route("GET", "/default-types", needs="admin", since="3.62")
def defaults(request: Request) -> dict[str, Any]:
    rows = request.store.read(lambda: VolumeDefaultTypeRow.where("1 = 1 ORDER BY project_id"))
    return {"default_types": [_default(row) for row in rows]}


@route("GET", "/default-types/<project_id>", needs="admin", since="3.62")
def show_default(request: Request, project_id: str) -> dict[str, Any]:
    return {"default_type": _default(request.store.read(lambda: _default_of(project_id)))}


@route(
    "PUT",
    "/default-types/<project_id>",
    needs="admin",
    since="3.62",
    body=v.wrapped("default_type", {"volume_type": v.NAME}, ["volume_type"]),
)
def set_default(request: Request, project_id: str) -> dict[str, Any]:
    def closure() -> VolumeDefaultTypeRow:
        if not ProjectRow.one("id", project_id):
            raise NotFound.of("Project", project_id)
        try:
            row = types.find(request.body["default_type"]["volume_type"], request.context)
        except NotFound as error:
            raise BadRequest(error.message) from None
        if not row.is_public and project_id not in row.projects:
            raise BadRequest(f"The volume type {row.name} is private: give the project access to it first.")
        VolumeDefaultTypeRow.put(project_id=project_id, type_id=row.id)
        return _default_of(project_id)

    return {"default_type": _default(request.store.write(closure))}


@route("DELETE", "/default-types/<project_id>", needs="admin", since="3.62", success=204)
def unset_default(request: Request, project_id: str) -> None:
    request.store.write(lambda: _default_of(project_id).delete_instance())


def _read(request: Request, type_id: str | None) -> VolumeTypeRow:
    return request.store.read(lambda: types.find(type_id, request.context))


def _change(request: Request, type_id: str, change: Callable[[VolumeTypeRow], None]) -> VolumeTypeRow:
    def closure() -> VolumeTypeRow:
        row = types.find(type_id, request.context)
        change(row)
        return types.save(row)

    return request.store.write(closure)


def _set(row: VolumeTypeRow, wanted: dict[str, str]) -> None:
    if wanted != row.extra_specs and types.is_in_use(row):
        raise BadRequest("Volume Type is currently in use, so its extra specs cannot be changed. Create a new type.")
    row.extra_specs = _checked(wanted)


def _checked(given: Mapping[str, str | None]) -> dict[str, str]:
    wanted = {key: value or "" for key, value in given.items()}
    if len(wanted) > v.MOST_PROPERTIES:
        raise BadRequest(f"A volume type can have at most {v.MOST_PROPERTIES} extra specs.")
    if wanted.get("multiattach", "<is> False").lower().split() not in (["<is>", "true"], ["<is>", "false"]):
        raise BadRequest("The extra spec multiattach must be '<is> True' or '<is> False'.")
    return wanted


def _private(row: VolumeTypeRow) -> VolumeTypeRow:
    if row.is_public:
        raise BadRequest("Invalid volume type: Type access modification is not applicable to public volume type.")
    return row


def _no_spec(type_id: str, key: str) -> NotFound:
    return NotFound(f"Volume Type {type_id} has no extra specs with key {key}.")


def _specs(request: Request, row: VolumeTypeRow) -> dict[str, str]:
    return {k: value for k, value in row.extra_specs.items() if request.context.is_admin or k in types.SHOWN_TO_ALL}


def _wanted_specs(request: Request) -> dict[str, Any]:
    """From 3.52; clients write the filter as Python writes a dict."""
    text = request.query.get("extra_specs") if request.at_least("3.52") else None
    try:
        return dict(ast.literal_eval(text)) if text else {}
    except (ValueError, SyntaxError, TypeError, RecursionError, MemoryError):
        raise BadRequest("Invalid extra_specs filter: write it as {'key': 'value'}.") from None


def _view(request: Request, row: VolumeTypeRow, qos: bool = True) -> dict[str, Any]:
    shown: dict[str, Any] = {"id": row.id, "name": row.name, "description": row.description}
    shown |= {"extra_specs": _specs(request, row), "is_public": row.is_public, PUBLIC: row.is_public}
    return shown | ({"qos_specs_id": row.qos_id} if qos and request.context.is_admin else {})


def _default_of(project_id: str) -> VolumeDefaultTypeRow:
    if row := VolumeDefaultTypeRow.one("project_id", project_id):
        return row
    raise NotFound(f"Default type for project {project_id} not found.")


def _default(row: VolumeDefaultTypeRow) -> dict[str, str]:
    return {"project_id": row.project_id, "volume_type_id": row.type_id}
