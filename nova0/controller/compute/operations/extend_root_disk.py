"""Enlarges a server's local root disk in place, also while the guest runs.

The size is stored in the server's own copy of its flavor, from which moves, rebuilds and backups take it. It is stored
before the host is called, because a disk that is larger than its flavor could not be migrated.
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from nova0.controller.compute import custom_flavors
from nova0.controller.conductor.kinds import Task, on_a_host
from nova0.controller.conductor.operation import Commit, Done, Failed, ServerOperation, finish_action, set_instance
from nova0.controller.conductor.state import State
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.store import Topic, notify
from nova0.controller.errors import BadRequest, Unimplemented
from nova0.controller.hosts import deferred_calls
from nova0.controller.scheduler.hosts import claims, overcommit
from nova0.controller.scheduler.hosts.host_view import Taken
from nova0.controller.scheduler.request import taken_by
from nova0.controller.servers import driver_support
from nova0.objects.errors import DriverError, InstanceNotFound, NoSpace, NotSupported
from nova0.objects.states import TaskState, VmState

EXTEND = Task(
    name="extend_root_disk",
    allowed=on_a_host(VmState.ACTIVE, VmState.PAUSED, VmState.STOPPED),
    state=TaskState.EXTENDING_ROOT_DISK,
)


class ExtendRootDiskState(State, kw_only=True):
    size_gb: int
    previous_gb: int


class ExtendRootDisk(ServerOperation[ExtendRootDiskState]):
    kind = EXTEND.name
    steps = ("reserve", "extend")
    survives_reboot = True

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: int) -> dict[str, Any]:
        """Accept the new size in GiB."""
        if row.spec.root_volume or body <= row.spec.flavor.root_gb:
            raise BadRequest(f"Instance {row.uuid} has no local root disk that is smaller than {body} GiB.")
        if driver_support.driver_of(row) is None:
            raise Unimplemented(f"The host of instance {row.uuid} needs an upgrade of nova0 to extend a root disk.")
        custom_flavors.check_root_size(context, body)
        return {"size_gb": body, "previous_gb": row.spec.flavor.root_gb}

    def reserve(self) -> Done:
        host = self.placed()[1]
        limit_gb, remedy = 0.0, ""
        for view in (one for one in self.context.scheduler.views() if one.host == host):
            more = Taken(disk_gb=self.state.size_gb - self.state.previous_gb)
            limit_gb, remedy = view.limits["disk_gb"], overcommit.remedy(view, more)
        return Done(commit=lambda: self._record(self.state.size_gb, limit_gb, remedy))

    def extend(self) -> Done:
        row, host = self.placed()
        self.compute(host).extend_root_disk(self.uuid, row.spec.disk, self.state.size_gb)

        def commit() -> None:
            set_instance(self.uuid, task_state=None)
            finish_action(self)

        return Done(commit=commit)

    def gave_up(self, error: Exception) -> Commit:
        """Restore the size if the host has refused. Otherwise the disk may have grown, so the call is deferred."""

        def commit() -> None:
            row = InstanceRow.known("uuid", self.uuid)
            if isinstance(error, DriverError | InstanceNotFound | NoSpace | NotSupported):
                self._record(self.state.previous_gb)
            elif row.host and row.spec.flavor.root_gb == self.state.size_gb:
                deferred_calls.enqueue(row.host).extend_root_disk(self.uuid, row.spec.disk, self.state.size_gb)
            set_instance(self.uuid, task_state=None)

        return commit

    def _record(self, size_gb: int, limit_gb: float = 0, remedy: str = "") -> None:
        """Store the size with the server and in its allocation, inside a transaction."""
        row = InstanceRow.known("uuid", self.uuid)
        flavor = replace(row.spec.flavor, root_gb=size_gb)
        try:
            claims.resize_disk(self.uuid, taken_by(flavor).disk_gb, limit_gb)
        except claims.ClaimLost:
            message = f"the server's host does not have the capacity for a root disk of {size_gb} GiB{remedy}"
            raise Failed(message) from None
        set_instance(self.uuid, spec=replace(row.spec, flavor=flavor))
        notify(Topic.HOSTS, row.host or "")
