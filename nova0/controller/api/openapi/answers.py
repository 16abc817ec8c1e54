"""Describes the responses of an API operation from the declarations of its routes."""

from __future__ import annotations

from http import HTTPStatus
from typing import Any

from nova0.controller.api.error_bodies import shape_of
from nova0.controller.api.microversion import Version
from nova0.controller.api.openapi.shapes import NOTHING, Schema, any_of, responses, schema_of, with_members
from nova0.controller.api.resource import Route
from nova0.controller.api.service import Service
from nova0.controller.errors import ApiError

JSON = "application/json"


class Answers:
    """Of one API at one microversion; `headers` are those of its successes. Errors that operations share are put into
    `shared`, and referred to."""

    def __init__(self, api: Service, version: Version, headers: dict[str, Any]) -> None:
        self._api, self._version, self._headers = api, version, headers
        self.shared: dict[str, Any] = {}

    def of(self, routes: list[Route]) -> dict[str, Any]:
        """OpenAPI's `responses` for one route, or for the actions at one path."""
        bodies: dict[int, list[Schema]] = {}
        for one in routes:
            for status, schema in responses(one, self._version):
                bodies.setdefault(status, []).append(schema)
        errors = {status for one in routes for status in self._errors(one)}
        found = {status: self._success(status, bodies[status], routes[0].gives) for status in bodies.keys() - errors}
        found |= {status: self._error(status, bodies.get(status, [])) for status in errors}
        return {str(status): found[status] for status in sorted(found)}

    def _errors(self, route: Route) -> set[int]:
        """What the checks before any such route give, what is usual for its kind, and what it declares."""
        name, writes = self._api.name, route.method not in ("GET", "HEAD")
        usual = {
            (400, 404, 414, 503): True,
            (401, 403): route.needs != "public" or writes,
            (406,): self._api.versioned or name in ("key-manager", "placement", "volume"),
            (408, 413, 415): writes and route.method != "DELETE" and not route.raw,
            (409, 507): writes,
            (412,): name == "network" and route.method in ("PUT", "DELETE"),  # If-Match
            (429,): name == "identity" and route.method == "POST",  # where a secret is looked at
        }
        found = {status for statuses, holds in usual.items() if holds for status in statuses}
        return found | {status for status in route.also if status >= 400}

    def _success(self, status: int, bodies: list[Schema], content_type: str) -> dict[str, Any]:
        made: dict[str, Any] = {"description": HTTPStatus(status).phrase, "headers": self._headers}
        if status in (101, 204) or all(one == NOTHING for one in bodies):
            return made
        if NOTHING in bodies:  # OpenAPI has no word for that
            return made | {"description": f"{made['description']}; the body may be empty.", "content": {JSON: {}}}
        schema = any_of(bodies) if content_type == JSON else {}
        return made | {"content": {content_type: {"schema": schema} if schema else {}}}

    def _error(self, status: int, others: list[Schema]) -> dict[str, Any]:
        """`others`: bodies that the route itself gives with that status."""
        error = ApiError(status, "")
        shapes = [shape_of(self._api.name)(error)]
        if status == 414:  # the server may refuse it before it knows the API
            shapes.append({"error": {"code": status, "message": ""}})
        schema = any_of([*map(_like, shapes), *others])
        made = {"description": HTTPStatus(status).phrase, "content": {JSON: {"schema": schema}}}
        if others:
            return made
        name = f"{self._api.name}{status}"
        self.shared[name] = made
        return {"$ref": f"#/components/responses/{name}"}


def _like(example: Any) -> Schema:
    if isinstance(example, dict):
        return with_members({name: _like(value) for name, value in example.items()})
    if isinstance(example, list):
        return {"type": "array", "minItems": 1, "items": _like(example[0])}
    return {"const": example} if isinstance(example, int | None) else schema_of(type(example))
