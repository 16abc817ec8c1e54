"""Serves a request on a server that is in a cell. This cloud has already validated and authorized it."""

from __future__ import annotations

import re
from typing import Any
from urllib.parse import quote

import msgspec

from nova0.controller.api.cells import responses
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import Route
from nova0.controller.api.sessions import Access
from nova0.controller.cells import paths, topology
from nova0.controller.cells.parent.actions import RemoteAction
from nova0.controller.cells.parent.client import CellUnreachable
from nova0.controller.compute.consoles import access as consoles
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import Forbidden, Unimplemented

_IMAGE_ID = re.compile("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def forward(request: Request, route: Route, mount: str, server: InstanceRow) -> Answer:
    """Send the request to the server's cell, and return that cell's response."""
    name = route.action or ""
    if route.needs not in ("reader", "member"):
        raise Forbidden(
            f"Instance {server.uuid} is in cell {topology.site_of(server)}. Only an administrator of that site can "
            "make this request, through the site's own API."
        )
    if route.path == "/servers/<server_id>" and "pinned_availability_zone" in request.body["server"]:
        raise Unimplemented(f"pinned_availability_zone cannot be changed for a server in cell {server.cell}.")
    action = RemoteAction(request, server, name)
    value = action.prepare(request.body)
    body = msgspec.json.encode({name: value} if name else value) if name or value is not None else None
    query = request.environ.get("QUERY_STRING")
    path = quote(mount + request.path) + (f"?{query}" if query else "")
    headers = {"OpenStack-API-Version": f"compute {request.version}"}
    is_change = route.method != "GET" and not name.startswith("os-get")
    try:
        response = action.link.request(route.method, path, body, actor=action.actor, headers=headers)
    except CellUnreachable as error:
        if is_change:
            error.message += " The cell may have carried out the request."
        raise
    if is_change:
        if response.status < 300:
            action.succeeded(request.body)
        action.refresh()
    answer = responses.answer_of(action.link, response, request.services.public_url.rstrip("/"))
    answer.headers.pop("OpenStack-API-Version", None)
    if response.status >= 300:
        return answer
    if name == "createImage":
        return _snapshot_answer(request, action, answer)
    if isinstance(answer.body, dict):
        if isinstance(answer.body.get("server"), dict):
            _translate_server(answer.body["server"], server)
        if name.endswith("Console") or route.path.endswith("/remote-consoles"):
            return _console_answer(request, server)
    return answer


def _translate_server(view: dict[str, Any], server: InstanceRow) -> None:
    """Replace the values of a server's view that differ between the cell and this cloud."""
    flavor = view.get("flavor")
    for key in ("id", "original_name") if isinstance(flavor, dict) else ():
        if isinstance(view["flavor"].get(key), str):
            view["flavor"][key] = view["flavor"][key].removeprefix(paths.FLAVOR_PREFIX)
    own = {
        "OS-EXT-AZ:availability_zone": server.spec.zone or server.availability_zone,
        "pinned_availability_zone": server.spec.zone,
        "scheduler_hints": server.spec.hints,
    }
    view |= {key: value for key, value in own.items() if key in view}


def _console_answer(request: Request, server: InstanceRow) -> Answer:
    """Return a console URL of this cloud, now that the cell has confirmed that the console exists."""
    key = "remote_console" if "remote_console" in request.body else "console"
    wanted = request.body.get(key, request.body)
    url = consoles.new_url(request.services, server.uuid, wanted["type"], Access.of(request).encoded())
    return Answer({key: wanted | {"url": url}})


def _snapshot_answer(request: Request, action: RemoteAction, answer: Answer) -> Answer:
    named = answer.body.get("image_id") if isinstance(answer.body, dict) else answer.headers.get("Location")
    found = _IMAGE_ID.fullmatch(str(named)[-36:])
    if found is None:
        raise CellUnreachable(action.link.name)
    image_id = action.fetch_snapshot(request.body, found[0])
    if request.at_least("2.45"):
        return Answer({"image_id": image_id})
    return Answer(headers={"Location": request.services.url(f"/image/v2/images/{image_id}")})
