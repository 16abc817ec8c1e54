"""Derives the times and reasons of an instance's state from its action history, which every API and host writes."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from nova0.controller.compute.hosts.reports import STOPPED_BY_GUEST
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.ec2 import kinds
from nova0.controller.ec2.account import BATCH, Item
from nova0.controller.errors import AwsError, Conflict
from nova0.controller.formats.times import timestamp

Event = tuple[str, float, str | None]  # An action has a name, a time, and a message unless a user requested it.
_STARTS = ("start", "unpause", "resume", "unshelve", "restore")
_MAY_START = ("reboot", "rescue")
_STOPS = ("stop", "pause", "suspend", "shelve")
_SINCE_LAST_START = """
    SELECT a.instance_uuid, a.action, a.start_time, a.message FROM instance_action a JOIN (
        SELECT instance_uuid, max(CASE WHEN action = 'start' AND message IS NULL THEN id ELSE 0 END) AS id
        FROM instance_action WHERE instance_uuid IN {} GROUP BY instance_uuid
    ) s ON a.instance_uuid = s.instance_uuid AND a.id >= s.id
    WHERE coalesce(a.message, '') != 'Error' ORDER BY a.id
"""


def events_of(rows: Iterable[InstanceRow]) -> dict[str, list[Event]]:
    """Return each server's actions since its last start, by UUID, without those that failed."""
    uuids, found = [row.uuid for row in rows], defaultdict(list)
    for start in range(0, len(uuids), BATCH):
        some = uuids[start : start + BATCH]
        for uuid, name, at, message in DATABASE.rows(_SINCE_LAST_START.format(placeholders(len(some))), some):
            found[uuid].append((name, at, message))
    return found


def shown(row: InstanceRow, state: str, events: list[Event]) -> Item:
    """Return the members LaunchTime, StateTransitionReason and StateReason."""
    launched_at, end = row.created_at, None
    for event in events:
        name = event[0]
        if name in _STARTS or (end and name in _MAY_START):
            launched_at, end = event[1], None
        elif name in _STOPS:
            end = end or event
        elif name == "delete" and not (end and _is_by_guest(end) and row.shown_spec.delete_on_shutdown):
            end = event
    item = {"LaunchTime": timestamp(launched_at), "StateTransitionReason": ""}
    if state in ("pending", "running"):
        return item
    if end and _is_by_guest(end):
        code, text = "Client.InstanceInitiatedShutdown", "Instance initiated shutdown"
    elif (end and not end[2]) or (row.cell and row.vm_state != "error"):  # A cell does not report the cause.
        code, text = "Client.UserInitiatedShutdown", "User initiated shutdown"
    else:
        code, text = "Server.InternalError", "The instance was stopped by its host"
    at = time.strftime("%Y-%m-%d %H:%M:%S GMT", time.gmtime(end[1] if end else row.updated_at or row.created_at))
    return item | {
        "StateTransitionReason": f"{'User initiated' if code.startswith('Client') else code} ({at})",
        "StateReason": {"Code": code, "Message": f"{code}: {text}"},
    }


@contextmanager
def state_errors(row: InstanceRow) -> Iterator[None]:
    """Reword a refusal of the Compute service that names a server's vm_state or task_state."""
    try:
        yield
    except Conflict as error:
        if not (state := error.message.partition("_state ")[2]):
            raise
        message = f"The instance '{kinds.instance_id(row)}' cannot do that in its current state ({state})."
        raise AwsError("IncorrectInstanceState", message.replace("_", " ")) from None


def _is_by_guest(event: Event) -> bool:
    return (event[2] or "").startswith(STOPPED_BY_GUEST)
