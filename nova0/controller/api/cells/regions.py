"""Serves the per-site APIs of each cell under /cells/NAME, with this cloud's tokens."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

import msgspec

from nova0.controller.api import activity, authentication
from nova0.controller.api.cells import responses
from nova0.controller.api.error_bodies import shape_of
from nova0.controller.api.http import bodies, connections, request_ids
from nova0.controller.api.request import Answer
from nova0.controller.api.resource import Route
from nova0.controller.api.service import Service
from nova0.controller.auth.tokens import is_parent
from nova0.controller.caller import Caller
from nova0.controller.cells import paths, topology
from nova0.controller.cells.parent import actions, copies
from nova0.controller.cells.parent.client import Actor, CellUnreachable, Link
from nova0.controller.context import RequestContext
from nova0.controller.db.activity.records import Work
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.errors import ApiError, BadRequest, NotFound, Unimplemented
from nova0.controller.services import Services
from nova0.controller.specs import registry

PATH = re.compile(r"(?P<sites>(?:/cells/[a-z0-9-]{1,31}){1,8})/(?P<api>[a-z0-9-]{1,40})(?P<rest>/.*)?")
MAX_TARGET_BYTES = 8192
_FORWARDED_HEADERS = {
    "HTTP_ACCEPT": "Accept",
    "HTTP_IF_MATCH": "If-Match",
    "HTTP_OPENSTACK_API_VERSION": "OpenStack-API-Version",
}
_RAW_HEADERS = {"CONTENT_TYPE": "Content-Type", "HTTP_CONTENT_ENCODING": "Content-Encoding"}
_METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE")


def serve(
    services: Services, found: re.Match[str], environ: dict[str, Any], start_response: Callable[..., Any]
) -> Iterable[bytes]:
    """Answer a request whose path matches PATH."""
    api, request_id = found["api"], environ.setdefault("nova0.request_id", request_ids.new())
    try:
        answer = _answer(services, found, environ)
    except StoreUnavailable as error:
        answer = Answer(shape_of(api)(ApiError(503, error.message)), 503)
    except ApiError as error:
        answer = Answer(shape_of(api)(error), error.code, error.headers)
    status = HTTPStatus(answer.status or 200)
    body = answer.body if isinstance(answer.body, bytes) else b""
    if isinstance(answer.body, dict):
        body = msgspec.json.encode(answer.body)
    headers = {"Content-Type": "application/json", **answer.headers, "Content-Length": str(len(body))}
    start_response(f"{status.value} {status.phrase}", [*headers.items(), *request_ids.headers(api, request_id)])
    return [] if environ["REQUEST_METHOD"] == "HEAD" else [body]


def _answer(services: Services, found: re.Match[str], environ: dict[str, Any]) -> Answer:
    api, rest, method = found["api"], found["rest"] or "", environ["REQUEST_METHOD"]
    path, query = "/".join(found["sites"].split("/")[2::2]), environ.get("QUERY_STRING", "")
    root = services.url(f"{found['sites']}/{api}")
    if len(rest) + len(query) > MAX_TARGET_BYTES:
        raise ApiError(414, f"The path and query must not exceed {MAX_TARGET_BYTES} bytes in total.")
    if method not in _METHODS:
        raise ApiError(405, f"The method {method} is not allowed for this resource.")
    versions = registry.apis()[api].cell_versions
    if method == "GET" and versions and (answer := registry.resolve(versions)(root, rest.rstrip("/"))):
        return answer  # Clients discover the version without a token.
    environ["nova0.path"] = f"/{api}{rest}".rstrip("/")
    identity = authentication.identify(environ, services.tokens, services.public_url, services.store)
    connections.of(environ).known = True
    authentication.check_access_rules(identity, api, method, environ["nova0.path"], services.public_url)
    global_id = request_ids.global_id(environ.get("HTTP_X_OPENSTACK_REQUEST_ID"))
    context = authentication.context_of(identity, environ["nova0.request_id"], global_id)
    if ".." in rest.split("/"):
        raise BadRequest("The path must not contain '..'.")
    environ["CONTENT_TYPE"] = environ.get("CONTENT_TYPE") or "application/json"
    document = bodies.read_json(environ) if method == "POST" else None  # The body of an action selects its route.
    holder, (route, context) = context, _authorized(environ, f"/{api}{rest}", document, context)
    body, forwarded = None, _FORWARDED_HEADERS
    if route and route.raw and method != "POST":
        body, forwarded = bodies.read_bytes(environ), forwarded | _RAW_HEADERS
    elif method in ("PUT", "PATCH"):
        document = bodies.read_json(environ)
    caller = Caller(context=context, services=services, policy_applied=True)
    site = services.store.read(lambda: topology.find_site(path))
    if site is None:
        raise NotFound.of("Cell", path)
    if not site.is_up:
        raise CellUnreachable(path)
    if api not in site.apis:
        raise Unimplemented(f"Cell {path} does not have the {api} API. Upgrade nova0 there and in the cells above it.")
    link = Link.to(paths.first(path), services.store, services.state_dir)
    actor = Actor(caller.project_id, context.user_id, context.request_id)
    creates_default = "member" in context.roles and not is_parent(identity)  # Only the top cloud knows the user's role.
    copies.ensure_project(link, services.store, actor.project_id, creates_default=creates_default)
    _copy_references(caller, link, actor, document)
    target = quote(found[0].removeprefix(f"/cells/{link.name}").encode("latin-1")) + (f"?{query}" if query else "")
    headers = {name: environ[key] for key, name in forwarded.items() if key in environ}
    body = body if document is None else msgspec.json.encode(document)
    work = activity.work_of(route, {}, holder, environ) if route and method not in ("GET", "HEAD") else Work()
    work.request = f"{method} {found[0]}"
    with activity.recorded_request(services.store, work) as recording:
        response = link.request(method, target, body, actor=actor, headers=headers)
        recording.forwarded(response.status)
    if route and route.gives != "application/json" and response.status == 200:
        return Answer.private(response.body, is_text=response.headers.get("Content-Type", "").startswith("text/plain"))
    return responses.answer_of(link, response, root, registry.apis()[api].link_keys)


def _authorized(
    environ: dict[str, Any], path: str, document: Any, context: RequestContext
) -> tuple[Route | None, RequestContext]:
    """Authorize a request as this cloud's own API would, because the cell treats every forwarded user as a member."""
    api: Service = next(one.service for one in environ["nova0.apis"] if f"{path}/".startswith(f"{one.mount.path}/"))
    if route := api.route_for(environ, path.removeprefix(api.mount), document):
        return route, api.authorized(route, context)
    if "member" not in context.roles:  # A newer cell may have this route, but its role is unknown here.
        raise NotFound("The resource could not be found.")
    return None, context


def _copy_references(caller: Caller, link: Link, actor: Actor, document: Any) -> None:
    """Copy the image of a new volume, or the security groups of a port, to the cell."""
    volume, port = (document.get(key) if isinstance(document, dict) else None for key in ("volume", "port"))
    if isinstance(volume, dict) and isinstance(image_id := volume.get("imageRef") or volume.get("image_id"), str):
        actions.share_image(caller, link, actor, image_id)
    if isinstance(port, dict) and isinstance(groups := port.get("security_groups"), list) and groups:
        copies.send(link, caller.store, actor.project_id, security_groups=groups)
