"""Offload: a shelved server leaves its host. It keeps its ports, addresses and quota."""

from __future__ import annotations

from typing import Any

from nova0.controller.compute import migrations, start_permission
from nova0.controller.compute.operations.staged import StagedOperation, StagedState
from nova0.controller.conductor import instance_actions
from nova0.controller.conductor.kinds import ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import Done, set_instance
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import Conflict
from nova0.controller.hosts import deferred_calls
from nova0.controller.image import catalogue
from nova0.controller.network import facade as networks
from nova0.controller.scheduler.hosts import claims
from nova0.objects.states import TaskState, VmState

OFFLOAD = Task(name="shelveOffload", allowed=on_a_host(VmState.SHELVED), state=TaskState.SHELVING_OFFLOADING)


class ShelveOffload(StagedOperation[StagedState]):
    kind = "shelve_offload"
    shown_as = "shelveOffload"
    steps = ("begin", "release", "finish")
    actions = (ServerAction(name="shelveOffload", task=OFFLOAD, needs="admin"),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        _check_image(row)
        return {}

    def release(self) -> Done:
        def commit() -> None:
            row, host = InstanceRow.known("uuid", self.uuid), self.source
            _check_image(row)
            deferred_calls.enqueue(host).drop_disk(self.uuid, row.generation, row.spec.disk)
            claims.free(self.uuid)
            networks.bind(self.uuid, None)
            start_permission.withdraw(self.uuid)
            instance_actions.happened_on(self.uuid, host)
            set_instance(self.uuid, host=None, node=None, availability_zone=None)
            migrations.leave(self.uuid, host, self.context.scheduler)

        return Done(commit=commit, no_return=True)

    def finished(self) -> None:
        self.rest(VmState.SHELVED_OFFLOADED)


def _check_image(row: InstanceRow) -> None:
    if not row.spec.root_volume and not catalogue.ref(row.shelved_image_id or ""):
        raise Conflict(
            f"Image {row.shelved_image_id} is not active, so the host has the only copy of the disk: unshelve the "
            "server."
        )
