"""POST /servers/{id}/action. Each action that an operation declares gets a route, served by `action_handlers.py`."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from nova0.controller.api.compute.action_handlers import handler_for
from nova0.controller.api.http import connections
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import server_actions
from nova0.controller.conductor import kinds
from nova0.controller.conductor.kinds import Awaited, ServerAction
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.errors import ApiError
from nova0.controller.formats import validation as v
from nova0.objects.states import VmState

PATH = "/servers/<server_id>/action"
AWAIT_S = 45.0  # below the minute after which clients give up
_ANYTHING: dict[str, Any] = {}  # Nova takes whatever stands there, and so it is not looked at
_NULL = {"type": "null"}
_LOCK_REASON = {
    "anyOf": [_NULL, v.obj({"locked_reason": {"type": "string", "minLength": 1, "maxLength": 255}})],
}
_LINES = {
    "type": ["integer", "string", "null"],
    "minimum": -1,
    "maximum": 999_999_999,
    "pattern": r"-1|[0-9]+",
    "maxLength": 9,
}
_GROUP = v.obj({"name": v.NAME}, ["name"])


def _of_operation(action: ServerAction) -> Callable[[Request, str], Any]:
    """State and quota are checked and the task is written; the work is the conductor's."""
    handler = handler_for(action)

    @route(
        "POST", PATH, action=action.name, needs=action.needs, success=handler.success, body=handler.body,
        since=handler.since, until=handler.until, returns=(None, object),
    )  # fmt: skip
    def act(request: Request, server_id: str) -> Any:
        begun = handler.begin(request, server_id)
        if begun and handler.awaited and not request.at_least(handler.awaited.before):
            wait_for(request, begun, handler.awaited)
        return handler.answer(request, begun) if begun and handler.answer else None

    return act


def wait_for(request: Request, operation: OperationRow, awaited: Awaited) -> None:
    """Raises ApiError where it fails. What takes longer than AWAIT_S, or can't be looked at, goes on unwatched."""
    until, pause = time.monotonic() + AWAIT_S, 0.005
    with suppress(StoreUnavailable, connections.GaveWay):
        while time.monotonic() < until:
            connections.of(request.environ).wait(None, pause := min(0.5, pause * 1.5))
            row = request.store.read(lambda: OperationRow.known("uuid", operation.uuid))
            if row.state == "done" or awaited.until in row.data:
                return
            if row.state not in UNFINISHED:
                raise ApiError(awaited.status, request.services.redacted(request.context, str(row.error)))


for _name, (_kind, _action) in kinds.server_actions().items():
    globals()[f"{_kind}_by_{_name}"] = _of_operation(_action)  # where `routes_of` looks


@route("POST", PATH, action="lock", needs="member", success=202, body={"2.1": _ANYTHING, "2.73": _LOCK_REASON})
def lock(request: Request, server_id: str) -> None:
    reason = request.body.get("locked_reason") if request.at_least("2.73") and request.body else None
    server_actions.lock(request, server_id, reason)


@route("POST", PATH, action="unlock", needs="member", success=202, body=_ANYTHING)
def unlock(request: Request, server_id: str) -> None:
    server_actions.unlock(request, server_id)


@route("POST", PATH, action="os-resetState", needs="admin", success=202,
       body=v.obj({"state": {"enum": ["active", "error"]}}, ["state"]))  # fmt: skip
def reset_state(request: Request, server_id: str) -> None:
    vm_state = VmState.ACTIVE if request.body["state"] == "active" else VmState.ERROR
    server_actions.reset_state(request, server_id, vm_state)


@route(
    "POST", PATH, action="os-getConsoleOutput", needs="member", also=(501,),
    body=v.obj({"length": _LINES}), returns={"output": str},
)  # fmt: skip
def console_output(request: Request, server_id: str) -> dict[str, Any]:
    length = request.body.get("length")
    lines = None if length is None else int(length)
    return {"output": server_actions.console_output(request, server_id, lines)}


@route("POST", PATH, action="addSecurityGroup", needs="member", success=202, body=_GROUP)
def add_security_group(request: Request, server_id: str) -> None:
    server_actions.add_security_group(request, server_id, request.body["name"])


@route("POST", PATH, action="removeSecurityGroup", needs="member", success=202, body=_GROUP)
def remove_security_group(request: Request, server_id: str) -> None:
    server_actions.remove_security_group(request, server_id, request.body["name"])


@route("POST", PATH, action="injectNetworkInfo", needs="admin", success=202, body=_ANYTHING)
def inject_network_info(request: Request, server_id: str) -> None:
    server_actions.inject_network_info(request, server_id)
