"""Whether something may be asked of a server now, and the refusals in Nova's words.

`check` is called inside the same transaction that writes the new task state, so of two racing actions only one passes.
"""

from __future__ import annotations

from nova0.controller.conductor.kinds import ANY, Rule
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.errors import Conflict
from nova0.controller.servers import instances
from nova0.objects.states import VmState

MOST_NAMED = 5  # hosts in a refusal
UPDATE = Rule(task_states=ANY, must_have_launched=False)
UPDATE_METADATA = Rule(
    vm_states=frozenset({VmState.ACTIVE, VmState.PAUSED, VmState.SUSPENDED, VmState.STOPPED}), task_states=ANY
)
CONSOLES = Rule(task_states=ANY, lock_blocks=False, must_have_launched=False, must_have_host=True)


class Outdated(Conflict):
    """A feature needs a newer release on some hosts."""

    def __init__(self, feature: str, hosts: list[str]) -> None:
        super().__init__(
            f"{feature} is unavailable until these hosts are upgraded: {', '.join(sorted(hosts)[:MOST_NAMED])}. See "
            "`nova0 status`. Hosts that are forced down are ignored."
        )


def check(action: str, rule: Rule, row: InstanceRow, context: RequestContext) -> None:
    """Raises Conflict with Nova's text when what `action` names may not begin now."""
    if rule.lock_blocks and row.locked_by and not context.is_admin:
        raise Conflict(f"Instance {row.uuid} is locked")
    if rule.must_have_launched and row.vm_state == VmState.STOPPED and instances.is_spare(row):
        raise Conflict(
            f"Cannot '{action}' instance {row.uuid}: it is a spare in the warm pool. Create an instant server to use it"
        )
    if rule.vm_states is not ANY and row.vm_state not in rule.vm_states:
        raise Conflict(f"Cannot '{action}' instance {row.uuid} while it is in vm_state {row.vm_state}")
    if rule.task_states is not ANY and row.task_state not in rule.task_states:
        raise Conflict(f"Cannot '{action}' instance {row.uuid} while it is in task_state {row.task_state}")
    if rule.must_have_launched and row.launched_at is None:
        raise Conflict(f"Cannot '{action}' instance {row.uuid}: it never started. Delete it and create a new one")
    if rule.must_have_host and not row.host:
        raise Conflict(f"Instance {row.uuid} is not ready")


def all_hosts_have(service_version: int, feature: str) -> None:
    """Raises Conflict while a host that is not forced down has last reported less. An index finds them, so there is no
    cache of the least version to go stale."""
    rows = HostRow.select(HostRow.host).where(HostRow.service_version < service_version, ~HostRow.forced_down)
    if old := [row.host for row in rows.limit(MOST_NAMED)]:
        raise Outdated(feature, old)
