"""What operations share that bring a server's disk to a host that the scheduler chooses."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, ClassVar, TypeVar

import msgspec
from msgspec import field
from msgspec.structs import replace

from nova0.controller.compute import migrations, server_snapshots
from nova0.controller.compute.hosts import exits
from nova0.controller.compute.operations import duplicates
from nova0.controller.compute.operations.boot import CLAIM_TRIES
from nova0.controller.compute.operations.replacement import Replacement, ReplacementState
from nova0.controller.compute.operations.staged import TRANSFER_TIMEOUT_S, new_disk_id
from nova0.controller.conductor.operation import Done, Failed, HostSilent, RetryAfter, StepAgain
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import ClaimRow, HostRow, InstanceRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.hosts import deferred_calls
from nova0.controller.image import catalogue
from nova0.controller.network import facade as networks
from nova0.controller.scheduler.hosts import claims
from nova0.controller.scheduler.request import Request
from nova0.controller.servers import preconditions
from nova0.mesh.errors import FileIncomplete, MeshError
from nova0.objects.errors import NoValidHost
from nova0.objects.flavor import Flavor
from nova0.objects.instance import storage_of
from nova0.rpcapi.compute import ComputeAPI

SNAPSHOTS_SERVICE_VERSION = 6  # Release 0.2.0 reports 5, and cannot receive snapshots.


class MoveState(ReplacementState):
    migration_id: str = field(name="migration", default="")
    host: str | None = None  # The requested destination.
    avoid: list[str] = field(default_factory=list)  # The hosts that must not be selected.
    forced: bool = False  # Whether the scheduler's filters are skipped.
    # Whether the destination uses the same disk, on shared storage or a volume.
    shares_disk: bool = field(name="links", default=False)
    snapshots: dict[str, str] = field(default_factory=dict)  # Each disk snapshot that must move has its device.


MoveStateT = TypeVar("MoveStateT", bound=MoveState)


class Move(Replacement[MoveStateT]):
    keeps_hardware: ClassVar[bool] = False  # its processor and machine type, for it does not boot there
    ejects: ClassVar[bool] = False  # a CD whose image is gone, for its user can't do that first

    @staticmethod
    def images_of(row: InstanceRow) -> list[str]:
        """The ids of those that its next host may fetch."""
        return [part.id for part in row.spec.made_of] + Replacement.ids_of(row.spec.medium)

    @classmethod
    def cdrom_of(cls, row: InstanceRow) -> dict[str, Any]:
        """In a transaction: what changes of its spec where no other host could get its CD. Raises Conflict."""
        cdrom = row.spec.cdrom
        if cdrom is None or cdrom.image is None or catalogue.ref(cdrom.image.id):
            return {}
        if not cls.ejects:
            raise Conflict(
                f"Image {cdrom.image.id} in the CD drive of instance {row.uuid} is deleted or not active: eject it "
                "first (`nova0 cdrom SERVER --eject`)."
            )
        return {"cdrom": msgspec.to_builtins(cdrom.holding(None))}

    @staticmethod
    def check_host(host: str | None) -> None:
        """In a transaction. Raises BadRequest."""
        if host is not None and HostRow.one("host", host) is None:
            raise BadRequest(f"Compute host {host} could not be found.")

    @staticmethod
    def check_snapshot_targets(row: InstanceRow, host: str | None) -> None:
        """Raise Outdated if the server has snapshots that `host`, or else every other host, is too old to receive."""
        if not server_snapshots.on_host(row.uuid):
            return
        wanted = ("host = ?", host) if host else ("host != ? AND NOT (disabled OR forced_down)", row.host)
        targets = HostRow.where(*wanted, names=("host", "service_version"))
        if targets and all(one.service_version < SNAPSHOTS_SERVICE_VERSION for one in targets):
            raise preconditions.Outdated("Moving a server with snapshots", [one.host for one in targets])

    @classmethod
    def recorded(cls, row: InstanceRow, context: RequestContext, migration_type: str, flavor: Flavor) -> dict[str, Any]:
        """Write the migration's row; the operation's data. Raises Forbidden, Conflict."""
        migration = migrations.record(row, context.user_id, migration_type, flavor)
        spec = {"flavor": msgspec.to_builtins(flavor), "disk": new_disk_id()} | cls.cdrom_of(row)
        data = {"migration": migration.uuid, "disk": spec["disk"], "spec": spec, "images": cls.images_of(row)}
        if snapshots := server_snapshots.on_host(row.uuid):
            data["snapshots"] = {name: device for one in snapshots for device, name in one.contents.disks.items()}
        return data | ({"skipped": ["export", "transfer"]} if row.spec.root_volume else {})

    def without_its_disk(self) -> list[str]:
        """The hosts that do not have the shared storage on which its disk is."""
        storage = storage_of(self.instance().spec.disk)
        return [view.host for view in self.context.scheduler.views() if view.state.shared_storage != storage]

    def schedule(self) -> Done | RetryAfter:
        """Choose a host by the server's zone, group and hints; claim it beside what the server has."""
        scheduler, wanted, avoid = self.context.scheduler, self.state.host, tuple(self.state.avoid)
        del self.state.target
        duplicates.refuse(self)
        if self.row.attempt > CLAIM_TRIES:
            raise Failed("No valid host was found: every selected host ran out of capacity before it could be claimed")

        def asked() -> Request:
            row = InstanceRow.known("uuid", self.uuid)
            self.changes(row, self.state)
            forced = wanted if self.state.forced else None
            has_snapshots = "copy_snapshots" in self.steps and bool(self.state.snapshots)
            return replace(
                Request.of(row, tried=avoid), forced_host=forced, wanted_host=wanted, has_snapshots=has_snapshots
            )

        request = self.context.store.read(asked)
        try:
            fitting = [host for host in scheduler.select(request) if host not in avoid and wanted in (None, host)]
            if not fitting:
                raise NoValidHost("No valid host was found. The scheduler driver returned no eligible destination")
        except NoValidHost:
            if scheduler.still_gathering():
                return RetryAfter(seconds=0.5, at_work=True)
            raise
        host = self.state.target = fitting[0]
        limits = scheduler.limits(host)
        pinned = scheduler.pinned(request, host)
        self.state.disk = pinned.get("disk", request.disk)
        self.state.spec |= msgspec.to_builtins({} if self.keeps_hardware else pinned) | {"disk": self.state.disk}

        def commit() -> None:
            try:
                claims.claim(self.uuid, host, request.takes, limits, claims.MOVE)
                claims.hold_to_group(request, host)
            except claims.ClaimLost as lost:
                raise StepAgain from lost
            networks.prepare_binding(self.uuid, host, InstanceRow.known("uuid", self.uuid).generation)
            self.claimed()

        return Done(commit=commit)

    def step_ended(self) -> None:
        """Its claims are the store's alone: the scheduler reads them there."""
        for host in filter(None, (self.source, self.state.target)):
            self.context.scheduler.refused(host, self.uuid)

    def claimed(self) -> None:
        """In the transaction of the claim."""

    def link(self) -> None:
        """A volume needs none."""
        spec = self.instance().spec
        if not spec.root_volume:
            self.compute(self.target).link_disk(self.planned()[0], self.source, spec.disk)

    def following(self, step: str) -> str | None:
        following = super().following(step)
        if following == "copy_snapshots" and (not self.state.snapshots or self.target == self.source):
            return super().following(following)
        return following

    def copy_snapshots(self) -> Done | RetryAfter:
        """Copy one of the snapshots that the target lacks. The guest keeps running."""
        source, target = (self.compute(host, timeout_s=TRANSFER_TIMEOUT_S) for host in (self.source, self.target))
        generation, (name, device) = self.instance().generation, min(self.state.snapshots.items())
        try:
            if self.state.shares_disk:
                self.link()
            if name not in target.snapshot_names(self.uuid, generation):
                source.export_snapshot(self.uuid, generation, name)
                offer = source.offer_disk(self.uuid, name, self.target)
                target.receive_snapshot(self.planned()[0], device, name, offer)
            source.drop_disk(self.uuid, generation, name)
        except (HostSilent, FileIncomplete) as error:
            return self.again(error)
        del self.state.snapshots[name]
        return Done(next="copy_snapshots" if self.state.snapshots else None)

    def request_id(self, method: str) -> str:
        """Give the calls for each snapshot their own IDs, without using up the rounds that limit retries."""
        return super().request_id(f"{method}{len(self.state.snapshots)}" if self.step == "copy_snapshots" else method)

    def transfer(self) -> Done | RetryAfter:
        """The target fetches the copy by a stream, block by block, each checked."""
        try:
            offer = None if self.target == self.source else self.offered(self.target)
            self.compute(self.target, on_progress=self.progress, timeout_s=TRANSFER_TIMEOUT_S).receive_disk(
                self.planned()[0], self.state.format, offer
            )
        except (HostSilent, FileIncomplete) as error:
            return self.again(error)
        return Done(commit=self.transferred)

    def define(self) -> Done:
        done = super().define()
        if not self.runs and self.source not in (None, "", self.target):
            self._pass_on_failure()
        return done

    def _pass_on_failure(self) -> None:
        """Give the target the failure of a server that is off, whose health issue would otherwise end."""
        for row, reported in self.context.store.read(exits.reported):
            if row.uuid == self.uuid and reported.failure:
                with suppress(MeshError):  # An older host does not follow failures, and a lost one fails the move.
                    self.context.bus.stub(ComputeAPI, self.target).keep_failure(self.uuid, reported)

    def transferred(self) -> None:
        """In the transaction that ends `transfer`."""

    def switched(self, old: InstanceRow) -> None:
        """Claim, ports and the right to start are the target's."""
        target = self.target
        if not ClaimRow.get_or_none(instance_uuid=self.uuid, host=target, purpose=claims.MOVE):
            raise Failed(f"{target} has left the cluster")
        if HostRow.known("host", target).forced_down:
            raise Failed(f"{target} is forced down: see `openstack compute service list`")
        migrations.arrive(old, target)

    def give_back(self, row: InstanceRow) -> None:
        super().give_back(row)
        self.drop_snapshot_copy(row)
        if self.state.target:
            migrations.leave(self.uuid, self.target, self.context.scheduler, self.state.disk)

    def drop_snapshot_copy(self, row: InstanceRow) -> None:
        """In a transaction of the rollback, have the source delete its copy of the snapshot that was being sent."""
        if self.state.snapshots and self.source:
            deferred_calls.enqueue(self.source).drop_disk(self.uuid, row.generation, min(self.state.snapshots))
