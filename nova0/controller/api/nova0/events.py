"""Notifications and changes as server-sent events: see docs/reference/api-extensions.md."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import partial

import msgspec

from nova0.controller.api import authentication
from nova0.controller.api.http import connections
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.changes.batch import ADMINS, EVERYONE, seen
from nova0.controller.db.changes.feed import Source
from nova0.controller.db.operation_tables import OutboxRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.errors import ApiError, BadRequest, Forbidden
from nova0.controller.formats import validation as v
from nova0.controller.notifications import outbox, payloads
from nova0.controller.numbers import whole
from nova0.controller.specs import registry

LOOK_S = 0.25  # between two looks at the store, which all listeners of a process share
KEEPALIVE_S = 15.0


@route(
    "GET",
    "/events",
    needs="reader",
    also=(410,),
    gives="text/event-stream",
    query={"after": v.TEXT, "all_projects": v.BOOLEAN, "follow": v.BOOLEAN, "changes": v.BOOLEAN},
    query_strict="2.1",
)
def stream(request: Request) -> Answer:
    """What follows Last-Event-ID or `after`: without either what is new, for 0 all that is kept. 410 where some of it
    is gone. With `changes` also which things to read again."""
    everyone = v.truth(request.query.get("all_projects"))
    if everyone and not request.context.is_admin:
        raise Forbidden("all_projects: only an administrator can read the events of all projects.")
    project_id = None if everyone else request.project_id
    oldest, newest = request.store.read(outbox.kept)
    text = request.header("Last-Event-ID") or request.query.get("after")
    last = newest if text is None else whole(text)
    if last is None:
        raise BadRequest(f"after, Last-Event-ID: {text!s:.40} is not a valid event ID.")
    if last and not oldest <= last <= newest:
        raise ApiError(410, f"The events after {last} are not available: list the servers, then continue with after=0.")
    headers = {"Content-Type": "text/event-stream", "Cache-Control": "no-store"}
    return Answer(_events(request, project_id, last or oldest, newest), headers=headers)


def _events(request: Request, project_id: str | None, last: int, newest: int) -> Iterator[bytes]:
    """Until its token is good no more, the store is away, or it has fallen behind what is kept: the client's next
    request learns which. An id without data moves its place on, past events of other projects."""
    services, follow = request.services, v.truth(request.query.get("follow", "true"))
    changes = _Changes(request, project_id)
    yield b"id: %d\n\n" % last
    with suppress(ApiError, StoreUnavailable):
        while follow or last < newest:
            until, frames = time.monotonic() + KEEPALIVE_S, b""
            while last >= newest and not frames and time.monotonic() < until:
                connections.of(request.environ).wait(None, LOOK_S)
                newest, frames = _newest(request), changes.frames()
            if (
                authentication.identify(request.environ, services.tokens, services.public_url).roles
                != request.who.roles
            ):
                return
            if frames:
                yield frames
                if last >= newest:
                    continue
            rows, reached = request.store.read(partial(outbox.after, last, project_id))
            if not last <= reached <= last + outbox.PIECE:
                return
            last = reached
            yield b"".join(_event(request, row) for row in rows) + b"id: %d\n\n" % last


class _Changes:
    """What one listener is to read again, from when this is made; nothing unless it has asked for that."""

    def __init__(self, request: Request, project_id: str | None) -> None:
        context = request.context
        mine = [one for one in (EVERYONE, project_id, context.user_id) if one]
        self._audiences: dict[str, Collection[str]] = {
            one.kind: [ADMINS] if context.is_admin and not (project_id and one.follows_project) else mine
            for one in registry.events()
        }
        self._feed: Source | None = request.services.feed if v.truth(request.query.get("changes")) else None
        self._number = self._feed.after(None)[0] if self._feed else 0

    def frames(self) -> bytes:
        if self._feed is None:
            return b""
        self._number, batches = self._feed.after(self._number)
        return b"".join(
            b"event: change\ndata: %s\n\n" % msgspec.json.encode({"kind": kind, "ids": ids and sorted(ids)})
            for kind, ids in seen(batches, self._audiences).items()
        )


def _newest(request: Request) -> int:
    services = request.services
    read_at, newest = services.newest_event
    if time.monotonic() - read_at >= LOOK_S / 2:
        services.newest_event = time.monotonic(), newest  # the others do not read it, too
        newest = request.store.read(outbox.kept)[1]
        services.newest_event = time.monotonic(), newest
    return int(newest)


def _event(request: Request, row: OutboxRow) -> bytes:
    message = row.payload
    if not request.context.is_admin and payloads.DATA in message.get("payload", ()):  # hosts are for administrators
        message["publisher_id"] = "nova-compute"
        message["payload"][payloads.DATA] |= {"host": None, "node": None}
    return b"id: %d\nevent: %s\ndata: %s\n\n" % (row.id, row.event_type.encode(), msgspec.json.encode(message))
