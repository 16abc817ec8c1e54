"""Fetches the snapshot of a server in a cell into this cloud's Image service, so that every site can boot it."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from nova0.controller.cells.parent import images, operation
from nova0.controller.cells.parent.client import CellRefusal, CellUnreachable, Link
from nova0.controller.cells.tables import CellRow
from nova0.controller.conductor import queue
from nova0.controller.conductor.base import Commit, Done, Failed, Operation, RetryAfter, Wait
from nova0.controller.conductor.state import State
from nova0.controller.context import RequestContext
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import ApiError
from nova0.controller.image import catalogue
from nova0.objects import fields
from nova0.objects.image import ImageRef

POLL_INTERVAL_S = 1.0


class SnapshotState(State):
    cell: str
    project_id: str  # The server's project owns the cell's image.
    source_id: str


class _Source(msgspec.Struct):
    """The cell's image, as its Image API shows it."""

    status: fields.Word
    size: fields.Size | None = None
    disk_format: fields.Word | None = None
    os_hash_value: fields.Sha512 | None = None


class CellSnapshot(Operation[SnapshotState]):
    kind = "cell_snapshot"
    subject_kind = "image"
    steps = ("fetch", "delete_source")

    @classmethod
    def begin(cls, context: RequestContext, image_id: str, state: SnapshotState) -> None:
        """Record the operation for a queued image. Call it inside a transaction."""
        queue.add(cls, context, image_id, state)

    def fetch(self) -> Done | RetryAfter | Wait:
        store, state = self.context.store, self.state
        image, cell = store.read(lambda: (ImageRow.one("id", self.uuid), CellRow.one("name", state.cell)))
        if cell is None:
            raise Failed(f"cell {state.cell} was removed")
        if image is None or image.status != "queued":
            return Done()
        path, actor = f"/image/v2/images/{state.source_id}", operation.actor_of(self, state.project_id)
        try:
            with operation.calling(self, state.cell) as link:
                found = link.call("GET", path, None, _Source, actor)
                if found.status != "active":
                    return RetryAfter(seconds=POLL_INTERVAL_S)
                source = ImageRef(
                    id=state.source_id,
                    name="",
                    size=found.size or 0,
                    sha512=found.os_hash_value or "",
                    disk_format=found.disk_format or "",
                )
                state_dir = self.context.state_dir
                images.fetch(link, store, state_dir, self.uuid, source=source, path=f"{path}/file", actor=actor)
        except CellUnreachable:
            return operation.after_outage(self, state.cell)
        return Done()

    def delete_source(self) -> Done | RetryAfter | Wait:
        if self.context.store.read(lambda: CellRow.one("name", self.state.cell)):
            try:
                with operation.calling(self, self.state.cell) as link, suppress(CellRefusal):
                    self._delete(link)
            except CellUnreachable:
                return operation.after_outage(self, self.state.cell)
        return Done()

    def gave_up(self, error: Exception) -> Commit:
        """Delete both images, as a snapshot that fails on a host deletes its image."""
        with suppress(ApiError):
            self._delete(Link.to(self.state.cell, self.context.store, self.context.state_dir))
        return lambda: None

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        if not catalogue.ref(row.subject):
            catalogue.delete(row.subject)

    def _delete(self, link: Link) -> None:
        actor = operation.actor_of(self, self.state.project_id)
        link.checked(link.request("DELETE", f"/image/v2/images/{self.state.source_id}", actor=actor))
