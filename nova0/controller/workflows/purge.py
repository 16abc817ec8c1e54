"""Deletes everything that some projects own, including locked and protected resources."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import ClassVar

from nova0.controller import ownership
from nova0.controller.auth import expiry as times
from nova0.controller.caller import Caller
from nova0.controller.cells.parent import projects as cell_projects
from nova0.controller.cells.parent.client import CellUnreachable
from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.conductor.workflow import Progress, Workflow
from nova0.controller.errors import NotFound
from nova0.controller.identity.service import projects, users
from nova0.controller.network.service import default_network
from nova0.controller.specs import registry
from nova0.controller.specs.model import Owned
from nova0.objects.fields import one_line

DELETION_TIMEOUT_S = 120.0
CELL_POLL_INTERVAL_S = 0.25
RETRY_INTERVAL_S = 5.0


class PurgeState(Progress, kw_only=True):
    project_ids: list[str]
    user_ids: list[str] = []
    handled: set[str] = set()  # The IDs that the current stage has processed.
    retried_at_s: float = 0.0  # This was the value of `waited_s` when the failed deletions were last repeated.


class Empty(Workflow[PurgeState]):
    """Deletes the resources of the projects here and in the cells. A cell runs this workflow for its parent."""

    kind = "empty"
    steps: ClassVar[tuple[str, ...]] = ("delete_resources", "delete_in_cells")

    def delete_resources(self) -> Done | RetryAfter:
        return self.in_slices(self._delete_resources())

    def delete_in_cells(self) -> Done | RetryAfter:
        """Wait for each cell, also for one that has become unreachable. An administrator can cancel the wait."""
        services, waiting, pause_s = self.caller.services, [], CELL_POLL_INTERVAL_S
        for cell, projects_there in cell_projects.by_cell(services, self.state.project_ids).items():
            try:
                progress = cell_projects.purge(services, cell, projects_there, self.row.uuid)
            except CellUnreachable:
                waiting.append(f"the unreachable cell {cell}")
                pause_s = RETRY_INTERVAL_S
                continue
            if progress.error:
                raise Failed(f"cell {cell}: {one_line(progress.error)}")
            if not progress.is_finished:
                waiting.append(f"cell {cell}")
        if not waiting:
            return Done()
        self.state.stage = f"waiting for {waiting[0]}"
        return RetryAfter(seconds=pause_s, at_work=True, commit=lambda: self.publish(self.row))

    def _delete_resources(self) -> Iterator[bool]:
        """Check every kind in each slice, because an upgrade or a user may have added to an earlier one."""
        store, kinds = self.context.store, [kind for kind in ownership.kinds() if kind.delete]
        self.state.total = len(kinds)
        for number, kind in enumerate(kinds):
            while ids := store.read(partial(ownership.ids, kind, self.state.project_ids)):
                self.state.done = number
                if not self.state.handled.issuperset(ids) or self.state.stage != kind.name:
                    yield from self._each(kind.name, ids, registry.resolve(kind.delete))
                elif self.state.waited_s > DELETION_TIMEOUT_S:
                    raise Failed(f"{len(ids)} {kind.name} have not been deleted yet: check their hosts and try again")
                else:
                    self._retry_failed(kind)
                    yield False
        self.state.done = len(kinds)
        for id in self.state.project_ids:
            store.write(partial(ownership.delete_dependents, id, is_reset=True))

    def _retry_failed(self, kind: Owned) -> None:
        """Repeat failed deletions at intervals. After a promotion, hosts refuse them until the database is accepted."""
        if abs(self.state.waited_s - self.state.retried_at_s) < RETRY_INTERVAL_S:
            return
        self.state.retried_at_s = self.state.waited_s
        for id in self.context.store.read(partial(ownership.idle_ids, kind, self.state.project_ids)):
            with suppress(NotFound):
                registry.resolve(kind.delete)(self.caller, id)

    def _each(self, stage: str, ids: list[str], action: Callable[[Caller, str], object]) -> Iterator[bool]:
        if self.state.stage != stage:
            self.state.stage, self.state.handled = stage, set()
        for id in ids:
            if id not in self.state.handled:
                with suppress(NotFound):
                    action(self.caller, id)
                self.state.handled.add(id)
                yield True


class Reset(Empty):
    """Empties the projects and gives each a new default network."""

    kind = "reset"
    steps = (*Empty.steps, "create_networks")

    def create_networks(self) -> Done | RetryAfter:
        return self.in_slices(self._each("creating networks", self.state.project_ids, default_network.ensure))


class Purge(Empty):
    """Deletes the projects and the users as well. They expire first, so that nobody creates resources meanwhile."""

    kind = "purge"
    steps = ("expire_accounts", *Empty.steps, "delete_accounts")

    def expire_accounts(self) -> Done | RetryAfter:
        def expire(caller: Caller, id: str) -> None:
            extra = {times.EXPIRES_AT: times.written(0)}
            if id in self.state.user_ids:
                users.update(caller, id, users.UserAttributes(extra=extra))
            else:
                projects.update(caller, id, projects.ProjectAttributes(extra=extra))

        return self.in_slices(self._each("expiring accounts", self.state.user_ids + self.state.project_ids, expire))

    def delete_accounts(self) -> Done | RetryAfter:
        def delete(caller: Caller, id: str) -> None:
            if id in self.state.user_ids:
                users.delete(caller, id)
            else:
                projects.delete(caller, id)

        return self.in_slices(self._each("accounts", self.state.project_ids + self.state.user_ids, delete))

    def failure(self, error: Exception) -> str:
        return f"{super().failure(error).rstrip('.')}. The accounts of {self.state.label} may have expired already"
