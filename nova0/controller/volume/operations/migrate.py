"""Migrate: the snapshots are copied to the target, oldest first, then the volume: as a copy too, or by the guest that
writes to it. Until the decision nothing of the source is changed, so there is nothing to undo but the target."""

from __future__ import annotations

import contextlib
import logging
import time
from dataclasses import replace
from typing import Any, NamedTuple

import gevent
import msgspec
from msgspec import field

from nova0.controller.conductor.base import PROGRESS_EVERY_S, Commit, Done, Failed, FenceLost, HostSilent, RetryAfter
from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.errors import ApiError
from nova0.controller.servers import server_actions
from nova0.controller.volume import notifications, snapshots, work
from nova0.controller.volume.migration import holds, targets
from nova0.controller.volume.migration.swap_task import SWAP
from nova0.controller.volume.operations.base import ASK_S, VolumeOperation, VolumeState
from nova0.controller.volume.orders import on_the_wire
from nova0.controller.volume.servers import exports
from nova0.controller.volume.tables import VolumeExportRow, VolumeRow
from nova0.mesh.errors import FileIncomplete
from nova0.objects.volume import Volume
from nova0.rpcapi.volume import VolumeAPI

log = logging.getLogger(__name__)
SWAP_LOOK_S = 0.5


class Part(NamedTuple):
    """A snapshot that is copied to the destination, or the volume itself if `snapshot_id` is None."""

    snapshot_id: str | None
    size_gb: int
    copy_id: str


class MigrateState(VolumeState, kw_only=True):
    target: str  # The ID of the destination volume.
    mirrored_by: str | None  # The server whose guest mirrors the volume.
    retype: bool = False
    parts: list[Part] = field(default_factory=list)
    parts_done: int = field(name="done", default=0)
    percent_sent: int = field(name="sent", default=0)  # Of the current part.


