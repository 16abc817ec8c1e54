"""Reuses the responses that show servers for as long as nothing in the database has changed.

Clients and the web UI poll, and a small cloud is idle most of the time. Any commit of any process empties the cache, so
a response is never older than one that was read from the database.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from typing import Any
from weakref import WeakKeyDictionary

from nova0.controller.api.request import Answer, Request
from nova0.controller.db.store import Store
from nova0.controller.hosts import zones
from nova0.system import cooperative

MAX_BYTES = 2 << 20
MAX_RESPONSES = 256


@dataclass
class _Responses:
    data_version: int
    bodies: dict[Hashable, bytes] = field(default_factory=dict)
    size: int = 0

    def add(self, key: Hashable, body: bytes) -> None:
        """Keep a response. A full cache is emptied first."""
        if self.size + len(body) > MAX_BYTES or len(self.bodies) >= MAX_RESPONSES:
            self.bodies, self.size = {}, 0
        self.bodies[key] = body
        self.size += len(body)


_of_store: WeakKeyDictionary[Store, _Responses] = WeakKeyDictionary()


def respond(request: Request, build: Callable[[], tuple[dict[str, Any], bool]]) -> Answer:
    """Return an earlier response to the same request, or call `build`. It returns a body and whether to keep it."""
    shows_host_status = request.context.is_admin and request.at_least("2.16")  # That status is not in the database.
    version = None if shows_host_status else request.store.data_version()
    if version is None:
        return _answer(cooperative.encoded(build()[0]))
    kept, key = _of_store.get(request.store), _key(request)
    if kept is None or kept.data_version != version:
        kept = _of_store[request.store] = _Responses(version)
    if (body := kept.bodies.get(key)) is None:
        document, is_reusable = build()
        body = cooperative.encoded(document)
        if is_reusable and len(body) <= MAX_BYTES:
            kept.add(key, body)
    return _answer(body)


def _key(request: Request) -> Hashable:
    """Return everything outside the database on which a response depends."""
    context, query = request.context, request.environ.get("QUERY_STRING", "")
    asked = request.prefix, request.path, query, request.version, context.project_id, context.is_admin
    return asked, zones.default_zone(), repr(request.services.hosts.evicted())


def _answer(body: bytes) -> Answer:
    return Answer(body, headers={"Content-Type": "application/json"})
