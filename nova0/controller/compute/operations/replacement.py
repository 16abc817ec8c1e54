"""What operations share that give a server another guest: of another disk, another flavor, or on another host.

The new guest is made beside the old one, which is only stopped. One commit, `switch`, decides: before it there is a way
back that loses nothing; after it the old guest is never started again.
"""

from __future__ import annotations

from typing import Any, TypeVar

import msgspec
from msgspec import field

from nova0.controller.compute.instance_view import plan
from nova0.controller.compute.operations.staged import StagedOperation, StagedState
from nova0.controller.conductor.operation import (
    Commit,
    Done,
    Failed,
    RetryAfter,
    message_of,
    record_fault,
    set_instance,
)
from nova0.controller.db.compute_tables import InstanceRow, spec_columns
from nova0.controller.network import published_names
from nova0.controller.scheduler.request import Request
from nova0.controller.servers import server_actions
from nova0.controller.volume.servers import exports
from nova0.objects.devices import FirmwareState
from nova0.objects.fields import STRIDE
from nova0.objects.image import ImageRef
from nova0.objects.instance import Instance
from nova0.objects.network.topology import NetworkPiece
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import VmState


class Secret(msgspec.Struct, frozen=True):
    """The confidential changes to a server, which are erased when the operation ends."""

    password: str | None = None  # For the config drive.
    spec: dict[str, Any] = field(default_factory=dict)
    columns: dict[str, Any] = field(default_factory=dict)


class ReplacementState(StagedState):
    spec: dict[str, Any] = field(default_factory=dict)  # The fields of the ServerSpec that change.
    columns: dict[str, Any] = field(default_factory=dict)  # The columns of the server that change.
    secret: Secret = field(default_factory=Secret)
    target: str = ""  # The destination host. API requests wait for this key.
    images: list[str] = field(default_factory=list)  # The IDs of the images that the destination may fetch.
    image_passed: bool = False  # API requests wait for this key.
    should_run: bool | None = field(name="runs", default=None)  # None: the same as `was_running`.


ReplacementStateT = TypeVar("ReplacementStateT", bound=ReplacementState)


class Replacement(StagedOperation[ReplacementStateT]):
    starts_guest = True

    @staticmethod
    def ids_of(image: ImageRef | None) -> list[str]:
        return [part.id for part in image.parts()] if image else []

    @staticmethod
    def changes(row: InstanceRow, state: ReplacementState) -> dict[str, Any]:
        """The columns of the server that is to be. They are set in `row`, too, and not saved."""
        spec = msgspec.to_builtins(row.spec) | state.spec | state.secret.spec
        columns = spec_columns(msgspec.convert(spec, ServerSpec)) | state.columns | state.secret.columns
        for name, value in columns.items():
            setattr(row, name, value)
        return columns

    @property
    def target(self) -> str:
        return self.state.target or self.source

    @property
    def runs(self) -> bool:
        """Whether the new guest is started."""
        return self.state.was_running if self.state.should_run is None else self.state.should_run

    def planned(self) -> tuple[Instance, list[NetworkPiece]]:
        """The server that is to be, as its host must know it."""

        def closure() -> tuple[Instance, list[NetworkPiece]]:
            row = InstanceRow.known("uuid", self.uuid)
            self.changes(row, self.state)
            row.admin_password = self.state.secret.password if row.spec.config_drive else None
            return plan(row, self.target, self.context.cluster_id)

        return self.context.store.read(closure)

    def begin(self) -> Done:
        begun = super().begin()
        self.check_volume_hosts()
        return begun

    def check_volume_hosts(self) -> None:
        """Raise Failed while the server is unchanged if the new guest could not start without the host of a volume."""
        is_down = self.context.liveness.is_down
        if self.runs and (refusal := self.context.store.read(lambda: exports.start_obstacle(self.uuid, is_down))):
            raise Failed(refusal)

    def check_image(self) -> Done:
        """Before `begin`, and before the request is answered: another image must pass the scheduler's filters."""
        self.check_volume_hosts()
        row, host = self.placed()
        request = self.context.store.read(lambda: Request.of(row))
        self.changes(row, self.state)
        image = row.spec.rescue.image if row.spec.rescue else row.spec.image
        devices = row.spec.boot_devices
        if (image, row.spec.root_volume, devices) != (request.image, request.root_volume, request.devices):
            wanted = msgspec.structs.replace(request, image=image, root_volume=row.spec.root_volume, devices=devices)
            self.context.scheduler.check_image(host, wanted)
        self.state.image_passed = True
        return Done()

    def fetch_image(self) -> Done:
        """While the old guest still runs."""
        instance = self.planned()[0]
        if image := instance.rescue.image if instance.rescue else instance.image:
            self.compute(self.target, on_progress=self.progress).cache_image(image)
        return Done()

    def define(self) -> Done:
        self.compute(self.target).redefine(*self.planned())
        return Done()

    def write_firmware_state(self, state: FirmwareState | None) -> None:
        """Give UEFI variables and TPM state to the new guest, which is defined but has not started."""
        if state is not None:
            self.compute(self.target).write_firmware_state(
                self.uuid, self.instance().generation, self.state.disk, state
            )

    def switch(self) -> Done:
        """From here on the server is the new guest."""

        def commit() -> None:
            set_instance(self.uuid, generation=(InstanceRow.known("uuid", self.uuid).generation // STRIDE + 1) * STRIDE)
            old = InstanceRow.known("uuid", self.uuid)
            set_instance(self.uuid, **self.changes(InstanceRow.known("uuid", self.uuid), self.state))
            published_names.changed(old.project_id)
            self.switched(old)

        return Done(commit=commit, no_return=True, then=self.tell_networks)

    def switched(self, old: InstanceRow) -> None:
        """In the transaction of `switch`. `old`: the server as it was, at its new generation."""

    def start(self) -> Done | RetryAfter:
        if not self.runs:
            return Done()
        row, host = self.placed()
        found = self.starting(host).start(self.uuid, row.generation)
        return Done(commit=lambda: set_instance(self.uuid, power_state=int(found.power_state)))

    def finished(self) -> None:
        row = InstanceRow.known("uuid", self.uuid)
        self.rest(server_actions.held_state(row) or (VmState.ACTIVE if self.runs else VmState.STOPPED))

    def gave_up(self, error: Exception) -> Commit:
        """Past `switch` only the start can have failed."""
        if not self.row.past_return:
            return super().gave_up(error)
        self.pay_debts()

        def commit() -> None:
            row = InstanceRow.known("uuid", self.uuid)
            self.rest(server_actions.held_state(row) or VmState.ERROR)
            record_fault(self.uuid, self.failure_to_start(error), row.host)
            self.did_not_start()

        return commit

    def failure_to_start(self, error: Exception) -> str:
        return f"{self.kind} completed, but the server failed to start (retry with a hard reboot): {message_of(error)}"

    def did_not_start(self) -> None:
        """In the last transaction."""
