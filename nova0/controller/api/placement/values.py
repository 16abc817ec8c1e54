"""What several resources of Placement take and show."""

from __future__ import annotations

import uuid
from collections.abc import Iterable
from typing import Any, TypeVar

import msgspec

from nova0.controller.api.request import Request
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.placement.providers import Provider
from nova0.controller.scheduler.hosts.inventory import MOST

T = TypeVar("T")

SEEN = "resource_provider_generation"
GENERATION = {"type": "integer", "minimum": -(2**63), "maximum": 2**63 - 1}
AMOUNT = {"type": "integer", "minimum": 1, "maximum": MOST}
UPPER_NAME = {"type": "string", "minLength": 1, "maxLength": 255, "pattern": "[A-Z0-9_]+"}
REPORTED_NAME = UPPER_NAME | {"pattern": "[A-Za-z0-9_.:+-]+"}  # of a trait or a class: a host's own may be any word


def closed(properties: dict[str, Any], *optional: str) -> dict[str, Any]:
    """A schema for an object with these fields, all required but those named."""
    return v.obj(properties, [name for name in properties if name not in optional])


def plain(text: str) -> str:
    """A uuid that was checked, as it is kept."""
    return str(uuid.UUID(text))


def by_uuid(pairs: Iterable[tuple[str, T]], field: str) -> dict[str, T]:
    """By uuids that were checked, as they are kept. Raises BadRequest for one that is there twice."""
    found: dict[str, T] = {}
    for text, value in pairs:
        if plain(text) in found:
            raise BadRequest(f"{field}: {plain(text)} is specified twice.")
        found[plain(text)] = value
    return found


def in_path(text: str) -> str:
    """As it is kept, if it is a uuid in any spelling."""
    try:
        return plain(text)
    except ValueError:
        return text


def with_generation(provider: Provider, **shown: Any) -> dict[str, Any]:
    return shown | {SEEN: provider.generation}


def encoded(view: dict[str, Any]) -> msgspec.Raw:
    """For one of thousands in an answer: as text it is less to keep, and nothing for the garbage collector."""
    return msgspec.Raw(msgspec.json.encode(view))


def link(request: Request, rel: str, path: str) -> dict[str, str]:
    """Placement's links have no host."""
    return {"rel": rel, "href": "/" + request.prefix.split("/", 3)[3] + path}
