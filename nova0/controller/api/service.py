"""One API of the cloud as a WSGI application: routing, then every check a route declares, then its answer.

Nothing of what a resource means may enter; nothing here touches the mesh.
"""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Callable, Iterable
from functools import cached_property
from typing import Any
from urllib.parse import parse_qs

import bottle
import msgspec

from nova0 import log
from nova0.controller.api import activity, authentication, microversion, unimplemented
from nova0.controller.api.cells import servers as cell_servers
from nova0.controller.api.error_bodies import shape_of
from nova0.controller.api.http import bodies, connections, request_ids
from nova0.controller.api.microversion import MINIMUM, Version
from nova0.controller.api.request import Answer, Query, Request
from nova0.controller.api.resource import Route, at
from nova0.controller.auth.attempts import TooMany
from nova0.controller.auth.policy import call_name
from nova0.controller.auth.tokens import Tokens, is_parent
from nova0.controller.caller import authorize
from nova0.controller.cells.parent import lookup
from nova0.controller.context import RequestContext
from nova0.controller.db.store import StoreDamaged, StoreUnavailable
from nova0.controller.errors import ApiError
from nova0.controller.formats import validation
from nova0.controller.servers.instances import ServerInCell, UnknownServer
from nova0.controller.services import Services
from nova0.controller.specs import registry
from nova0.controller.specs.model import Mount
from nova0.system import atomic_file, cooperative
from nova0.trace import propagation

Routes = Callable[[], Iterable[Route]]
LOG = logging.getLogger(__name__)
TARGET_MOST_BYTES = 8192  # path and query
QUERY_MOST_FIELDS = 256
DISK_FULL = (
    "The controller cannot save changes: its disk is full. Nothing was changed. Retry after the operator has fixed "
    "the problem (free space on the disk, or move state_path to a larger disk)."
)


