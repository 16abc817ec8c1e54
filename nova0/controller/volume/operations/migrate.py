"""Migrate: the snapshots are copied to the target, oldest first, then the volume: as a copy too, or by the guest that
writes to it. Until the decision nothing of the source is changed, so there is nothing to undo but the target."""

from __future__ import annotations

import contextlib
import logging
import time
from dataclasses import replace
from typing import Any

import gevent
import msgspec

from nova0.controller.compute import server_actions
from nova0.controller.compute.operations.swap_volume import SWAP
from nova0.controller.conductor.base import (
    PROGRESS_EVERY_S,
    Commit,
    Done,
    Failed,
    FenceLost,
    HostSilent,
    RetryAfter,
)
from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.errors import ApiError
from nova0.controller.notifications import volumes as notifications
from nova0.controller.volume import snapshots, work
from nova0.controller.volume.migration import holds, targets
from nova0.controller.volume.operations.base import ASK_S, VolumeOperation
from nova0.controller.volume.orders import on_the_wire
from nova0.controller.volume.servers import exports
from nova0.controller.volume.tables import VolumeExportRow, VolumeRow
from nova0.mesh.errors import FileIncomplete

log = logging.getLogger(__name__)
SWAP_LOOK_S = 0.5


class Migrate(VolumeOperation):
    """In `data`: `target`; `mirrored_by`, a server or None; `parts`, each a snapshot (None: the volume itself), its
    size, and the id of its copy; `done`, how many of them are there."""

    kind = holds.KIND
    action = "migrate volume"
    steps = ("order", "close", "export", "send", "keep", "size", "swap", "await_swap", "decide", "settle")

    def order(self) -> Done:
        def parts() -> list[list[Any]]:
            found = [[one.id, one.size_gb, new_id()] for one in snapshots.of_volume(self.uuid)]
            return found if self.data["mirrored_by"] else [*found, [None, self.stored().size_gb, new_id()]]

        def commit() -> None:
            self.raise_generation()
            if not self.data["mirrored_by"]:
                exports.withdraw(VolumeExportRow.volume_id == self.uuid)

        self.data |= {"parts": self.context.store.read(parts), "done": 0}
        return Done(commit=commit, next=self._next() if self.data["mirrored_by"] else "close")

    def close(self) -> Done | RetryAfter:
        """No write of a guest that was thought to be off comes after the copy."""
        return self.call_step(lambda: None, "set_exports", ())

    def export(self) -> Done | RetryAfter:
        snapshot_id, _, copy_id = self._part()
        self._show("reading", 0)
        return self.call_step(lambda: None, "make_copy", copy_id, "qcow2", snapshot_id)

    def send(self) -> Done | RetryAfter:
        """Its end raises the target's generation: no call that is late writes this part over the next."""
        _, size_gb, copy_id = self._part()
        try:
            offer = self.tell("offer_copy", copy_id, self._target().host)
            self._ask_target("take_copy", copy_id, offer, True, size_gb=size_gb)
        except (HostSilent, FileIncomplete) as error:
            self.next_round()
            return self.later(error)
        raised = VolumeRow.update(generation=VolumeRow.generation + 1).where(VolumeRow.id == self.data["target"])
        return Done(commit=raised.execute)

    def keep(self) -> Done | RetryAfter:
        snapshot_id, _, copy_id = self._part()
        try:
            if snapshot_id:
                self._ask_target("snapshot", snapshot_id)
            self.tell("drop_copy", copy_id)
        except HostSilent as error:
            return self.later(error)
        self.data["done"] += 1
        self.next_round()
        return Done(next=self._next())

    def size(self) -> Done | RetryAfter:
        """Something for the guest to mirror to."""
        try:
            if self.data["parts"]:
                self._ask_target("extend")
            else:
                self._ask_target("create", None, None, self.key())
        except HostSilent as error:
            return self.later(error)
        return Done()

    def swap(self) -> Done:
        """That operation decides, if anything does."""

        def commit() -> None:
            server = InstanceRow.one("uuid", self.data["mirrored_by"])
            if server is None or server.deleted_at is not None:
                raise Failed("The volume's server was deleted during the migration: migrate the volume again.")
            context = replace(server_actions.system_context(server), request_id=self.row.request_id)
            wanted = {"volume_id": self.uuid, "target": self.data["target"]}
            server_actions.begin_task(SWAP.name, SWAP, server.uuid, context, wanted)

        return Done(commit=commit)

    def await_swap(self) -> Done | RetryAfter:
        def found() -> tuple[bool, str | None]:
            condition = f"subject = ? AND kind = ? AND state IN {UNFINISHED}"
            swaps = OperationRow.where(condition, self.data["mirrored_by"], SWAP.name)
            return any(one.data["volume_id"] == self.uuid for one in swaps), self.stored().migration_status

        under_way, status = self.context.store.read(found)
        if under_way:
            return RetryAfter(seconds=SWAP_LOOK_S, at_work=True)
        if status != "completing":
            raise Failed(
                f"The server could not mirror the volume: see `openstack server event list {self.data['mirrored_by']}`."
            )
        return Done(next="settle")

    def decide(self) -> Done:
        return Done(commit=lambda: targets.decide(self.uuid, self.data["target"]))

    def settle(self) -> Done:
        """The new place hears that it is the volume before the old one is deleted, which waits for that."""
        context = self.context
        exports.pay(context.store, context.bus, context.liveness.is_down, [self.uuid])

        def commit() -> None:
            targets.end(self.row)
            if row := self.about(self.row):
                notifications.add("volume.retype" if self.data["retype"] else f"{self.kind}.end", row)

        return Done(commit=commit)

    def gave_up(self, error: Exception) -> Commit:
        return super().gave_up(Failed(error.message) if isinstance(error, ApiError) else error)

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        volume, left = VolumeRow.one("id", row.subject), row.data.get("parts", [])[row.data.get("done", 0) :]
        if volume and volume.host and left:
            work.drop_copy_later(row, volume, left[0][2])
        targets.end(row)
        super().abandoned(row)

    def progress(self, value: Any) -> None:
        percent = value.get("percent") if isinstance(value, dict) else None
        if isinstance(percent, int) and 0 <= percent <= 100:
            if percent > self.data.get("sent", 0):
                self.data["sent"] = percent
                self.data.pop("silent_since", None)
            if percent == 100 or time.monotonic() - self._progress_at > PROGRESS_EVERY_S:
                self._progress_at = time.monotonic()
                gevent.spawn(self._show, "sending" if percent < 100 else "writing", percent)

    def _show(self, doing: str, percent: int) -> None:
        done, parts = self.data["done"], self.data["parts"]
        what = f"snapshot {done + 1}" if done < len(parts) and parts[done][0] else "the volume"
        with contextlib.suppress(FenceLost, StoreUnavailable):  # the step finds that out, too
            self.write(lambda: targets.show_progress(self.data["target"], f"{doing} {what}", percent))

    def _part(self) -> tuple[str | None, int, str]:
        return tuple(self.data["parts"][self.data["done"]])

    def _next(self) -> str:
        self.data["sent"] = 0
        if self.data["done"] < len(self.data["parts"]):
            return "export"
        return "size" if self.data["mirrored_by"] else "decide"

    def _target(self) -> VolumeRow:
        row = self.context.store.read(lambda: VolumeRow.one("id", self.data["target"]))
        if row is None or row.status != "creating":
            raise Failed("The copy in the destination pool was deleted or lost during the migration.")
        return row

    def _ask_target(self, method: str, *args: Any, **changes: int) -> None:
        row = self._target()
        volume = msgspec.structs.replace(on_the_wire(row), **changes)
        self.ask(row.host or "", method, volume, *args, on_progress=self.progress, timeout_s=ASK_S)
