"""Boot: choose a host and claim it, addresses, prepare on the host, start with the controller's permission, finish.

Until a start is permitted, the server may move to another host at once. Afterwards, only its host can say what became
of it (`settle`). A current host starts the guest within the call of `prepare`, and an older one needs a second call.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from functools import partial
from typing import Any, ClassVar

import msgspec
from gevent.event import Event
from msgspec import field

from nova0.config import CONF
from nova0.controller.compute import start_permission
from nova0.controller.compute.instance_view import plan
from nova0.controller.compute.operations import duplicates
from nova0.controller.conductor.cancellation import supersede
from nova0.controller.conductor.kinds import Payload
from nova0.controller.conductor.operation import (
    MOST_DETAILS,
    Commit,
    Done,
    Failed,
    HostHasEnough,
    HostSilent,
    RetryAfter,
    ServerOperation,
    StepAgain,
    finish_action,
    message_of,
    raise_generation,
    record_fault,
    set_instance,
)
from nova0.controller.conductor.state import State
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.store import after_commit
from nova0.controller.hosts import deferred_calls, retry
from nova0.controller.hosts.fitting import REFUSED
from nova0.controller.hosts.own_faults import is_own_fault
from nova0.controller.network import facade as networks
from nova0.controller.notifications import payloads
from nova0.controller.scheduler.hosts import claims
from nova0.controller.scheduler.request import Request
from nova0.controller.servers import instances
from nova0.controller.volume import attachments
from nova0.controller.volume.servers import life, mappings
from nova0.mesh.errors import CallTimeout, MeshError
from nova0.objects.errors import ControllerUnavailable, ImageUnusable, NoValidHost, VolumeError
from nova0.objects.host import GuestInfo
from nova0.objects.instance import Instance, disk_on
from nova0.objects.network.topology import NetworkPiece
from nova0.objects.states import PowerState, TaskState, VmState

log = logging.getLogger(__name__)

CLAIM_TRIES = 20  # a claim lost so often in a row is no race any more
MAX_START_TIMEOUTS = 5  # The start call to a reachable host may time out this many times before ERROR is shown.
VOLUMES_LOOK_S = 0.5  # how often volumes that are being made are looked at
BUSY_HOST_CALLS = 8  # A host with this many unanswered calls does not get a network view with each further server.
ONE_CALL_SERVICE_VERSION = 8  # From this version on, a host prepares and starts a guest in one call.
_DEFINED = {"stage": "define", "percent": 100}  # A host reports this progress when it has plugged the server's ports.


class BootState(State):
    batch: str = ""  # The reservation ID, if several servers were requested together.
    min_count: int = field(name="at_least", default=1)
    tried: list[str] = field(default_factory=list)  # The hosts on which the boot failed.
    reasons: list[str] = field(default_factory=list)  # The error of each of those hosts.
    not_cleaned: list[str] = field(default_factory=list)  # The hosts that may still have a disk of the server.
    database_outages: int = field(name="unavailable", default=0)
    start_timeouts: int = 0
    power_state: int = PowerState.RUNNING
    delay_s: float = 0.0  # The boot waits this long before it begins.
    is_spare: bool = False  # The server stays in the warm pool instead of starting.


@dataclass
class Boot(ServerOperation[BootState]):
    kind = "boot"
    shown_as = notified_as = "create"
    starts_guest = True
    steps: ClassVar[tuple[str, ...]] = ("schedule", "address", "prepare", "start", "finish")
    _decides: bool = False
    _has_volumes: bool | None = None  # `schedule` reads this for the later steps.
    _started: GuestInfo | None = None  # This is the host's reply if `prepare` has also started the guest.
    _unclaimed: tuple[str, list[tuple[str, str]]] | None = None  # chosen, and not in the store: see `claims_lost`
    _deciding: ClassVar[dict[str, Event]] = {}  # batches being decided in this process

    @classmethod
    def payload(cls, row: InstanceRow, data: dict[str, Any]) -> Payload:
        key = row.shown_spec.keypair
        keys = [{**msgspec.structs.asdict(key), "user_id": row.user_id, "fingerprint": None}] if key else []
        return "InstanceCreatePayload", "1.12", {
            "keypairs": [payloads.versioned("KeypairPayload", "1.0", **one) for one in keys],
            "tags": list(row.tags),
            "trusted_image_certificates": None,
            "instance_name": f"instance-{row.id:08x}",
        }  # fmt: skip

    def schedule(self) -> Done | RetryAfter:
        """Choose a host and claim it, in one transaction: for all servers asked for together, or for this one."""
        if self.state.delay_s:
            delay_s, self.state.delay_s = self.state.delay_s, 0.0
            return RetryAfter(seconds=delay_s)
        duplicates.refuse(self)
        scheduler = self.context.scheduler
        self._wait_for_the_batch()
        if self.row.attempt > CLAIM_TRIES:
            raise Failed("No valid host was found: every selected host ran out of capacity before it could be claimed")
        turn = scheduler.turn()
        (requests, placed, mine), self._has_volumes = self.context.store.read_short(
            lambda: (self._requests(), self._read_has_volumes())
        )
        if mine:  # with the others of its batch
            return Done(commit=lambda: set_instance(self.uuid, task_state=TaskState.NETWORKING), with_next=True)
        try:
            chosen = scheduler.select_many(requests, self.state.min_count - placed)
        except NoValidHost:
            if scheduler.still_gathering():
                return RetryAfter(seconds=0.5)  # hosts have not been heard since our own start: wait for them
            raise
        places = [
            (request, host, scheduler.limits(host), scheduler.zone(host))
            for request, host in zip(requests, chosen, strict=False)
        ]

        pinned = {request.uuid: scheduler.pinned(request, host) for request, host, _, _ in places}
        self._unclaimed = turn, [(host, request.uuid) for request, host, _, _ in places]

        def commit() -> None:
            if not scheduler.keeps_turn(turn):
                raise StepAgain
            try:
                for request, host, limits, zone in places:
                    [row] = InstanceRow.where("uuid = ?", request.uuid, names=("uuid", "host", "task_state", "spec"))
                    if row.host is not None or (row.uuid != self.uuid and row.task_state != TaskState.SCHEDULING):
                        # placed meanwhile by another of its batch, or deleted
                        after_commit(partial(scheduler.refused, host, request.uuid))
                        continue
                    claims.claim(request.uuid, host, request.takes, limits)
                    claims.hold_to_group(request, host)
                    spec = {"spec": msgspec.structs.replace(row.spec, **pinned[row.uuid])} if pinned[row.uuid] else {}
                    set_instance(request.uuid, host=host, node=host, availability_zone=zone, **spec)
            except claims.ClaimLost as lost:
                raise StepAgain from lost
            set_instance(self.uuid, task_state=TaskState.NETWORKING)

        return Done(commit=commit, then=lambda: setattr(self, "_unclaimed", None), with_next=True)

    def address(self) -> Done:
        """Ports and addresses, bound to the host."""

        def commit() -> None:
            row = InstanceRow.known("uuid", self.uuid)
            networks.allocate(row, row.spec.requested_networks)
            networks.bind(self.uuid, row.host)
            set_instance(self.uuid, task_state=TaskState.BLOCK_DEVICE_MAPPING if waits else TaskState.SPAWNING)

        waits = self._has_volumes
        if waits is None:
            waits = self.context.store.read_short(self._read_has_volumes)
        return Done(commit=commit, next="await_volumes" if waits else None)

    def await_volumes(self) -> Done | RetryAfter:
        """Those that are made for it."""
        waiting = self.context.store.read(lambda: life.not_ready(self.uuid))
        for volume_id, status in waiting.items():
            if status not in life.BEING_MADE:
                raise Failed(f"Volume {volume_id} is {status}: see `openstack volume message list`")
        if waiting:
            return RetryAfter(seconds=VOLUMES_LOOK_S)

        def commit() -> None:
            mappings.turn_all(self.uuid, "attaching")
            set_instance(self.uuid, task_state=TaskState.SPAWNING)

        return Done(commit=commit, next="prepare")

    def prepare(self) -> Done | RetryAfter:
        """Create the guest on its host, and start it in the same call if the host supports that."""
        row, host, instance, views, service_version = self._plan()
        self.state.is_spare = instances.is_spare(row)
        is_announced = False

        def announce_ports() -> None:
            nonlocal is_announced
            if instance.ports and not is_announced:
                is_announced = True
                self.context.ports_changed(self.uuid)

        def progress(value: Any) -> None:
            if value == _DEFINED:  # Other hosts then learn of the ports while the guest starts.
                announce_ports()
            self.progress(value)

        try:
            if service_version < ONE_CALL_SERVICE_VERSION or self.state.is_spare:
                self.compute(host, on_progress=progress).prepare(instance, views)
            else:
                self._started = self.starting(host, on_progress=progress).prepare(instance, views, True)
        except HostSilent as error:
            return self._unanswered(row, host, error)
        except ControllerUnavailable:  # it asked us for the image while our store was away: no fault of that host's
            self.state.database_outages += 1
            if retry.DATABASE_OUTAGE.is_exhausted(attempts=self.state.database_outages):
                return self._elsewhere(
                    row, Failed(f"{host} repeatedly reported that the controller's database is unavailable")
                )
            self.next_round()
            return RetryAfter(seconds=retry.DATABASE_OUTAGE.pause_s, at_work=True)
        except MeshError as error:
            return self._failed_to_prepare(row, host, error)
        return Done(then=announce_ports, next="finish" if self.state.is_spare else None, with_next=bool(self._started))

    def start(self) -> Done | RetryAfter:
        """Start the guest, unless `prepare` has done so. The host asks for permission first."""
        if (found := self._started) is None:
            row, host = self.placed()
            try:
                found = self.starting(host).start(self.uuid, row.generation)
            except HostSilent as error:
                return self._unanswered(row, host, error)
            except MeshError as error:
                return self._elsewhere(row, error)
        self.state.power_state = int(found.power_state)
        return Done(with_next=True)

    def finish(self) -> Done:
        """Mark the server as ACTIVE, or as SHUTOFF if it is a spare."""

        def leave_in_pool() -> None:
            set_instance(self.uuid, vm_state=VmState.STOPPED, task_state=None, power_state=int(PowerState.SHUTDOWN))
            self._owe_drops()
            finish_action(self)

        def commit() -> None:
            set_instance(
                self.uuid,
                vm_state=VmState.ACTIVE,
                task_state=None,
                power_state=self.state.power_state,
                launched_at=now(),
                progress=100,
                admin_password=None,  # its guest has it; nobody else needs it any more
            )
            networks.activate(self.uuid)
            if self._has_volumes is not False:
                mappings.turn_all(self.uuid, "attached")
            self._owe_drops()
            finish_action(self)

        return Done(
            commit=leave_in_pool if self.state.is_spare else commit,
            then=lambda: self.context.scheduler.built(self.uuid),
        )

    def settle(self) -> Done | RetryAfter:
        """The host had permission to start and then fell silent: only it can say whether the guest runs. The server
        shows ERROR meanwhile; claim and addresses stay."""
        row, host = self.placed()
        fenced = self.context.store.read(
            lambda: HostRow.select().where(HostRow.host == host, HostRow.forced_down).exists()
        )
        if fenced:
            return self._elsewhere(row, Failed(f"{host} was fenced"))
        try:
            found = self.compute(host, timeout_s=0).inspect(self.uuid)
        except HostSilent:
            return RetryAfter(seconds=retry.UNKNOWN_RESULT.pause_s)
        commit: Commit = lambda: set_instance(self.uuid, vm_state=VmState.BUILDING, task_state=TaskState.SPAWNING)  # noqa: E731
        announce = partial(self.context.ports_changed, self.uuid)
        if found is not None and found.power_state == PowerState.RUNNING:
            self.state.power_state = int(found.power_state)
            return Done(next="finish", commit=commit, then=announce)
        self.next_round()
        return Done(next="prepare" if found is None else "start", commit=commit, then=announce)

    def gave_up(self, error: Exception) -> Commit:
        row = self.instance()
        message = message_of(error)
        details = str(getattr(error, "data", {}).get("trace", message))
        if isinstance(error, NoValidHost) and self.state.reasons:  # hosts that were chosen know why
            refused = "; ".join(self.state.reasons)
            message, details = refused, f"{refused}\n{message}\n{details}"
        together = self.step == "schedule" and not self.state.tried and self.state.batch
        if not together:
            self._clean(row)

        def commit() -> None:
            if together and isinstance(error, NoValidHost) and InstanceRow.known("uuid", self.uuid).host:
                raise StepAgain  # another conductor has placed the batch: that is what took the room
            self._end_in_error(row.host, message, details)
            if together:  # one decision: what has no room for this one has none for those asked for with it
                self._end_the_others(together, message, details)

        return commit

    def _end_the_others(self, batch: str, message: str, details: str) -> None:
        """In a transaction: servers of the batch that have no host end as this one did, and their boots with them."""
        waiting = InstanceRow.select().where(
            InstanceRow.reservation_id == batch,
            InstanceRow.uuid != self.uuid,
            InstanceRow.host.is_null(),
            InstanceRow.task_state == TaskState.SCHEDULING,
            InstanceRow.deleted_at.is_null(),
        )
        for row in list(waiting):
            supersede(row.uuid, self.row.uuid)
            networks.release(row.uuid)
            set_instance(row.uuid, vm_state=VmState.ERROR, task_state=None, admin_password=None)
            record_fault(row.uuid, message, None, details)

    def _wait_for_the_batch(self) -> None:
        """One boot at a time decides for those asked for together; the others then see what it did.
        This only saves work: between conductors the commits decide."""
        batch = self.state.batch
        while batch and batch in self._deciding:
            self._deciding[batch].wait()
        if batch:
            self._deciding[batch] = Event()
            self._decides = True

    def step_ended(self) -> None:
        if self._decides:
            self._decides = False
            self._deciding.pop(self.state.batch).set()
        unclaimed, self._unclaimed = self._unclaimed, None
        if unclaimed:
            self.context.scheduler.claims_lost(*unclaimed)

    def _requests(self) -> tuple[list[Request], int, bool]:
        """This server's request first, then those of the servers asked for with it that have no host yet; how
        many of them have one; whether this one has."""
        tried = tuple(self.state.tried)
        row = InstanceRow.known("uuid", self.uuid)
        mine, batch = Request.of(row, tried=tried), self.state.batch
        if not batch or tried:
            return [mine], 0, False
        others = InstanceRow.select().where(
            InstanceRow.reservation_id == batch, InstanceRow.uuid != self.uuid, InstanceRow.deleted_at.is_null()
        )
        placed = [other for other in others if other.host is not None]
        waiting = [o for o in others if o.host is None and o.task_state == TaskState.SCHEDULING]
        return [mine, *(Request.of(other) for other in waiting)], len(placed), row.host is not None

    def _read_has_volumes(self) -> bool:
        return bool(attachments.of_server(self.uuid))

    def _plan(self) -> tuple[InstanceRow, str, Instance, list[NetworkPiece], int]:
        """Return the server's row, its host, the arguments of `prepare`, and the host's service version."""

        def closure() -> tuple[InstanceRow, str, Instance, list[NetworkPiece], int]:
            row = InstanceRow.known("uuid", self.uuid)
            if not row.host:
                raise Failed(f"server {self.uuid} is not assigned to a host")
            hosts = HostRow.where("host = ?", row.host, names=("service_version",))
            version = hosts[0].service_version if hosts else 0
            is_busy = version >= ONE_CALL_SERVICE_VERSION and self.context.asked[row.host] >= BUSY_HOST_CALLS
            instance, views = plan(row, row.host, self.context.cluster_id, is_new=True, is_busy=is_busy)
            return row, row.host, instance, views, version

        try:
            return self.context.store.read(closure)
        except REFUSED as error:
            raise Failed(f"server {self.uuid}: its database record failed validation: {error}") from error

    def _failed_to_prepare(self, row: InstanceRow, host: str, error: MeshError) -> Done | RetryAfter:
        """Try another host, but first verify that the guest is off if this one had permission to start it."""
        if self.context.store.read(lambda: start_permission.held(self.uuid, host)):
            try:
                found = self.compute(host).inspect(self.uuid)
            except HostSilent as silence:
                return self._unsettled(row, silence)
            except MeshError:  # The host cannot reach its hypervisor, so its report of the failure stands.
                found = None
            if found is not None and found.power_state == PowerState.RUNNING:
                return Done(then=partial(self.context.ports_changed, self.uuid))
        return self._elsewhere(row, error)

    def _unanswered(self, row: InstanceRow, host: str, error: HostSilent) -> Done | RetryAfter:
        """Try another host, unless this one has permission to start the guest."""
        is_permitted = False

        def forbid_start() -> None:  # In one transaction, so that no permission is granted after the check.
            nonlocal is_permitted
            if not (is_permitted := start_permission.held(self.uuid, host)):
                raise_generation(self.uuid)

        self.write(forbid_start)
        if not is_permitted:
            return self._elsewhere(row, error)
        is_slow = isinstance(error.__cause__, CallTimeout) and self.context.liveness.is_alive(host)
        if is_slow and self.state.start_timeouts < MAX_START_TIMEOUTS:  # Clients stop waiting when they see ERROR.
            self.state.start_timeouts += 1
            log.warning("%s is slow to start %s: still waiting", host, self.uuid)
            return RetryAfter(seconds=0, at_work=True)
        return self._unsettled(row, error)

    def _elsewhere(self, row: InstanceRow, error: MeshError) -> Done:
        """This host can't: undo there, and try another, or give up with every host's reason."""
        reasons = [*self.state.reasons, error.message[:MOST_DETAILS]]
        tried = [*self.state.tried, str(row.host)]
        self.state.reasons, self.state.tried = reasons, tried
        log.warning("%s of %s on %s: %s", self.kind, self.uuid, row.host, error.message)
        if not isinstance(error, ImageUnusable | VolumeError) and not is_own_fault(
            self.step, error
        ):  # `ask` has counted those
            self.context.scheduler.failed(str(row.host))
        if len(tried) >= CONF.scheduler.max_attempts or row.spec.forced_host:
            raise Failed("; ".join(reasons))
        # Raised first and committed: a start that is still on its way to that host is Stale from here on.
        if not isinstance(error, HostSilent):  # `_unanswered` has raised it already.
            self._raise_generation()
        self._clean(self.instance())
        self.next_round()

        def commit() -> None:
            claims.free(self.uuid)
            networks.bind(self.uuid, None)
            start_permission.withdraw(self.uuid)
            set_instance(self.uuid, host=None, node=None, task_state=TaskState.SCHEDULING)

        return Done(commit=commit, next="schedule", then=lambda: self.context.scheduler.release(self.uuid))

    def _unsettled(self, row: InstanceRow, error: HostSilent) -> RetryAfter:
        message = (
            f"{error.message}; {row.host} had permission to start this server and may be running it. This resolves "
            f"automatically when {row.host} returns; if it is permanently powered off, run `nova0 fence {row.host}`"
        )

        def commit() -> None:
            set_instance(self.uuid, vm_state=VmState.ERROR, task_state=None)
            record_fault(self.uuid, message, row.host)

        return RetryAfter(seconds=retry.UNKNOWN_RESULT.pause_s, commit=commit, next="settle")

    def _raise_generation(self) -> None:
        # Fenced: a boot that a delete superseded must not raise what the delete has told hosts already.
        raised = InstanceRow.update(generation=InstanceRow.generation + 1).where(InstanceRow.uuid == self.uuid)
        self.write(raised.execute)

    def _clean(self, row: InstanceRow) -> None:
        """Best effort at once; what a silent host keeps it is told to remove when it returns (`reconcile_guests`)."""
        if not row.host:
            return
        try:
            self.compute(row.host, timeout_s=2.0).delete(self.uuid, row.generation)
        except HostHasEnough:
            log.warning("%s is busy: cleanup of %s is deferred until the next reconciliation", row.host, self.uuid)
        except MeshError as error:
            log.warning("%s: cleanup of %s is deferred until the host returns: %s", row.host, self.uuid, error.message)
        else:
            return
        self.state.not_cleaned = [*self.state.not_cleaned, row.host]

    def _owe_drops(self) -> None:
        """In the last transaction. No comparison would remove the disk on such a host if the server moved there
        first."""
        for host in dict.fromkeys(self.state.not_cleaned):
            row, there = InstanceRow.known("uuid", self.uuid), HostRow.one("host", host)
            if there is not None and host != row.host:
                disk = disk_on(there.state.get("shared_storage", ""), row.spec.disk)
                deferred_calls.enqueue(host).drop_disk(self.uuid, row.generation, disk)

    def _end_in_error(self, host: str | None, message: str, details: str) -> None:
        claims.free(self.uuid)
        if host:
            after_commit(partial(self.context.scheduler.refused, host, self.uuid))
        networks.release(self.uuid)
        mappings.turn_all(self.uuid, "reserved")
        start_permission.withdraw(self.uuid)
        set_instance(
            self.uuid,
            vm_state=VmState.ERROR,
            task_state=None,
            host=None,
            node=None,
            admin_password=None,
        )
        record_fault(self.uuid, message, host, details)
