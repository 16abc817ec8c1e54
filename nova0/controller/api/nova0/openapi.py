"""All APIs as one OpenAPI 3.1 document, made of their routes at one microversion each.
docs/reference/api-extensions.md says how far it goes; what it tells of answers comes from `api/openapi`."""

from __future__ import annotations

import inspect
import re
from functools import lru_cache
from typing import Any

import msgspec

from nova0 import __version__
from nova0.controller.api import microversion
from nova0.controller.api.http import request_ids
from nova0.controller.api.microversion import Version
from nova0.controller.api.openapi.answers import JSON, Answers
from nova0.controller.api.request import Request
from nova0.controller.api.resource import Route, at, route
from nova0.controller.api.service import Service
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.specs import registry
from nova0.system import cooperative
from nova0.system.threads import let_others

_VERSION = v.TEXT | {"pattern": r"[1-9]\.(0|[1-9][0-9]{0,2})"}
_VERSION_HEADER = "OpenStack-API-Version"
_VARIABLE = re.compile(r"<([a-z_]{1,64})(?::re:([^>]{1,255})|:path)?>")
_OUR_FORMATS = ("name", "ip", "cidr", "mac")
_DOCUMENT_RESPONSE = {
    "openapi": str,
    "info": {"title": str, "version": object},
    "servers": list,
    "components": {"securitySchemes": {"token": object}, "responses": object},
    "paths": object,
}


@route(
    "GET",
    "/openapi.json",
    needs="any",
    query={name: _VERSION for name, api in registry.apis().items() if any(one.microversions for one in api.mounts)},
    query_strict="2.1",
    returns=_DOCUMENT_RESPONSE,
)
def document(request: Request) -> dict[str, Any]:
    """This document, at the microversions that are named, else at the newest."""
    paths: dict[str, dict[str, Any]] = {}
    errors: dict[str, Any] = {}
    for api in (one.service for one in request.environ["nova0.apis"] if one.is_enabled):
        if not api.legacy:
            own_paths, own_errors = _described(api, _version(request, api))
            paths |= own_paths
            errors |= own_errors
    token = {"type": "apiKey", "in": "header", "name": "X-Auth-Token"}
    return {
        "openapi": "3.1.0",
        "info": {"title": "nova0", "version": __version__},
        "servers": [{"url": request.services.public_url}],
        "components": {"securitySchemes": {"token": token}, "responses": errors},
        "paths": paths,
    }


@lru_cache(2 * sum(len(api.mounts) for api in registry.apis().values()))  # A whole document takes a second.
def _described(api: Service, version: Version) -> tuple[dict[str, Any], dict[str, Any]]:
    """Its paths, and the errors to which they refer."""
    paths: dict[str, dict[str, Any]] = {}
    answers = Answers(api, version, _headers(api, version))
    for variants in api.variants.values():
        let_others()
        if routes := [one for one in variants if one.offered_at(version)]:
            path = (api.mount + _VARIABLE.sub(r"{\1}", routes[0].path)).rstrip("/") or "/"
            operation = _operation(api, version, routes) | {"responses": answers.of(routes)}
            paths.setdefault(path, {})[routes[0].method.lower()] = msgspec.Raw(msgspec.json.encode(operation))
    return paths, answers.shared


def _version(request: Request, api: Service) -> Version:
    if (known := api.microversions) is None:
        return microversion.MINIMUM
    version = microversion.parse(request.query.get(api.name) or str(known.MAXIMUM))
    if not known.MINIMUM <= version <= known.MAXIMUM:
        raise BadRequest(f"{api.name}: the supported microversions are {known.MINIMUM} to {known.MAXIMUM}.")
    return version


def _headers(api: Service, version: Version) -> dict[str, Any]:
    """Those that every success has."""
    schemas = {name: {"type": "string"} for name, _ in request_ids.headers(api.name, "")}
    if api.microversions:
        schemas[_VERSION_HEADER] = {"const": f"{api.name} {version}"}
    return {name: {"required": True, "schema": schema} for name, schema in schemas.items()}


def _operation(api: Service, version: Version, routes: list[Route]) -> dict[str, Any]:
    """What is asked: of one route, or of the actions at one path."""
    first, segment = routes[0], {"type": "string", "minLength": 1, "pattern": "^[^/]+$"}
    parameters = [
        {"in": "path", "name": name, "required": True, "schema": {"enum": only.split("|")} if only else segment}
        for name, only in _VARIABLE.findall(first.path)
    ]
    query = at(first.query, version)["properties"]
    parameters += [{"in": "query", "name": name, "schema": _portable(one["items"])} for name, one in query.items()]
    if api.microversions:
        parameters.append({"in": "header", "name": _VERSION_HEADER} | _headers(api, version)[_VERSION_HEADER])
    made: dict[str, Any] = {
        "tags": [api.name],
        "description": "" if first.action else inspect.getdoc(first.function) or "",
        "parameters": parameters,
        "security": [] if first.needs == "public" else [{"token": []}],
        "x-roles": sorted({one.needs for one in routes}),
    }
    takes = first.takes() if callable(first.takes) else first.takes
    content: dict[str, Any]
    if first.action:
        content = {JSON: {"schema": {"anyOf": cooperative.each(lambda one: _action(one, version), routes)}}}
    elif (schema := takes or at(first.body, version)) is not None:
        content = {kind: {"schema": _portable(schema)} for kind in first.content_types}
    else:  # bytes, if anything
        octets = {"schema": {"type": "string", "format": "binary"}}
        content = {kind: octets for kind in first.content_types if kind != JSON}
    return made | ({"requestBody": {"required": True, "content": content}} if content else {})


def _action(one: Route, version: Version) -> dict[str, Any]:
    value = {one.action: _portable(at(one.body, version) or {})}
    return {"type": "object", "properties": value, "required": [one.action], "additionalProperties": False}


def _portable(schema: Any) -> Any:
    """As everybody reads JSON Schema: our patterns are RE2's, and hold for the whole text."""
    if not isinstance(schema, dict):
        return [_portable(one) for one in schema] if isinstance(schema, list) else schema
    found: dict[str, Any] = {}
    for name, value in schema.items():
        if name == "properties":
            found[name] = {key: _portable(one) for key, one in value.items()}
        elif name == "pattern":
            value = re.sub(r"\\p([A-Z])", r"\\p{\1}", re.sub(r"\\x\{([0-9a-f]{2})\}", r"\\x\1", value))
            found["x-pattern" if r"\p{" in value else name] = f"^(?:{value})$"  # many readers know no \p
        elif name == "missing":
            found["description"] = f"nova0 does not support {value} yet."
        elif name == "format" and value in _OUR_FORMATS:
            found["x-format"] = value
        else:
            found[name] = value if name in ("enum", "const") else _portable(value)
    return found
