"""What operations of several steps share: they begin at a generation of their own, and leave their cleaning up to
debts, so that neither their end nor their way back waits for a silent host. Why: decision 37."""

from __future__ import annotations

import secrets
from contextlib import suppress
from functools import partial
from typing import ClassVar, TypeVar

from msgspec import field

from nova0.controller.compute.hosts import outdated_servers, reports
from nova0.controller.compute.operations import duplicates
from nova0.controller.compute.operations.stop import SHUTDOWN_TIMEOUT_S
from nova0.controller.conductor.base import retry_step
from nova0.controller.conductor.operation import (
    UNDO_TIMEOUT_S,
    Commit,
    Done,
    HostSilent,
    RetryAfter,
    ServerOperation,
    finish_action,
    message_of,
    raise_generation,
    record_fault,
    set_instance,
)
from nova0.controller.conductor.state import State
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import ApiError
from nova0.controller.hosts import deferred_calls, retry
from nova0.controller.network import facade as networks
from nova0.controller.servers import instances, server_actions
from nova0.controller.volume.servers import exports
from nova0.mesh.errors import MeshError
from nova0.mesh.streams.files import FileOffer
from nova0.objects.devices import FirmwareState
from nova0.objects.states import PowerState, VmState
from nova0.rpcapi.compute import ComputeAPI

TRANSFER_TIMEOUT_S = 5.0  # how long a host may be silent in one try


def new_disk_id() -> str:
    return secrets.token_hex(8)


def close_exports(operation: ServerOperation) -> None:
    """Those of its server's volumes that were withdrawn, as far as their hosts answer."""
    context = operation.context
    owed = context.store.read(lambda: exports.pending(operation.uuid))
    exports.deliver(context.store, context.bus, context.liveness.is_down, owed)


class StagedState(State):
    source: str | None = None  # The server's host at the beginning.
    was_running: bool = field(name="ran", default=False)  # Whether the guest was meant to run then.
    networks: list[str] = field(default_factory=list)  # The networks whose hosts are notified at the end.
    disk: str = ""  # The ID of the disk or copy that the operation creates, if any.
    format: str = ""  # The disk format of that copy.
    skipped_steps: list[str] = field(name="skipped", default_factory=list)
    restart: bool | None = None  # Whether a rollback starts the guest. None: the guest was never stopped.


StagedStateT = TypeVar("StagedStateT", bound=StagedState)


