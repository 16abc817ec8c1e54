"""What becomes of servers at their own expiry time, and at their project's.

Both stop it, which can be taken back. Only its own deletes it, a while later and by the slow clock: a clock of the day
that is wrong shall destroy nothing.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.auth import expiry as times
from nova0.controller.compute import timeouts
from nova0.controller.compute.operations import soft_delete
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.slow_clock import SlowClock
from nova0.controller.db.store import Store
from nova0.controller.servers import server_actions
from nova0.objects.states import PowerState, VmState

declare(
    [
        cfg.IntOpt(
            "delete_expired_after",
            default=3600,
            min=-1,
            help="Seconds between stopping an expired server and deleting it. The expiry time can be extended during "
            "this period. -1: never delete. See docs/how-to/teaching.md.",
        )
    ]
)

_TOWARDS_OFF: dict[str, str] = {  # of the states in which a guest may run
    VmState.ACTIVE: "os-stop",
    VmState.ERROR: "os-stop",
    VmState.RESCUED: "unrescue",
    VmState.RESIZED: "confirmResize",
}


def stop(store: Store, alive: Collection[str]) -> str:
    """Those that run on these hosts. Returns what was done, for people."""
    table = InstanceRow
    marked = ProjectRow.select(ProjectRow.id, ProjectRow.extra).where(ProjectRow.extra.cast("TEXT").contains("expires"))
    projects = store.read(lambda: [row.id for row in marked if times.has_passed(row.extra)])
    runs = _idle() & table.vm_state.in_(list(_TOWARDS_OFF)) & (table.power_state == PowerState.RUNNING)

    def act(row: InstanceRow) -> None:
        project = ProjectRow.one("id", row.project_id)
        if row.host in alive and (times.has_passed(row.metadata) or (project and times.has_passed(project.extra))):
            server_actions.begin(_TOWARDS_OFF[row.vm_state], row.uuid, server_actions.system_context(row))

    return timeouts.each(store, table, runs & (_expired(now()) | table.project_id.in_(projects)), act)


def delete(store: Store, clock: SlowClock) -> str:
    """As a user's delete would, so not those that are locked. Returns what was done, for people."""
    table, after_s = InstanceRow, CONF.delete_expired_after
    deletable = _idle() & table.locked_by.is_null() & (table.vm_state != VmState.SOFT_DELETED)
    if after_s < 0 or not store.read(table.select().where(deletable, _expired(now() - after_s)).exists):
        return "0 due"  # and an idle cloud writes nothing
    cutoff = store.write(clock.now) - after_s

    def act(row: InstanceRow) -> None:
        if times.has_passed(row.metadata, cutoff):
            soft_delete.delete(row.uuid, server_actions.system_context(row))

    return timeouts.each(store, table, deletable & _expired(cutoff), act)


def _idle() -> Any:
    return InstanceRow.deleted_at.is_null() & InstanceRow.task_state.is_null()


def _expired(moment: float) -> Any:
    return InstanceRow.metadata.has_between(times.EXPIRES_AT, "0", times.written(moment))
