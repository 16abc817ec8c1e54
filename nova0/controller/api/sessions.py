"""Carries consoles, shells and tunnels for as long as the access that opened them lasts.

Each session polls the database, so it ends in whichever process or controller serves it.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import gevent
import msgspec

from nova0.controller.api import authentication
from nova0.controller.api.request import Request
from nova0.controller.auth.tokens import Claims, TokenInvalid, is_parent, look_up
from nova0.controller.cells.child import access as parent_access
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.errors import ApiError, Forbidden
from nova0.controller.services import Services
from nova0.relay import End, relay

LOG = logging.getLogger(__name__)

CHECK_INTERVAL_S = 2.0
UNUSED_S = 10.0  # The limit for a client that disconnects before it has received the response.


class AccessEnded(ApiError):
    def __init__(self) -> None:
        super().__init__(401, "Your access to the server has ended. Sign in again, or ask an administrator.")


class Access(msgspec.Struct, frozen=True, kw_only=True):
    """Records who was authorized for which call. It contains no secret, and the expiry of the token does not end it."""

    claims: Claims
    call: str  # The name of the call in policy_file.
    parent: tuple[str, str, str] | None = None  # For a parent cloud: its secret's digest, the project and the user.

    @classmethod
    def of(cls, request: Request) -> Access:
        parent = parent_access.holder_of(request.environ["HTTP_X_AUTH_TOKEN"]) if is_parent(request.who) else None
        return cls(claims=request.who.claims, call=request.call, parent=parent)

    def encoded(self) -> str:
        return msgspec.json.encode(self).decode()

    @classmethod
    def decoded(cls, text: str) -> Access:
        return msgspec.json.decode(text, type=cls)

    def check(self, services: Services, server_id: str) -> RequestContext:
        """In a transaction, return the user's current context. Raise AccessEnded unless the call is still allowed."""
        try:
            identity = parent_access.look_up(*self.parent) if self.parent else look_up(self.claims)
        except (TokenInvalid, Forbidden):
            raise AccessEnded from None
        context = authentication.context_of(identity, "", "")
        if services.policy:
            context = services.policy.widened(context, self.call, "member")
        servers = InstanceRow.where("uuid = ?", server_id, names=("id", "project_id"))
        if "member" not in context.roles or not all(context.can_see(one.project_id) for one in servers):
            raise AccessEnded
        return context


@dataclass(kw_only=True)
class Session:
    """An open connection to a guest, which waits for the WebSocket of its client."""

    guest: End
    server_id: str
    kind: str  # It appears in the log.
    access: Access | None  # Console URLs of release 0.4.0 and earlier have none.
    timeout_s: float | None = None

    def take_over(self, request: Request, accept: Callable[..., End]) -> None:
        """Relay the request's connection after the response. `accept` turns the socket into a WebSocket."""
        unused = gevent.spawn_later(UNUSED_S, self.guest.close)

        def carry(socket: Any, rfile: Any) -> None:
            unused.kill()
            socket.settimeout(None)
            relaying = gevent.spawn(self._relay, accept(socket, rfile.read1))
            try:
                while not gevent.wait([relaying], CHECK_INTERVAL_S):
                    self._check(request.services)
            except AccessEnded as error:
                relaying.kill(error)
            finally:
                relaying.kill()
                self.guest.close()

        request.environ["nova0.takeover"] = carry

    def _relay(self, client: End) -> None:
        try:
            with gevent.Timeout(self.timeout_s, TimeoutError("the console's token has expired")):
                relay(self.guest, client)
        except Exception as error:  # noqa: BLE001 - Both sides were notified.
            LOG.info("a %s of server %s has ended: %.200r", self.kind, self.server_id, str(error))

    def _check(self, services: Services) -> None:
        if access := self.access:
            try:
                services.store.read(lambda: access.check(services, self.server_id))
            except StoreUnavailable:  # The user may need the session to repair the database.
                return
