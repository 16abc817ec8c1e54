"""Volume types: their extra specs, who may use them, and the defaults of projects."""

from __future__ import annotations

import ast
from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.volume import small_lists, values
from nova0.controller.api.volume.service import route
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.formats import validation as v
from nova0.controller.volume import types
from nova0.controller.volume.service import types as service
from nova0.controller.volume.type_tables import VolumeDefaultTypeRow, VolumeTypeRow

PUBLIC = "os-volume-type-access:is_public"
_NAME = v.NAME | {"pattern": v.VISIBLE}
_SPECS = v.mapping(v.or_null(v.TEXT), v.KEY | {"pattern": r"[a-zA-Z0-9_:. /-]+"})
_FIELDS = {"name": _NAME, "description": v.or_null(v.TEXT), "is_public": values.TRUTH}
_CREATE = v.wrapped("volume_type", _FIELDS | {PUBLIC: values.TRUTH, "extra_specs": v.or_null(_SPECS)}, ["name"])
_UPDATE = v.wrapped("volume_type", _FIELDS | {"name": v.or_null(_NAME), "is_public": values.BOOLEAN})
_PROJECT = v.obj({"project": v.NAME}, ["project"])
_QUERY = small_lists.QUERY | {"is_public": v.TEXT, "name": v.TEXT, "description": v.TEXT, "extra_specs": v.LONG_TEXT}
_VOLUME_TYPE_ACCESS_RESPONSE = {"volume_type_access": [{"volume_type_id": object, "project_id": object}]}
_DEFAULT_TYPES_RESPONSE = {"default_types": [{"project_id": object, "volume_type_id": object}]}
_DEFAULT_TYPE_RESPONSE = {"default_type": {"project_id": object, "volume_type_id": object}}


@route("GET", "/types", query=_QUERY, returns={"volume_types": object})
def index(request: Request) -> dict[str, Any]:
    """`is_public`: true is what the caller's project may use, false the private ones, none both."""
    rows = [row for row in request.store.read(types.everything) if types.is_usable(row, request.context)]
    public = (request.query.get("is_public") or "true").lower()
    if public != "none":
        if public not in values.TRUTH["enum"]:
            raise BadRequest(f"Invalid is_public filter [{public}]")
        own = request.context.project_id
        rows = [row for row in rows if (row.is_public or own in row.projects if v.truth(public) else not row.is_public)]
    specs = _wanted_specs(request)
    rows = [row for row in rows if specs.items() <= _specs(request, row).items()]
    rows = [row for row in rows if request.query.get("name") in (None, row.name)]
    rows = [row for row in rows if request.query.get("description") in (None, row.description)]
    page, links = small_lists.page_in_memory(request, "volume_type", rows, ("id", "name", "is_public", "description"))
    return {"volume_types": [_view(request, row) for row in page]} | links


@route("GET", "/types/<type_id>", returns={"volume_type": dict})
def show(request: Request, type_id: str) -> dict[str, Any]:
    """`default` is that of the caller's project."""
    return {"volume_type": _view(request, service.get(request, None if type_id == "default" else type_id))}


@route("POST", "/types", needs="admin", body=_CREATE, returns={"volume_type": dict})
def create(request: Request) -> dict[str, Any]:
    body = request.body["volume_type"]
    row = service.create(
        request,
        body["name"].strip(),
        description=body.get("description"),
        is_public=v.truth(body.get(PUBLIC, body.get("is_public", True))),
        extra_specs=body.get("extra_specs"),
    )
    return {"volume_type": _view(request, row, qos=False)}


@route("PUT", "/types/<type_id>", needs="admin", body=_UPDATE, returns={"volume_type": dict})
def update(request: Request, type_id: str) -> dict[str, Any]:
    body = {key: value for key, value in request.body["volume_type"].items() if value is not None}
    if not body:
        raise BadRequest("Specify volume type name, description, is_public or a combination thereof.")
    if "is_public" in body:
        body["is_public"] = v.truth(body["is_public"])
    shown = _view(request, service.update(request, type_id, **body), qos=False)
    return {"volume_type": {key: value for key, value in shown.items() if key != PUBLIC}}