class Service:
    """Dispatches the requests for the API `name` below the path `mount`. An instance has the declared subclass."""

    def __new__(cls, name: str, mount: str, *others: Any) -> Service:
        return super().__new__(registry.resolve(_declared(name, mount).dispatcher))

    def __init__(self, name: str, mount: str, routes: Routes, services: Services, tokens: Tokens) -> None:
        self.name, self.mount, self.services, self.tokens = name, mount, services, tokens
        self.api, declared = registry.apis()[name], _declared(name, mount)
        self.microversions = registry.resolve(declared.microversions) if declared.microversions else None
        self.versioned = self.microversions is microversion  # A subclass negotiates any other microversions.
        self.legacy, self.project_in_path = declared.is_legacy, declared.project_in_path
        self.is_enabled, self.shape = True, shape_of(name)
        self._routes, self._path_alias = routes, declared.path_alias

    @cached_property
    def variants(self) -> dict[tuple[str, str], list[Route]]:
        """The routes by method and path. The modules of an API are imported here, when it is first used."""
        found: dict[tuple[str, str], list[Route]] = {}
        for one in self._routes():
            found.setdefault((one.method, one.path), []).append(one)
        return found

    @cached_property
    def _bottle(self) -> _Bottle:
        app = _Bottle(self._routing_error)
        for (method, path), several in self.variants.items():
            app.route(path, method, self._answering(several))
        return app

    @cached_property
    def _collections(self) -> set[str]:
        return {path.split("/")[1] for _, path in self.variants} | unimplemented.collections(self.name)

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        request_id = environ.get("nova0.request_id") or request_ids.new()  # a filter in front may have made it
        log.request.set({"request_id": request_id})
        own_headers = request_ids.headers(self.name, request_id)
        environ["nova0.request_id"], environ["nova0.began"] = request_id, time.monotonic()
        self._read_path(environ)

        def start(status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Any:
            environ["nova0.status"] = status
            mine = {name.lower() for name, _ in own_headers}
            return start_response(status, [h for h in headers if h[0].lower() not in mine] + own_headers, exc_info)

        if len(environ["PATH_INFO"]) + len(environ.get("QUERY_STRING", "")) > TARGET_MOST_BYTES:
            error = ApiError(414, f"The path and query must not exceed {TARGET_MOST_BYTES} bytes in total.")
            environ["nova0.unread"] = True
            return _plain(self._error(error), environ, start)
        try:
            if not self.is_enabled:
                raise ApiError(404, f"The {self.name} API is disabled: it is not listed in enabled_apis.")
            self._negotiate(environ, own_headers)
        except ApiError as error:
            return _plain(self._error(error), environ, start)
        try:
            return self._bottle(environ, start)
        finally:
            if traces := environ.get("nova0.traces"):
                status = environ.get("nova0.status", "not answered")
                traces.end(environ["nova0.request_id"], "" if status < "400" else status, time.monotonic())

    def route_for(self, environ: dict[str, Any], path: str, body: Any) -> Route | None:
        """Return the route that would serve a request for `path` below the mount, or None if there is none.

        Raise ApiError if the microversion or the action is invalid. `environ` is not changed.
        """
        environ = environ | {"PATH_INFO": path}
        self._read_path(environ)
        self._negotiate(environ, [])
        try:
            found, _ = self._bottle.router.match(environ)
        except bottle.HTTPError:
            return None
        version = environ.get("nova0.version", MINIMUM)
        offered = [one for one in self.variants[found.method, found.rule] if one.offered_at(version)]
        return _choose(offered, body)[0] if offered else None

    def authorized(self, route: Route, context: RequestContext) -> RequestContext:
        """Return the context with the roles that policy_file grants. Raise ApiError if it lacks the route's role."""
        if policy := self.services.policy:
            context = policy.widened(context, call_name(self.name, route.method, route.path, route.action), route.needs)
        authorize(route.needs, context, route.policy)
        return context

    def _negotiate(self, environ: dict[str, Any], headers: list[tuple[str, str]]) -> None:
        """Note the microversion that is asked for, and add the headers that tell of it. Raises ApiError."""
        if self.versioned:
            try:
                environ["nova0.version"] = microversion.asked(environ)
            finally:
                headers += microversion.headers(environ.get("nova0.version"))

    def _read_path(self, environ: dict[str, Any]) -> None:
        """No slash at the end; a project id before the collection is taken out and kept."""
        path = "/" + environ["PATH_INFO"].strip("/")
        if self.api.assumes_json and "/tags/" not in path:  # A tag may itself end in ".json".
            path = path.removesuffix(".json")
        if self._path_alias:
            path = re.sub(*self._path_alias, path)
        environ["nova0.path"] = (self.mount + path).rstrip("/")
        if environ["PATH_INFO"].endswith("/") and re.fullmatch(
            self.api.empty_id, f"{environ['REQUEST_METHOD']} {path}"
        ):
            return  # an empty id, which is no project's and no image's
        first, _, rest = path[1:].partition("/")
        if self.project_in_path and first and first not in self._collections and rest:
            environ["nova0.path_project"] = first
            path = "/" + rest
        environ["PATH_INFO"] = path

    def _answering(self, variants: list[Route]) -> Callable[..., bottle.HTTPResponse]:
        def answer(**params: str) -> bottle.HTTPResponse:
            environ = bottle.request.environ
            try:
                return self._respond(variants, environ, params)
            except ApiError as error:
                return self._error(error)
            except TooMany as error:
                return self._error(authentication.too_many(error))
            except StoreDamaged as error:
                return self._error(ApiError(500, error.message))
            except StoreUnavailable as error:
                return self._error(ApiError(507 if error.full else 503, error.message, headers={"Retry-After": "5"}))
            except OSError as error:
                if not atomic_file.is_full(error):
                    return self._unexpected()
                LOG.error("%s %s: cannot write to disk: %s", environ["REQUEST_METHOD"], environ["PATH_INFO"], error)
                return self._error(ApiError(507, DISK_FULL))
            except Exception:  # noqa: BLE001 - the client gets JSON, the log the trace
                return self._unexpected()

        return answer

    def _respond(self, variants: list[Route], environ: dict[str, Any], params: dict[str, str]) -> bottle.HTTPResponse:
        version: Version = environ.get("nova0.version", MINIMUM)
        open_to_all = all(one.needs == "public" for one in variants)
        identity, services = None, self.services.for_host(environ.get("HTTP_HOST", ""))
        if not open_to_all:
            identity = authentication.identify(environ, self.tokens, services.public_url, services.store)
            connections.of(environ).known = True
            asked = environ["REQUEST_METHOD"], environ["nova0.path"]
            sensitive = tuple(word for one in variants for word in one.sensitive)
            authentication.check_access_rules(identity, self.name, *asked, services.public_url, sensitive)
        global_id = request_ids.global_id(environ.get("HTTP_X_OPENSTACK_REQUEST_ID"))
        if global_id and is_parent(identity):  # The parent's client looks up the action by the parent's request ID.
            environ["nova0.request_id"] = global_id
        context = authentication.context_of(
            identity,
            environ["nova0.request_id"],
            global_id,
            propagation.received(environ.get("HTTP_TRACEPARENT")),
        )
        log.request.set(
            {
                "request_id": context.request_id,
                "project_id": context.project_id,
                "user_id": context.user_id,
                propagation.KEY: context.traceparent,
            }
        )
        self._check_path_project(environ, context.project_id)
        offered = [one for one in variants if one.offered_at(version)]
        if not offered:
            raise ApiError(404, "The resource could not be found.")
        body = None
        if not offered[0].raw and environ["REQUEST_METHOD"] not in ("GET", "HEAD", "DELETE"):
            most = bodies.PUBLIC_MOST_BYTES if open_to_all else bodies.JSON_MOST_BYTES
            if self.api.assumes_json and not environ.get("CONTENT_TYPE"):
                environ["CONTENT_TYPE"] = "application/json"
            body = bodies.read_json(environ, offered[0].content_types, most)
        chosen, value = _choose(offered, body)
        if identity is not None and not _only_reads(chosen) and not chosen.path.startswith("/uplink/"):
            self._begin_trace(environ, chosen, context)
        work = None if _only_reads(chosen) else activity.work_of(chosen, params, context, environ)
        context = self.authorized(chosen, context)
        value = self._checked_body(chosen, version, value)
        request = Request(
            context=context,
            services=services,
            query=self._checked_query(chosen, version, environ.get("QUERY_STRING", "")),
            prefix=services.url(self.mount),
            path=environ["PATH_INFO"],
            environ=environ,
            version=version,
            legacy=self.legacy,
            body=value,
            identity=identity,
            policy_applied=True,
            call=call_name(self.name, chosen.method, chosen.path, chosen.action),
        )
        success = at(chosen.success, version) or 200
        if work is None:
            return _made(self._call(chosen, request, params), success)
        with activity.recorded_request(services.store, work) as recording:
            response = _made(self._call(chosen, request, params), success)
            if "nova0.forwarded" in environ or "path" in params:  # A cell or Heat has answered.
                recording.forwarded(response.status_code, is_asynchronous="path" in params)
        return response

    def _call(self, chosen: Route, request: Request, params: dict[str, str]) -> Any:
        """Call the handler. If the server in the path is in a cell, forward the request to that cell."""
        try:
            try:
                return chosen.function(request, **params)
            except UnknownServer as error:
                if error.server_id != params.get("server_id") or not lookup.find_server(self.services, error.server_id):
                    raise
            return chosen.function(request, **params)
        except ServerInCell as error:
            if error.server.uuid != params.get("server_id"):
                raise
            request.environ["nova0.forwarded"] = True
            return cell_servers.forward(request, chosen, self.mount, error.server)

    def _begin_trace(self, environ: dict[str, Any], chosen: Route, context: RequestContext) -> None:
        """Named by its route: nothing that the client wrote is kept."""
        if traces := self.services.traces:
            name = f"{chosen.method} {self.mount}{chosen.path} {chosen.action or ''}".rstrip()
            environ["nova0.traces"] = traces
            traces.begin(context.request_id, context.project_id, context.traceparent, name, environ["nova0.began"])

    def _check_path_project(self, environ: dict[str, Any], project_id: str) -> None:
        named = environ.get("nova0.path_project")
        if named and named != project_id:
            raise ApiError(
                400,
                f"Malformed request URL: URL's project_id '{named}' doesn't match Context's project_id '{project_id}'",
            )

    def _checked_body(self, chosen: Route, version: Version, value: Any) -> Any:
        schema = at(chosen.body, version)
        if schema is None:
            return value
        if value is None and chosen.action is None:
            raise ApiError(400, "This request needs a JSON body.", kind="HTTPBadRequest")
        validation.check(schema, value, legacy=self.legacy, brief=self.api.is_like_nova)
        return value

    def _checked_query(self, chosen: Route, version: Version, text: str) -> Query:
        if not text:
            return Query({})
        try:
            values = parse_qs(text, keep_blank_values=True, max_num_fields=QUERY_MOST_FIELDS, errors="strict")
        except (ValueError, UnicodeDecodeError) as error:
            raise ApiError(400, f"The query string can't be read: {error}") from None
        schema = at(chosen.query, version)
        if chosen.query_open:
            validation.check(schema, {key: values[key] for key in values if key in schema["properties"]}, query=True)
            return Query(values)
        is_strict = chosen.query_strict is not None and version >= chosen.query_strict
        is_strict |= self.versioned and chosen.method == "GET" and version >= microversion.STRICT_QUERIES
        if self.legacy or not is_strict:
            values = {key: value for key, value in values.items() if key in schema["properties"]}
        if values:
            validation.check(schema, values, query=True)
        return Query(values)

    def _error(self, error: ApiError) -> bottle.HTTPResponse:
        # A mapping of headers would lose a second one of a name; ours have one each.
        return bottle.HTTPResponse(
            msgspec.json.encode(self.shape(error)), error.code, {"Content-Type": "application/json"} | error.headers
        )

    def _unexpected(self) -> bottle.HTTPResponse:
        LOG.exception("unexpected error")
        return self._error(ApiError(500, "Unexpected API error. Search the controller's log for this request id."))

    def _routing_error(self, failed: bottle.HTTPError) -> bytes:
        """Bottle's own errors (no route, wrong verb) in the service's shape."""
        environ = bottle.request.environ
        missing = None
        if failed.status_code in (404, 405):
            missing = unimplemented.refusal(self.name, environ["PATH_INFO"], environ.get("nova0.version", MINIMUM))
        if missing is not None:
            error = missing
            bottle.response.status = error.code
        elif failed.status_code == 405:
            error = ApiError(405, f"The method {environ['REQUEST_METHOD']} is not allowed for this resource.")
        elif failed.status_code == 404:
            error = ApiError(404, "The resource could not be found.")
        else:
            error = ApiError(failed.status_code, str(failed.body))
        failed.content_type = "application/json"
        return msgspec.json.encode(self.shape(error))


class _Router(bottle.Router):
    """Bottle's own compiles the pattern of all routes of a method again with each that is added, which was half of a
    worker's start. This one does it once, when a request needs it."""

    def __init__(self) -> None:
        super().__init__()
        self._changed: set[str] = set()

    def _compile(self, method: str) -> None:
        self._changed.add(method)

    def match(self, environ: dict[str, Any]) -> Any:
        while self._changed:
            super()._compile(self._changed.pop())
        return super().match(environ)


class _Bottle(bottle.Bottle):
    """Bottle with its HTML error pages replaced."""

    def __init__(self, worded: Callable[[bottle.HTTPError], bytes]) -> None:
        super().__init__()
        self.__dict__["router"] = _Router()  # bottle refuses to set an attribute twice
        self.uninstall(True)  # The default plug-ins for JSON and templates would only add a call to each request.
        self._worded = worded

    def default_error_handler(self, res: bottle.HTTPError) -> bytes:
        return self._worded(res)


def _declared(api: str, path: str) -> Mount:
    return next((one for one in registry.apis()[api].mounts if one.path == path), Mount(path, ()))


def _only_reads(chosen: Route) -> bool:
    """Also a POST that asks for a console's log or address, as a page does again and again."""
    return chosen.method in ("GET", "HEAD") or (chosen.action or "").startswith("os-get")


def _choose(offered: list[Route], body: Any) -> tuple[Route, Any]:
    """The variant for this body, and the value it acts on: for actions what stands under the action's key."""
    plain = [one for one in offered if one.action is None]
    if plain:
        return plain[0], body
    if not isinstance(body, dict) or len(body) != 1:
        raise ApiError(400, "Malformed request body: it must contain exactly one action.")
    [(name, value)] = body.items()
    for one in offered:
        if one.action == name:
            return one, value
    raise ApiError(400, f"There is no such action: {name}")


def _made(result: Any, success: int) -> bottle.HTTPResponse:
    if not isinstance(result, Answer):
        result = Answer(result)
    body, status, headers = result.body, result.status or success, dict(result.headers)
    if isinstance(body, (dict, list)):
        body = cooperative.encoded(body)
        headers.setdefault("Content-Type", "application/json")
    elif body is None:
        body = b""
        headers.setdefault("Content-Type", "application/json")  # bottle would say text/html
    if status == 204:
        headers.pop("Content-Type", None)
    if isinstance(body, bytes) and status != 204:
        headers.setdefault("Content-Length", str(len(body)))
    return bottle.HTTPResponse(body, status, headers)


def _plain(made: bottle.HTTPResponse, environ: dict[str, Any], start: Callable[..., Any]) -> Iterable[bytes]:
    """A response made before routing."""
    start(made.status_line, made.headerlist)
    return [] if environ["REQUEST_METHOD"] == "HEAD" else [made.body]
