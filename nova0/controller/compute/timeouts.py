"""What the controller does to servers that have been in a state for too long. Nova's hosts do it; here only the
controller knows. Times are by the store's steady clock."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec
import peewee
from oslo_config import cfg

from nova0.config import declare
from nova0.controller.conductor import cancellation
from nova0.controller.db.compute_tables import InstanceRow, StartPermissionRow
from nova0.controller.db.operation_tables import UNDER_WAY, UNFINISHED, OperationRow
from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError, Conflict
from nova0.controller.servers import server_actions
from nova0.objects.states import TaskState, VmState
from nova0.system.tasks import note_failure

log = logging.getLogger(__name__)

declare(
    [
        cfg.IntOpt("instance_build_timeout", default=0, min=0, help="Seconds until a build ends in ERROR. 0: never."),
        cfg.IntOpt(
            "reboot_timeout",
            default=0,
            min=0,
            help="Seconds until a soft reboot becomes a hard reboot. 0: use the host's timeout of 120 seconds.",
        ),
        cfg.IntOpt("rescue_timeout", default=0, min=0, help="Seconds until a rescued server is unrescued. 0: never."),
        cfg.IntOpt(
            "resize_confirm_window",
            default=0,
            min=0,
            help="Seconds until a resize is confirmed automatically. 0: never.",
        ),
    ]
)


def act_on_resting(store: Store, vm_state: VmState, seconds: int, action: str) -> str:
    """Begin that server action on all that have rested so for that long. Returns what was done, for people."""
    table = InstanceRow
    due = (table.vm_state == vm_state) & table.task_state.is_null() & (table.rests_since < store.clock.now() - seconds)
    return each(
        store, table, due, lambda row: server_actions.begin(action, row.uuid, server_actions.system_context(row))
    )


def end_long_builds(store: Store, seconds: int) -> str:
    """But for those whose host may be starting them."""
    due = (_older(store, "boot", seconds) | _older(store, "cell_boot", seconds)) & (
        OperationRow.step.is_null() | OperationRow.step.in_(("schedule", "address", "prepare"))
    )
    permitted = StartPermissionRow.select().where(StartPermissionRow.instance_uuid == OperationRow.subject)
    due &= ~peewee.fn.EXISTS(permitted)
    reason = f"The build took over {seconds} s (instance_build_timeout): see the log of its host"
    return each(store, OperationRow, due, lambda row: cancellation.turn_back(row, reason))


def harden_long_reboots(store: Store, seconds: int) -> str:
    slow = OperationRow.select(OperationRow.subject).where(_older(store, "reboot", seconds))
    due = InstanceRow.uuid.in_(slow) & (InstanceRow.task_state == TaskState.REBOOTING)

    def reboot(row: InstanceRow) -> None:
        server_actions.begin("reboot", row.uuid, server_actions.system_context(row), {"type": "HARD"})

    return each(store, InstanceRow, due, reboot)


def _older(store: Store, kind: str, seconds: int) -> Any:
    table = OperationRow
    return table.state.in_(UNDER_WAY) & (table.kind == kind) & (table.taken_at < store.clock.now() - seconds)


def each(store: Store, table: Any, due: Any, act: Callable[[Any], Any]) -> str:
    """Each in a transaction of its own, if it is still due there; one that fails stops no other."""

    def closure(uuid: str) -> str | None:
        """Return the error of the previous attempt, if this one repeats an operation that has failed."""
        if row := table.get_or_none(due, table.uuid == uuid):
            act(row)
            match OperationRow.where("subject = ? ORDER BY id DESC LIMIT 2", uuid):
                case [new, old] if new.kind == old.kind and new.state in UNFINISHED and old.state == "failed":
                    return str(old.error)
        return None

    uuids, refused = store.read(lambda: [row.uuid for row in table.select(table.uuid).where(due)]), 0
    for uuid in uuids:
        try:
            if earlier_error := store.write(partial(closure, uuid)):
                note_failure(Conflict(f"server {uuid}: {earlier_error}"))
        except (ApiError, msgspec.ValidationError) as error:
            refused += 1
            note_failure(error)
            log.warning("skipping %s: %s", uuid, error)
    return f"{len(uuids)} due" + (f", {refused} refused: see the log" if refused else "")