@route("DELETE", "/types/<type_id>", needs="admin", success=202)
def delete(request: Request, type_id: str) -> None:
    service.delete(request, type_id)


@route("GET", "/types/<type_id>/extra_specs", returns={"extra_specs": dict})
def specs(request: Request, type_id: str) -> dict[str, Any]:
    return {"extra_specs": _specs(request, service.get(request, type_id))}


@route("GET", "/types/<type_id>/extra_specs/<key:path>")
def spec(request: Request, type_id: str, key: str) -> dict[str, Any]:
    found = _specs(request, service.get(request, type_id))
    if key not in found:
        raise service.spec_not_found(type_id, key)
    return {key: found[key]}


@route("POST", "/types/<type_id>/extra_specs", needs="admin", body=v.obj({"extra_specs": _SPECS}, ["extra_specs"]))
def set_specs(request: Request, type_id: str) -> dict[str, Any]:
    service.set_specs(request, type_id, request.body["extra_specs"])
    return dict(request.body)


@route("PUT", "/types/<type_id>/extra_specs/<key:path>", needs="admin", body=_SPECS)
def set_spec(request: Request, type_id: str, key: str) -> dict[str, Any]:
    if list(request.body) != [key]:
        raise BadRequest("Request body and URI mismatch: the body must contain only the key in the URI.")
    service.set_specs(request, type_id, request.body)
    return dict(request.body)


@route("DELETE", "/types/<type_id>/extra_specs/<key:path>", needs="admin", success=202)
def delete_spec(request: Request, type_id: str, key: str) -> None:
    service.delete_spec(request, type_id, key)


@route("GET", "/types/<type_id>/os-volume-type-access", needs="admin", returns=_VOLUME_TYPE_ACCESS_RESPONSE)
def access(request: Request, type_id: str) -> dict[str, Any]:
    row = service.get(request, type_id)
    if row.is_public:
        raise NotFound("Access list not available for public volume types.")
    return {"volume_type_access": [{"volume_type_id": row.id, "project_id": one} for one in row.projects]}


@route("POST", "/types/<type_id>/action", action="addProjectAccess", needs="admin", success=202, body=_PROJECT)
def add_access(request: Request, type_id: str) -> None:
    service.add_access(request, type_id, request.body["project"])


@route("POST", "/types/<type_id>/action", action="removeProjectAccess", needs="admin", success=202, body=_PROJECT)
def remove_access(request: Request, type_id: str) -> None:
    service.remove_access(request, type_id, request.body["project"])


@route("GET", "/default-types", needs="admin", since="3.62", returns=_DEFAULT_TYPES_RESPONSE)
def defaults(request: Request) -> dict[str, Any]:
    rows = request.store.read(lambda: VolumeDefaultTypeRow.where("1 = 1 ORDER BY project_id"))
    return {"default_types": [_default(row) for row in rows]}


@route("GET", "/default-types/<project_id>", needs="admin", since="3.62", returns=_DEFAULT_TYPE_RESPONSE)
def show_default(request: Request, project_id: str) -> dict[str, Any]:
    return {"default_type": _default(request.store.read(lambda: service.default_of(project_id)))}


@route(
    "PUT",
    "/default-types/<project_id>",
    needs="admin",
    since="3.62",
    body=v.wrapped("default_type", {"volume_type": v.NAME}, ["volume_type"]),
    returns=_DEFAULT_TYPE_RESPONSE,
)
def set_default(request: Request, project_id: str) -> dict[str, Any]:
    row = service.set_default(request, project_id, request.body["default_type"]["volume_type"])
    return {"default_type": _default(row)}


@route("DELETE", "/default-types/<project_id>", needs="admin", since="3.62", success=204)
def unset_default(request: Request, project_id: str) -> None:
    service.unset_default(request, project_id)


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


def _default(row: VolumeDefaultTypeRow) -> dict[str, str]:
    return {"project_id": row.project_id, "volume_type_id": row.type_id}
