"""Migrates a server and its local volumes to one host."""

from __future__ import annotations

from collections.abc import Iterator

from nova0.controller.compute.service import host_dependencies
from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.errors import ApiError
from nova0.controller.servers import instances
from nova0.controller.volume.tables import VolumeRow
from nova0.controller.workflows.relocation import Relocation, RelocationState
from nova0.objects.states import VmState


class MigrationState(RelocationState, kw_only=True):
    server_id: str
    host: str | None = None
    cold: bool = False


class MigrateServer(Relocation[MigrationState]):
    """A move that has begun is finished even if the workflow is cancelled, so that no server is left stopped."""

    kind = "migrate-server"
    steps = ("check", "move", "report")
    undo = {"move": "finish_move"}

    def check(self) -> Done:
        state, store = self.state, self.context.store
        try:
            server = store.read(lambda: instances.get(state.server_id, self.caller.context))
            ids = [one.id for one in host_dependencies.of_server(self.caller, server.uuid) if one.kind == "volume"]
            volumes = store.read(lambda: [row for id in ids if (row := VolumeRow.one("id", id))])
            is_live = not state.cold and server.vm_state != VmState.STOPPED
            state.plan = self.checked_plan(server, volumes, host=state.host, is_live=is_live)
        except (ApiError, Failed) as error:
            raise Failed(f"{state.label} was not moved: {error.message.rstrip('.')}. Nothing was changed") from None
        state.total = 1 + len(volumes)
        return Done()

    def move(self) -> Done | RetryAfter:
        return self.in_slices(self._move())

    def _move(self) -> Iterator[bool]:
        while plan := self.state.plan:
            is_finished = self.advance_plan(plan)
            self.state.done = sum(bool(one.outcome) for one in (plan.server, *plan.volumes))
            if not is_finished:
                yield False

    def finish_move(self) -> Done | RetryAfter:
        return self.move() if self.state.plan and self.has_begun(self.state.server_id) else Done()

    def report(self) -> Done:
        if any(one.error for one in self.state.results):
            raise Failed(f"the migration of {self.state.label} is incomplete")
        return Done()
