"""The requests of a parent to this cell. `nova0.objects.cell` defines their bodies."""

from __future__ import annotations

import re
from functools import partial
from typing import Any, TypeVar

import msgspec

from nova0.controller.api.compute.schemas.server import HINTS
from nova0.controller.api.http import bodies, connections
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.cells.child import access, images, projects, reports, servers
from nova0.controller.errors import ApiError, BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.numbers import whole
from nova0.controller.workflows import service as workflows
from nova0.objects import cell
from nova0.objects.image import ImageRef

T = TypeVar("T")
MAX_BODY_BYTES = 4 << 20
_BYTES = "application/octet-stream"
_RANGE = re.compile(r"bytes=([0-9]{1,15})-([0-9]{1,15})")
_SERVER_ID = re.compile("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_IMAGE_ID = re.compile("[0-9A-Fa-f-]{32,36}")  # A user may choose an image's ID, in any form of a UUID.
uplink = partial(route, needs="any", raw=True, also=(408, 409, 410, 413))


@uplink("POST", "/uplink/link", needs="public")
def link(request: Request) -> dict[str, Any]:
    """Exchange the secret of a cell token for a lasting credential."""
    access.link(request, _decode(request, cell.LinkRequest, bodies.PUBLIC_MOST_BYTES))
    return _plain(reports.current_state(request.services))


@uplink("DELETE", "/uplink/link", success=204)
def unlink(request: Request) -> None:
    access.unlink(request)


@uplink("POST", "/uplink/state")
def state(request: Request) -> dict[str, Any]:
    """Return the commit mark and the capacity. The answer waits for up to two seconds while nothing changes."""
    return _plain(reports.state(request, _body(request, cell.StateRequest), partial(_wait, request)))


@uplink("POST", "/uplink/comparison")
def compare(request: Request) -> Answer:
    """Return the servers whose digests differ from the parent's."""
    comparison = reports.compare(request, _body(request, cell.ComparisonRequest))
    return Answer(msgspec.json.encode(comparison), headers={"Content-Type": "application/json"})


@uplink("POST", "/uplink/resources")
def find_resources(request: Request) -> dict[str, Any]:
    return _plain(reports.resources(request, _body(request, cell.ResourceQuery).ids))


@uplink("PUT", "/uplink/project", success=204)
def save_project(request: Request) -> None:
    projects.save(request, _body(request, cell.ProjectCopy))


@uplink("DELETE", "/uplink/projects/<id>", success=204)
def delete_project(request: Request, id: str) -> None:
    projects.delete(request, id)


@uplink("POST", "/uplink/inventory")
def count_resources(request: Request) -> dict[str, Any]:
    """Count the resources of some of the parent's projects, and name the obstacles to their deletion."""
    return _plain(projects.inventory(request, _body(request, cell.Projects).project_ids))


@uplink("PUT", "/uplink/purges/<id>")
def purge(request: Request, id: str) -> dict[str, Any]:
    """Start to delete the resources of some of the parent's projects. A repeated request returns the progress."""
    project_ids = _body(request, cell.Projects).project_ids
    return _plain(workflows.empty_for_parent(request, _checked(id, _SERVER_ID), project_ids))


@uplink("GET", "/uplink/servers/<id>")
def show_server(request: Request, id: str) -> dict[str, Any]:
    return _plain(reports.server(request, id))


@uplink("PUT", "/uplink/servers/<id>")
def submit_server(request: Request, id: str) -> dict[str, Any]:
    """Create a server with this ID, unless an earlier request has created it."""
    message = _body(request, cell.NewServer)
    v.check(HINTS, message.spec.hints)
    return _plain(servers.submit(request, _checked(id, _SERVER_ID), message))


@uplink("POST", "/uplink/servers/<id>/withdrawal")
def withdraw_server(request: Request, id: str) -> dict[str, Any]:
    message = _body(request, cell.Withdrawal)
    return _plain(servers.withdraw(request, _checked(id, _SERVER_ID), message, partial(_wait, request)))


@uplink("GET", "/uplink/servers/<id>/disk", success=206, gives=_BYTES, also=(409, 416))
def read_disk(request: Request, id: str) -> Answer:
    """Return one range of the image of a shelved server."""
    access.require_parent(request)
    found = _RANGE.fullmatch(request.header("Range") or "")
    if found is None:
        raise BadRequest("A header of the form 'Range: bytes=FIRST-LAST' is required.")
    return Answer(servers.read_disk(request, id, int(found[1]), int(found[2]) + 1), headers={"Content-Type": _BYTES})


@uplink("PUT", "/uplink/images/<id>")
def offer_image(request: Request, id: str) -> dict[str, Any]:
    """Register an image, and return how much of its data has arrived."""
    image = _body(request, ImageRef)
    return _plain(images.offer(request, msgspec.structs.replace(image, id=_checked(id, _IMAGE_ID))))


@uplink("PUT", "/uplink/images/<id>/data", success=204, query={"offset": v.TEXT}, content_types=(_BYTES,))
def receive_image(request: Request, id: str) -> None:
    access.require_parent(request)
    offset = whole(request.query.get("offset") or "")
    if offset is None:
        raise BadRequest("offset must be a number of bytes.")
    images.receive(request, id, offset, request.stream())


@uplink("POST", "/uplink/images/<id>/activation", success=204)
def activate_image(request: Request, id: str) -> None:
    images.activate(request, id)


@uplink("DELETE", "/uplink/images/<id>", success=204)
def delete_image(request: Request, id: str) -> None:
    images.delete(request, id)


def _body(request: Request, kind: type[T]) -> T:
    access.require_parent(request)
    return _decode(request, kind, MAX_BODY_BYTES)


def _decode(request: Request, kind: type[T], max_bytes: int) -> T:
    data = bodies.read_whole(request.environ, bodies.declared_length(request.environ), max_bytes)
    try:
        return msgspec.json.decode(data, type=kind)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise BadRequest(f"The request is invalid: {str(error)[:200]}") from None


def _checked(id: str, pattern: re.Pattern[str]) -> str:
    if not pattern.fullmatch(id):
        raise BadRequest("The ID must be a UUID.")
    return id


def _plain(message: msgspec.Struct) -> dict[str, Any]:
    return dict(msgspec.to_builtins(message))


def _wait(request: Request, seconds: float) -> None:
    try:
        connections.of(request.environ).wait(None, seconds)
    except connections.GaveWay:
        raise ApiError(503, "Too many connections are waiting. Retry the request.") from None