class Migrate(VolumeOperation[MigrateState]):
    kind = holds.KIND
    action = "migrate volume"
    steps = ("order", "close", "export", "send", "keep", "size", "swap", "await_swap", "decide", "settle")

    def order(self) -> Done:
        def parts() -> list[Part]:
            found = [Part(one.id, one.size_gb, new_id()) for one in snapshots.of_volume(self.uuid)]
            found.sort(key=lambda one: one.size_gb)  # The copy cannot shrink, and a wrong clock changes the order.
            return found if self.state.mirrored_by else [*found, Part(None, self.stored().size_gb, new_id())]

        def commit() -> None:
            self.raise_generation()
            if not self.state.mirrored_by:
                exports.withdraw(VolumeExportRow.volume_id == self.uuid)

        self.state.parts, self.state.parts_done = self.context.store.read(parts), 0
        return Done(commit=commit, next=self._next() if self.state.mirrored_by else "close")

    def close(self) -> Done | RetryAfter:
        """No write of a guest that was thought to be off comes after the copy."""
        return self.call_step(lambda: None, VolumeAPI.set_exports, ())

    def export(self) -> Done | RetryAfter:
        snapshot_id, _, copy_id = self._part()
        self._show("reading", 0)
        return self.call_step(lambda: None, VolumeAPI.make_copy, copy_id, "qcow2", snapshot_id)

    def send(self) -> Done | RetryAfter:
        """Its end raises the target's generation: no call that is late writes this part over the next."""
        _, size_gb, copy_id = self._part()
        try:
            offer = self.tell(VolumeAPI.offer_copy, copy_id, self._target().host or "")
            agent, target = self._target_agent()
            agent.take_copy(msgspec.structs.replace(target, size_gb=size_gb), copy_id, offer, True)
        except (HostSilent, FileIncomplete) as error:
            self.next_round()
            return self.later(error)
        raised = VolumeRow.update(generation=VolumeRow.generation + 1).where(VolumeRow.id == self.state.target)
        return Done(commit=raised.execute)

    def keep(self) -> Done | RetryAfter:
        snapshot_id, _, copy_id = self._part()
        try:
            if snapshot_id:
                agent, target = self._target_agent()
                agent.snapshot(target, snapshot_id)
            self.tell(VolumeAPI.drop_copy, copy_id)
        except HostSilent as error:
            return self.later(error)
        self.state.parts_done += 1
        self.next_round()
        return Done(next=self._next())

    def size(self) -> Done | RetryAfter:
        """Something for the guest to mirror to."""
        try:
            agent, target = self._target_agent()
            if self.state.parts:
                agent.extend(target)
            else:
                agent.create(target, None, None, self.key())
        except HostSilent as error:
            return self.later(error)
        return Done()

    def swap(self) -> Done:
        """That operation decides, if anything does."""

        def commit() -> None:
            server = InstanceRow.one("uuid", self.state.mirrored_by)
            if server is None or server.deleted_at is not None:
                raise Failed("The volume's server was deleted during the migration: migrate the volume again.")
            context = replace(server_actions.system_context(server), request_id=self.row.request_id)
            wanted = {"volume_id": self.uuid, "target": self.state.target}
            server_actions.begin_task(SWAP.name, SWAP, server.uuid, context, wanted)

        return Done(commit=commit)

    def await_swap(self) -> Done | RetryAfter:
        def found() -> tuple[bool, str | None]:
            condition = f"subject = ? AND kind = ? AND state IN {UNFINISHED}"
            swaps = OperationRow.where(condition, self.state.mirrored_by, SWAP.name)
            return any(one.data.get("volume_id") == self.uuid for one in swaps), self.stored().migration_status

        under_way, status = self.context.store.read(found)
        if under_way:
            return RetryAfter(seconds=SWAP_LOOK_S, at_work=True)
        if status != "completing":
            raise Failed(
                f"The server could not mirror the volume: see `openstack server event list {self.state.mirrored_by}`."
            )
        return Done(next="settle")

    def decide(self) -> Done:
        return Done(commit=lambda: targets.decide(self.uuid, self.state.target))

    def settle(self) -> Done:
        """The new place hears that it is the volume before the old one is deleted, which waits for that."""
        context = self.context
        exports.deliver(context.store, context.bus, context.liveness.is_down, [self.uuid])

        def commit() -> None:
            targets.end(self.row)
            if row := self.about(self.row):
                notifications.add("volume.retype" if self.state.retype else f"{self.kind}.end", row)

        return Done(commit=commit)

    def gave_up(self, error: Exception) -> Commit:
        return super().gave_up(Failed(error.message) if isinstance(error, ApiError) else error)

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        state = cls.state_of(row)
        volume, left = VolumeRow.one("id", row.subject), state.parts[state.parts_done :]
        if volume and volume.host and left:
            work.drop_copy_later(row, volume, left[0].copy_id)
        targets.end(row)
        super().abandoned(row)

    def progress(self, value: Any) -> None:
        percent = value.get("percent") if isinstance(value, dict) else None
        if isinstance(percent, int) and 0 <= percent <= 100:
            if percent > self.state.percent_sent:
                self.state.percent_sent = int(percent)
                del self.state.unreachable_since
            if percent == 100 or time.monotonic() - self._progress_at > PROGRESS_EVERY_S:
                self._progress_at = time.monotonic()
                gevent.spawn(self._show, "sending" if percent < 100 else "writing", percent)

    def _show(self, doing: str, percent: int) -> None:
        done, parts = self.state.parts_done, self.state.parts
        what = f"snapshot {done + 1}" if done < len(parts) and parts[done].snapshot_id else "the volume"
        with contextlib.suppress(FenceLost, StoreUnavailable):  # the step finds that out, too
            self.write(lambda: targets.show_progress(self.state.target, f"{doing} {what}", percent))

    def _part(self) -> Part:
        return self.state.parts[self.state.parts_done]

    def _next(self) -> str:
        self.state.percent_sent = 0
        if self.state.parts_done < len(self.state.parts):
            return "export"
        return "size" if self.state.mirrored_by else "decide"

    def _target(self) -> VolumeRow:
        row = self.context.store.read(lambda: VolumeRow.one("id", self.state.target))
        if row is None or row.status != "creating":
            raise Failed("The copy in the destination pool was deleted or lost during the migration.")
        return row

    def _target_agent(self) -> tuple[VolumeAPI, Volume]:
        """Return a stub for the destination host, and the destination volume."""
        row = self._target()
        return self.agent(row.host or "", on_progress=self.progress, timeout_s=ASK_S), on_the_wire(row)
