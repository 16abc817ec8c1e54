"""Attaches or detaches a share. A running server is restarted, because virtiofs needs shared memory from the start."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec.structs import replace

from nova0.controller.compute import shares
from nova0.controller.compute.operations.replacement import Replacement, ReplacementState
from nova0.controller.conductor.kinds import Rule, Task
from nova0.controller.conductor.operation import Failed
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.errors import Conflict, NotFound
from nova0.controller.servers import driver_support
from nova0.controller.volume.servers import replication
from nova0.objects import capabilities
from nova0.objects.states import TaskState, VmState

CHANGE = Task(
    name="changeShares",
    allowed=Rule(vm_states=frozenset({VmState.ACTIVE, VmState.STOPPED, VmState.ERROR, VmState.SHELVED_OFFLOADED})),
    state=TaskState.CHANGING_SHARES,
)


class ChangeShares(Replacement[ReplacementState]):
    kind = "change_shares"
    shown_as = CHANGE.name
    steps = ("begin", "power_off", "define", "switch", "start", "finish")
    survives_reboot = True

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        """Accept `attach` with the arguments of `shares.attached` or `detach` with a name or ID, and `restart`."""
        if "attach" in body:
            wanted = shares.attached(row.spec, row.project_id, **body["attach"])
            replication.check_spec(row, replace(row.spec, shares=wanted))
            if wanted[-1].host and row.host not in (None, wanted[-1].host):
                raise Conflict(
                    f"Share {wanted[-1].name} is on another host than the server. Have an administrator run `nova0 "
                    "migrate SERVER` to that host, or create a server with `nova0 launch --share SHARE`."
                )
            if row.host and not driver_support.drivers_of(row.host):  # Release 0.1.0 reports no capabilities.
                raise Conflict("The server's host does not support shares or nesting. Upgrade nova0 there.")
            for operation in capabilities.required(replace(row.spec, shares=wanted)):
                driver_support.require(row, operation)
        else:
            wanted = tuple(one for one in row.spec.shares if body["detach"] not in (one.id, one.name))
            if wanted == row.spec.shares:
                raise NotFound(f"Share {body['detach']:.80} is not attached to the server.")
        data: dict[str, Any] = {"spec": {"shares": msgspec.to_builtins(wanted)}}
        host = HostRow.one("host", row.host or "")
        if host is None or host.forced_down:  # The server must be able to give up a share before its evacuation.
            return data | {"skipped": ["power_off", "define", "start"]}
        if row.vm_state == VmState.ACTIVE and not body["restart"]:
            raise Conflict("The shares of a running server cannot change. Stop it first, or use --restart.")
        return data

    def switched(self, old: InstanceRow) -> None:
        for share in set(InstanceRow.known("uuid", self.uuid).spec.shares) - set(old.spec.shares):
            if why := shares.obstacle(share, self.uuid):
                raise Failed(f"share {share.name} {why}")

    def finished(self) -> None:
        if not self.state.skipped_steps:
            super().finished()
