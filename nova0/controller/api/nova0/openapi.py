"""All APIs as one OpenAPI 3.1 document, made of their routes at the newest microversion.

It has what routes declare: paths, parameters, bodies of requests, the role that is needed and the status of success.
The bodies of answers are not declared, so they are not in it.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator
from typing import Any

from nova0 import __version__
from nova0.controller import turns
from nova0.controller.api import microversion
from nova0.controller.api.microversion import Version
from nova0.controller.api.placement import service as placement
from nova0.controller.api.request import Request
from nova0.controller.api.resource import Route, at, route
from nova0.controller.api.service import Service

_NEWEST = {"/v2.1": microversion.MAXIMUM, "/placement": placement.MAXIMUM}  # by mount
_VARIABLE = re.compile(r"<([a-z_]{1,64})(?::re:([^>]{1,255})|:path)?>")
_OUR_FORMATS = ("name", "ip", "cidr", "mac")
_ERRORS = {
    "4XX": {"description": "Refused; the body says why, in its API's shape."},
    "501": {"description": "nova0 does not have that; the body names it."},
    "502": {"description": "A host or a guest did not answer."},
    "503": {"description": "Not now: ask again."},
    "507": {"description": "The controller's disk is full."},
}


@route("GET", "/openapi.json", needs="any")
def document(request: Request) -> dict[str, Any]:
    """This document."""
    paths: dict[str, dict[str, Any]] = {}
    for path, method, operation in turns.each(_operation, list(_calls(request.services.extras["apis"]))):
        paths.setdefault(path, {})[method] = operation
    return {
        "openapi": "3.1.0",
        "info": {"title": "nova0", "version": __version__},
        "servers": [{"url": request.services.public_url}],
        "components": {"securitySchemes": {"token": {"type": "apiKey", "in": "header", "name": "X-Auth-Token"}}},
        "paths": paths,
    }


def _calls(apis: list[Service]) -> Iterator[tuple[Service, Version, list[Route]]]:
    """Each method and path, with its one route or those of its actions."""
    for api in apis:
        version = _NEWEST.get(api.mount, microversion.MINIMUM)
        for variants in api.variants.values() if api.is_enabled and not api.legacy else ():
            if offered := [one for one in variants if one.offered_at(version)]:
                yield api, version, offered


def _operation(call: tuple[Service, Version, list[Route]]) -> tuple[str, str, dict[str, Any]]:
    api, version, routes = call
    first = routes[0]
    parameters = [
        {
            "in": "path",
            "name": name,
            "required": True,
            "schema": {"enum": only.split("|")} if only else {"type": "string"},
        }
        for name, only in _VARIABLE.findall(first.path)
    ]
    query = at(first.query, version)["properties"]
    parameters += [{"in": "query", "name": name, "schema": _portable(one["items"])} for name, one in query.items()]
    if api.mount in _NEWEST:
        header = {"const": f"{api.name} {version}"}
        parameters.append({"in": "header", "name": "OpenStack-API-Version", "required": True, "schema": header})
    made: dict[str, Any] = {
        "tags": [api.name],
        "description": "" if first.action else inspect.getdoc(first.function) or "",
        "parameters": parameters,
        "security": [] if first.needs == "public" else [{"token": []}],
        "x-roles": sorted({one.needs for one in routes}),
        "responses": {str(at(one.success, version)): {"description": "Done, or begun."} for one in routes} | _ERRORS,
    }
    if first.action:
        actions = [_action(one, version) for one in routes]
        made["requestBody"] = {"required": True, "content": {"application/json": {"schema": {"anyOf": actions}}}}
    elif (schema := at(first.body, version)) is not None:
        made["requestBody"] = {
            "required": True,
            "content": {kind: {"schema": _portable(schema)} for kind in first.content_types},
        }
    path = (api.mount + _VARIABLE.sub(r"{\1}", first.path)).rstrip("/") or "/"
    return path, first.method.lower(), made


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
            found[name] = f"^(?:{value})$"
        elif name == "missing":
            found["description"] = f"nova0 has no {value} yet."
        elif name == "format" and value in _OUR_FORMATS:
            found["x-format"] = value
        else:
            found[name] = value if name in ("enum", "const") else _portable(value)
    return found