class StagedOperation(ServerOperation[StagedStateT]):
    """No step before `begin` changes anything; the last is `finish`."""

    undo: ClassVar[dict[str, str]] = {"begin": "roll_back", "power_off": "note_restart"}

    @property
    def source(self) -> str:
        """The server's host at the beginning, or "" if it had none."""
        return self.state.source or ""

    def failure(self, error: Exception) -> str:
        return f"{self.kind} failed at {self.step}: {message_of(error)}"

    def pay_debts(self) -> None:
        super().pay_debts()
        close_exports(self)

    def following(self, step: str) -> str | None:
        following = super().following(step)
        return self.following(following) if following and following in self.state.skipped_steps else following

    def begin(self) -> Done:
        """What is owed from before comes first; then calls of earlier operations are fenced off."""
        self.pay_debts()

        def found() -> tuple[str | None, bool, list[str]]:
            row = InstanceRow.known("uuid", self.uuid)
            migration = instances.unconfirmed_migration(self.uuid)
            ran = (migration.old_vm_state if migration else row.vm_state) in (VmState.ACTIVE, VmState.RESCUED)
            return row.host, ran, networks.affected_networks(self.uuid)

        state = self.state
        state.source, state.was_running, state.networks = self.context.store.read(found)
        return Done(commit=lambda: raise_generation(self.uuid))

    def shutdown_timeout_s(self) -> float:
        """Return how long `power_off` waits for the guest to shut down."""
        return SHUTDOWN_TIMEOUT_S

    def power_off(self) -> Done:
        row, host = self.placed()
        self.compute(host).hand_over(self.uuid, row.generation, self.shutdown_timeout_s())
        return Done(commit=lambda: set_instance(self.uuid, power_state=PowerState.SHUTDOWN))

    def export(self) -> Done | RetryAfter:
        """Its host copies its root disk."""
        row, host = self.placed()
        try:
            self.state.format = self.compute(host, timeout_s=TRANSFER_TIMEOUT_S).export_disk(
                self.uuid, row.generation, row.spec.disk, self.state.disk
            )
        except HostSilent as error:
            return self.again(error)
        return Done(commit=self.exported)

    def read_firmware_state(self) -> FirmwareState | None:
        """Return the server's UEFI variables and TPM state from its host, or None if it has neither device."""
        row = self.instance()
        if not row.spec.devices.keeps_state:
            return None
        return self.compute(self.placed()[1]).read_firmware_state(self.uuid, row.generation, row.spec.disk)

    def exported(self) -> None:
        """In the transaction that ends `export`."""

    def offered(self, peer: str) -> FileOffer:
        """The copy, for that host to fetch."""
        return self.compute(self.source, timeout_s=TRANSFER_TIMEOUT_S).offer_disk(self.uuid, self.state.disk, peer)

    def again(self, error: MeshError) -> RetryAfter:
        """Run this step once more; raises the error when that was done often enough."""
        self.next_round()
        return retry_step(retry.TRANSFER, error, attempts=self.data["round"])

    def finish(self) -> Done:
        """Hosts clean up, and the server is free."""
        self.pay_debts()
        self.tell_networks()

        def commit() -> None:
            finish_action(self)
            self.rest()
            self.finished()

        return Done(commit=commit)

    def finished(self) -> None:
        """In the last transaction: where the server rests."""

    def rest(self, vm_state: str | None = None) -> None:
        """In a transaction: nothing is being done to it; it is in that state from now on."""
        entered = {"vm_state": vm_state, "rests_since": self.context.store.clock.now()} if vm_state else {}
        set_instance(self.uuid, task_state=None, progress=100, **entered)

    def follow_with(self, action: str) -> None:
        """In the last transaction: that server action comes next, unless something else was asked for meanwhile or it
        is refused."""
        if not server_actions.unfinished(self.uuid):
            with suppress(ApiError):
                server_actions.begin(
                    action, self.uuid, server_actions.system_context(InstanceRow.known("uuid", self.uuid))
                )

    def tell_networks(self) -> None:
        self.context.networks_changed(self.state.networks)

    def note_restart(self) -> Done:
        self.state.restart = self.state.was_running and self.row.cancel is None
        return Done()

    def roll_back(self) -> Done:
        """The store never changed what the server is made of. A new generation has its host define it so again."""
        is_outdated = partial(outdated_servers.is_marked, self.uuid)
        if self.state.restart and self.context.store.read_short(is_outdated) and duplicates.runs_elsewhere(self):
            self.state.restart = False

        def commit() -> None:
            raise_generation(self.uuid)
            row = InstanceRow.known("uuid", self.uuid)
            self.give_back(row)
            if self.state.restart and row.host:
                deferred_calls.enqueue(row.host).start(self.uuid, row.generation)

        self.write(commit)
        self.pay_debts()
        self.tell_networks()
        return Done()

    def give_back(self, row: InstanceRow) -> None:
        """In a transaction of the way back: what this operation made or took."""
        if self.state.disk and row.host:
            deferred_calls.enqueue(row.host).drop_disk(self.uuid, row.generation, self.state.disk)

    def gave_up(self, error: Exception) -> Commit:
        """The server rests where it was, with the power that its host says it has."""
        host, found = self.instance().host, None
        if host and self.state.restart is not None and not self.context.liveness.is_down(host):
            with suppress(MeshError):
                found = self.context.bus.stub(ComputeAPI, host, timeout_s=UNDO_TIMEOUT_S).inspect(self.uuid)

        def commit() -> None:
            self.rest()
            record_fault(self.uuid, message_of(error), host)
            if found:
                reports.power_reported(InstanceRow.known("uuid", self.uuid), found.power_state, message_of(error))

        return commit
