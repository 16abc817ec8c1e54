"""Restores a new server or volume from staged files, and removes all parts of it after a failure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeVar

from nova0.controller.compute.hosts import outdated_servers
from nova0.controller.compute.operations.recover import Recover
from nova0.controller.conductor import instance_actions
from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.conductor.operation import set_instance
from nova0.controller.conductor.workflow import Progress, Workflow
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.servers import server_actions
from nova0.controller.volume import attachments, volumes
from nova0.controller.volume.operations.recover import RecoverVolume
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow

POLL_INTERVAL_S = 0.25
REMOVAL_TIMEOUT_S = 60.0  # The deletions continue after this time, but the workflow no longer waits for them.


class RestoreCopyState(Progress, kw_only=True):
    server_id: str = ""  # It is empty if only a volume is restored.
    disk_format: str = ""
    volume_ids: list[str]
    lasting_volume_ids: list[str] = []  # These volumes outlive the server once the copy is complete.
    removing_since: float | None = None


StateT = TypeVar("StateT", bound=RestoreCopyState)


class CopyWorkflow(Workflow[StateT]):
    """Fills the rows that `copy_rows` has created: first the volumes, and then the server."""

    undo = {"await_volumes": "remove"}
    starts_server = False

    def await_volumes(self) -> Done | RetryAfter:
        state = self.state
        is_done = [self._has_succeeded(id, RecoverVolume.kind) for id in state.volume_ids]
        if not all(is_done):
            return RetryAfter(seconds=POLL_INTERVAL_S)
        if not state.server_id:
            return Done(next="finish")
        state.stage = "restoring the server"

        def commit() -> None:
            row = self.server()
            data = Recover.data_for(row, state.disk_format, self.starts_server)
            instance_actions.begin(Recover.kind, row.uuid, admin_context(row, self.row.request_id), data)

        return Done(commit=commit)

    def await_server(self) -> Done | RetryAfter:
        is_done = self._has_succeeded(self.state.server_id, Recover.kind)
        return Done() if is_done else RetryAfter(seconds=POLL_INTERVAL_S)

    def remove(self) -> Done | RetryAfter:
        """Delete the server and the volumes, and wait until they are gone."""
        state, store = self.state, self.context.store
        if not self.starts_server and store.read(lambda: outdated_servers.is_marked(state.server_id)):
            return Done()  # The database was restored, so the copy may be complete and in use.
        if state.removing_since is None:
            self.write(lambda: discard([state.server_id], state.volume_ids))
            state.stage, state.removing_since = "removing the copy", store.clock.now()

        def remains() -> bool:
            return bool(_live_server(state.server_id)) or any(VolumeRow.one("id", id) for id in state.volume_ids)

        if store.read(remains) and store.clock.now() - state.removing_since < REMOVAL_TIMEOUT_S:
            return RetryAfter(seconds=POLL_INTERVAL_S)
        return Done()

    def server(self) -> InstanceRow:
        """Return the new server inside a transaction. Raise Failed if somebody has deleted it."""
        row = _live_server(self.state.server_id)
        if row is None or any(one.kind == "delete" for one in server_actions.unfinished(row.uuid)):
            raise Failed("the copy was deleted before it was complete")
        return row

    def _has_succeeded(self, subject: str, kind: str) -> bool:
        """Return False while an operation is running. Raise Failed if it has failed."""
        [operation] = self.context.store.read(lambda: OperationRow.where("subject = ? AND kind = ?", subject, kind))
        if operation.state not in (*UNFINISHED, "done"):
            raise Failed(operation.error or operation.state)
        return operation.state == "done"


class RestoreCopy(CopyWorkflow[RestoreCopyState]):
    """Leaves a stopped server with its volumes, or an available volume."""

    kind = "restore-copy"
    steps = ("await_volumes", "await_server", "finish")

    def finish(self) -> Done:
        def commit() -> None:
            if self.state.server_id:
                set_instance(self.server().uuid, launched_at=now())
            for id in self.state.lasting_volume_ids:
                VolumeAttachmentRow.change({"volume_id": id}, delete_on_termination=False)

        return Done(commit=commit, no_return=True)


def admin_context(owned: InstanceRow | VolumeRow, request_id: str = "") -> RequestContext:
    """Return a context that acts as an administrator for the owner of a server or a volume."""
    return RequestContext(
        request_id=request_id or f"req-{new_id()}",
        user_id=owned.user_id,
        project_id=owned.project_id,
        roles=frozenset({"admin"}),
    )


def discard(server_ids: Iterable[str], volume_ids: Iterable[str]) -> None:
    """Begin to delete those of these copies that still exist, inside a transaction."""
    for id in volume_ids:
        if (volume := VolumeRow.one("id", id)) is None:
            continue
        attached = attachments.of_volume(id)
        if attached and volume.status == attachments.resting_status(id):
            continue  # A guest may have the volume open, so it is deleted with its server.
        for one in attached:
            attachments.remove(one.id)
        volumes.delete(volume, admin_context(volume), cascade=True, force=True)
    for id in server_ids:
        if server := _live_server(id):
            server_actions.begin("forceDelete", id, admin_context(server))


def _live_server(id: str) -> InstanceRow | None:
    row = InstanceRow.one("uuid", id)
    return row if row and row.deleted_at is None else None
