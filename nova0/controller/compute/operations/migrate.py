"""Cold migration: a resize to the same flavor on another host."""

from __future__ import annotations

from typing import Any

from nova0.controller.compute.operations.resize import MOVABLE, Resize
from nova0.controller.conductor.kinds import ServerAction, Task
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import BadRequest, Forbidden
from nova0.objects.states import TaskState


class Migrate(Resize):
    kind = "migrate"
    notified_as = "resize"
    actions = (
        ServerAction(
            name="migrate", task=Task(name="migrate", allowed=MOVABLE, state=TaskState.RESIZE_PREP), needs="manager"
        ),
    )

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        host = (body or {}).get("host")
        if host and not context.is_admin:
            raise Forbidden("Policy doesn't allow os_compute_api:os-migrate-server:migrate:host to be performed.")
        cls.check_host(host)
        if host == row.host:
            raise BadRequest(f"host: the server is on {host} already.")
        cls.check_snapshot_targets(row, host)
        return cls.recorded(row, context, "migration", row.spec.flavor) | {"host": host, "avoid": [row.host]}
