"""Starts, shows and cancels long operations. See docs/reference/api-extensions.md."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any

import msgspec

from nova0.controller.api.compute import server_create
from nova0.controller.api.compute.schemas import server as server_schemas
from nova0.controller.api.compute.views.times import seconds_z
from nova0.controller.api.http import bodies
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.conductor.workflow import Progress
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.identity import class_list
from nova0.controller.identity.class_list import QUOTAS, Student
from nova0.controller.network.service import default_network
from nova0.controller.workflows import service

_TARGET = v.obj({"project_id": v.NAME, "class": v.NAME})
_COPY = v.obj({"server_id": v.UUID, "name": v.TITLE, "with_volumes": {"type": "boolean"}}, ["server_id", "name"])
_MIGRATION = v.obj({"server_id": v.UUID, "host": v.or_null(v.NAME), "cold": {"type": "boolean"}}, ["server_id"])
_FLAG = {"type": "boolean"}
_REPLICATION = v.obj({"server_id": v.UUID, "replicated": _FLAG, "restart": _FLAG}, ["server_id"])
_STUDENT = {
    "user": v.NAME,
    "project": v.NAME,
    "role": {"enum": list(class_list.ROLES)},
    "email": v.TEXT,
    "password": v.secret(v.TEXT),
    "expires": v.or_null(v.TEXT),
    "quotas": v.obj({name: {"type": "integer", "minimum": -1, "maximum": 2**31 - 1} for name in QUOTAS}),
}
_STUDENTS = {"type": "array", "minItems": 1, "maxItems": class_list.MAX_ROWS, "items": v.obj(_STUDENT, [*_STUDENT])}
_CLASS = v.obj({"name": v.NAME, "students": _STUDENTS}, ["name", "students"])
_CLASS_VALUES = 2 + class_list.MAX_ROWS * (1 + len(_STUDENT) + len(QUOTAS))
_SERVER_FIELDS = server_schemas.CREATE["2.94"]["properties"]["server"]["properties"]
# The other attributes of a server, such as a key pair, a port or an address, cannot be the same for all students.
_COMMON_FIELDS = (
    "name imageRef flavorRef description hostname metadata tags user_data config_drive availability_zone "
    "security_groups block_device_mapping_v2"
)
_NETWORKS = {"type": "array", "maxItems": server_schemas.MOST_PARTS, "items": v.obj({"uuid": v.UUID}, ["uuid"])}
_SERVER = {name: _SERVER_FIELDS[name] for name in _COMMON_FIELDS.split()}
_SERVER["networks"] = {"oneOf": [_NETWORKS, {"type": "string", "enum": ["none", "auto"]}]}
_LAUNCH = v.obj({"class": v.NAME, "server": v.obj(_SERVER, ["name", "flavorRef"])}, ["class", "server"])
OPERATION = {
    "id": str,
    "kind": str,
    "subject": str,
    "status": str,
    "stage": str,
    "done": int,
    "total": int,
    "results": list,
    "error": (str, None),
    "created_at": str,
}
starts = partial(route, "POST", needs="admin", success=202, returns={"operation": OPERATION})


class _Class(msgspec.Struct, forbid_unknown_fields=True):
    name: str
    students: list[dict[str, Any]]


@route("GET", "/operations", query={"running": v.BOOLEAN}, query_strict="2.1", returns={"operations": [OPERATION]})
def index(request: Request) -> dict[str, Any]:
    return {"operations": [view(row) for row in service.recent(request, running=v.truth(request.query.get("running")))]}


@route("GET", "/operations/<id>", returns={"operation": OPERATION})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"operation": view(service.get(request, id))}


@route("POST", "/operations/<id>/cancel", needs="member", success=202, raw=True)
def cancel(request: Request, id: str) -> None:
    service.cancel(request, id)


@starts("/operations/drain", body=v.obj({"host": v.NAME, "restart": {"type": "boolean"}}, ["host"]))
def drain(request: Request) -> dict[str, Any]:
    return {"operation": view(service.drain(request, **request.body))}


@starts("/operations/migrate-server", body=_MIGRATION)
def migrate_server(request: Request) -> dict[str, Any]:
    return {"operation": view(service.migrate_server(request, **request.body))}


@starts("/operations/copy-server", needs="member", body=_COPY, also=(413,))
def copy_server(request: Request) -> dict[str, Any]:
    return {"operation": view(service.copy_server(request, **request.body))}


@starts("/operations/replicate-server", needs="member", body=_REPLICATION, also=(413,))
def replicate_server(request: Request) -> dict[str, Any]:
    return {"operation": view(service.replicate_server(request, **request.body))}


@route(
    "GET",
    "/inventory",
    needs="admin",
    query=_TARGET["properties"],
    query_strict="2.1",
    also=(404,),
    returns={"resources": object, "obstacles": [str]},
)
def inventory(request: Request) -> dict[str, Any]:
    """Count what a purge or a reset of a project or a class would delete, and name the obstacles."""
    found = service.inventory(
        request, project_id=request.query.get("project_id"), class_name=request.query.get("class")
    )
    return {"resources": found.resources, "obstacles": found.obstacles}


@starts("/operations/purge", body=_TARGET)
def purge(request: Request) -> dict[str, Any]:
    row = service.purge(request, project_id=request.body.get("project_id"), class_name=request.body.get("class"))
    return {"operation": view(row)}


@starts("/operations/reset", body=_TARGET)
def reset(request: Request) -> dict[str, Any]:
    row = service.reset(request, project_id=request.body.get("project_id"), class_name=request.body.get("class"))
    return {"operation": view(row)}


@starts("/operations/create-class", raw=True, takes=_CLASS, also=(408, 413, 415))
def create_class(request: Request) -> dict[str, Any]:
    try:  # A large class has more values than other bodies may, so it is read only after the role check.
        body = msgspec.convert(bodies.read_json(request.environ, max_values=_CLASS_VALUES), _Class)
        students = msgspec.convert(body.students, list[Student])
    except msgspec.ValidationError as error:
        raise BadRequest(f"Invalid input: {error!s:.200}.") from None
    if unknown := {key for one in body.students for key in one} - _STUDENT.keys():
        raise BadRequest(f"students: {min(unknown)!r:.80} is not an attribute of a student.")
    return {"operation": view(service.create_class(request, body.name, students))}


@starts("/operations/launch-class", body=_LAUNCH)
def launch_class(request: Request) -> dict[str, Any]:
    # This route has no microversion, and treats the server as the Compute API 2.94 does.
    description = request.body["server"].get("description")
    wanted = replace(server_create.wanted_of(request), multiattach=True, description=description)
    return {"operation": view(service.launch_class(request, request.body["class"], wanted))}


@route("POST", "/projects/<project_id>/default-network", needs="admin", success=204, raw=True)
def create_default_network(request: Request, project_id: str) -> None:
    default_network.ensure(request, project_id)


def view(row: OperationRow) -> dict[str, Any]:
    progress = Progress.of(row.data)
    return {
        "id": row.uuid,
        "kind": row.kind,
        "subject": progress.label,
        "status": "running" if row.state in UNFINISHED else row.state,
        "stage": progress.stage,
        "done": progress.done,
        "total": progress.total,
        "results": msgspec.to_builtins(progress.results),
        "error": row.error,
        "created_at": seconds_z(row.created_at),
    }
