"""Servers that opt in are evacuated without a person, once it is certain that their host runs them no more: it was
switched off, or it has promised to cut their power. Silence alone never counts. Decision 39."""

from __future__ import annotations

import logging
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Any

import gevent
import msgspec
from gevent.pool import Group
from gevent.util import wrap_errors

from nova0.config import CONF
from nova0.controller.compute.hosts import compute_services
from nova0.controller.compute.operations import evacuate
from nova0.controller.conductor.operation import OperationContext
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.errors import ApiError, Conflict
from nova0.controller.hosts import fence_command, fences, host_records
from nova0.controller.servers import server_actions
from nova0.controller.volume import attachments
from nova0.controller.volume.scheduler import pools
from nova0.controller.volume.tables import VolumeExportRow, VolumeRow
from nova0.mesh.bus import Member, Status
from nova0.mesh.errors import MeshError
from nova0.objects.errors import ControllerUnavailable
from nova0.objects.host import MOST_VOTERS, SelfFence
from nova0.objects.instance import opts_in, storage_of
from nova0.rpcapi.compute import ComputeAPI
from nova0.system import clock

log = logging.getLogger(__name__)
RETRY_S = (60.0, 3600.0)  # first and longest pause before a fencing or an evacuation is tried again
FENCING = "fencing"


def renew_lease(host: str, promise: SelfFence, now: float, alive: set[str]) -> tuple[str, ...]:
    """In a transaction: see ConductorAPI.renew_lease. `now`: by the steady clock. A dead host is no voter: it would
    count against every majority, and against every evacuation."""
    if not HostRow.change({"host": host}, self_fence=msgspec.to_builtins(promise), lease_renewed_at=now):
        raise ControllerUnavailable(f"{host} has not reported yet")
    others = HostRow.select(HostRow.host).where(HostRow.host != host, ~HostRow.forced_down).order_by(HostRow.id)
    return tuple(islice((row.host for row in others if row.host in alive), MOST_VOTERS))


@dataclass
class _Outage:
    """Of one host, since this process has missed it."""

    began: float  # in ticks
    is_off: bool = False
    is_seen_to: bool = False
    state: str = ""  # for people
    not_fenced: str = "the host will be powered off later"  # why the command failed last
    tries: dict[str, tuple[float, float]] = field(default_factory=dict)  # by server, or FENCING: when, next pause

    def is_due(self, what: str) -> bool:
        return clock.ticks() >= self.tries.get(what, (0.0,))[0]

    def tried(self, what: str) -> None:
        pause_s = self.tries.get(what, (0.0, RETRY_S[0]))[1]
        self.tries[what] = clock.ticks() + pause_s, min(2 * pause_s, RETRY_S[1])


class AutoEvacuation:
    """Nothing of it need outlive the process: all waits begin again, and a host that is off is switched off again."""

    def __init__(self, context: OperationContext) -> None:
        self._context, self._started = context, clock.ticks()
        self._outages: dict[str, _Outage] = {}
        # These hosts were up since this process began. A new leader knows some of them from its time as a follower.
        members = (one for one in context.bus.members() if ComputeAPI.topic in one.topics)
        self._seen_up = {one.host for one in members if one.status is Status.DOWN and one.beat_age_s is not None}
        self._working = Group()
        context.bus.on_member(self._member_changed)

    def stop(self) -> None:
        self._working.kill()

    def look(self) -> str:
        """See to each silent host with shared storage or volumes in use, in the background. Returns how they stand,
        for people."""
        alive = self._context.liveness.alive()

        self._seen_up |= alive

        def storages() -> tuple[dict[str, Any], set[str], set[str]]:
            """Of each host; the hosts that take servers; and those whose servers have volumes."""
            known: Any = HostRow.select(HostRow.host, HostRow.disabled, HostRow.forced_down)
            takes = {host: not (disabled or fenced) for host, disabled, fenced in known.tuples()}
            if takes.keys() <= alive:
                return {}, set(), set()
            using: Any = VolumeExportRow.select(VolumeExportRow.host).distinct()
            taking = {host for host in alive if takes.get(host)}
            return host_records.reported("shared_storage"), taking, {row.host for row in using}

        shared, takers, users = self._context.store.read(storages)
        silent = [host for host, storage in shared.items() if (storage or host in users) and host not in alive]
        self._outages = {host: self._outages.get(host) or _Outage(clock.ticks()) for host in silent}
        for host, outage in self._outages.items():
            if not outage.is_seen_to:
                outage.is_seen_to = True
                self._working.spawn(self._see_to, host, outage, {shared.get(other) for other in takers})
        return "; ".join(f"{host}: {one.state}" for host, one in self._outages.items() if one.state) or "none"

    def _member_changed(self, member: Member, before: Status) -> None:
        if ComputeAPI.topic in member.topics and member.status is Status.UP:
            self._outages.pop(member.host, None)
            self._seen_up.add(member.host)

    def _see_to(self, host: str, outage: _Outage, reachable: set[Any]) -> None:
        """`reachable`: the storages of hosts that take servers. A controller that is cut off itself has none."""
        try:
            with self._context.bus.tasks.run(f"evacuate {host}"):
                row, servers = self._context.store.read(
                    partial(_opting_in, host, reachable, self._context.liveness.alive())
                )
                state = self._evacuate(row, [server.uuid for server in servers], outage) if row and servers else ""
            if state not in ("", outage.state):
                log.warning("automatic evacuation of %s: %s", host, state)
            outage.state = state
        except Exception:
            log.exception("automatic evacuation of %s failed; retrying", host)
        finally:
            outage.is_seen_to = False

    def _evacuate(self, row: HostRow, uuids: list[str], outage: _Outage) -> str:
        why_not = "" if outage.is_off else self._switch_off(row, outage)
        if why_not:
            cut = self._self_fenced(row)
            if cut.isdisjoint(uuids):
                return f"waiting, because the servers may still be running: {why_not}"
            uuids = [uuid for uuid in uuids if uuid in cut]
        refusal = ""
        for uuid in filter(outage.is_due, uuids):
            try:
                self._context.store.write(partial(self._begin, row, uuid, outage))
                outage.tried(uuid)
            except ApiError as error:  # mostly for an operation that is about to fail
                refusal = f"; {error}"
        return (
            f"the host {'has fenced itself' if why_not else 'was powered off'}: {len(uuids)} server(s) "
            f"remaining{refusal}"
        )

    def _switch_off(self, row: HostRow, outage: _Outage) -> str:
        """Why it is not off; "" where it is."""
        context, host = self._context, row.host
        if not CONF.fence_command:
            return "there is no fence_command, and the host is not known to have fenced itself"
        if host == context.bus.host or row.disabled or context.liveness.status_of(host).status == Status.LEFT:
            return (
                "the host will not be powered off, because it is disabled, was shut down cleanly, or runs the "
                "controller"
            )
        if context.liveness.status_of(host).status == Status.INCOMPATIBLE:
            return (
                "the host will not be powered off, because it has not failed: it runs an incompatible version of nova0"
            )
        if host not in self._seen_up:
            return (
                "the host will not be powered off, because it may have been shut down cleanly while the controller "
                "was down"
            )
        if clock.ticks() - outage.began < CONF.fence_after_s:
            return f"the host will be powered off after {CONF.fence_after_s:g} s"
        if not outage.is_due(FENCING) or self._outages.get(host) is not outage:
            return outage.not_fenced
        outage.tried(FENCING)
        log.warning("%s is down: powering it off", host)
        try:
            fence_command.switch_off(host)
        except fence_command.NotFenced as error:
            outage.not_fenced = str(error)
            return outage.not_fenced
        fence = partial(compute_services.set_status, disabled=None, reason=None, forced_down=True)
        context.store.write(lambda: fence(HostRow.known("host", host)))
        fences.announce(context.bus, context.liveness.alive())
        outage.is_off = True
        return ""

    def _self_fenced(self, row: HostRow) -> set[str]:
        """The servers whose power it has cut: for twice its time neither we have answered it, nor a majority can."""
        if not row.self_fence or row.lease_renewed_at is None:
            return set()
        promise, bus = msgspec.convert(row.self_fence, SelfFence), self._context.bus
        unanswered_s = min(self._context.store.clock.now() - row.lease_renewed_at, clock.ticks() - self._started)
        if unanswered_s < 2 * promise.seconds:
            return set()
        asked = {
            voter: gevent.spawn(wrap_errors(MeshError, bus.stub(ComputeAPI, voter).since_vote), row.host)
            for voter in promise.voters
        }
        try:
            gevent.joinall(list(asked.values()), timeout=promise.seconds / 2)  # so that their silences overlap
            silences = {voter: one.value for voter, one in asked.items() if isinstance(one.value, float)}
        finally:
            gevent.killall(list(asked.values()))
        may_vote = [voter for voter in promise.voters if silences.get(voter, 0.0) < 2 * promise.seconds]
        return set() if promise.is_majority(may_vote) else set(promise.servers)

    def _begin(self, seen: HostRow, uuid: str, outage: _Outage) -> None:
        """In a transaction; not if the host was heard since it was `seen`."""
        row, server = HostRow.known("host", seen.host), InstanceRow.known("uuid", uuid)
        is_back = row.lease_renewed_at != seen.lease_renewed_at or self._outages.get(row.host) is not outage
        if server.host == row.host and not is_back:
            _refuse_full_pool(server)
            body = evacuate.EvacuateOptions(self_fenced=not outage.is_off, is_automatic=True)
            server_actions.begin_task("evacuate", evacuate.AUTOMATIC, uuid, server_actions.system_context(server), body)


def _refuse_full_pool(server: InstanceRow) -> None:
    """Raise Conflict while a volume's pool is full, because the server could not start on another host."""
    full = {(one.host, one.pool.backend) for one in pools.everything(lambda _: True) if "full" in one.pool.states}
    for volume in (VolumeRow.known("id", one.volume_id) for one in attachments.of_server(server.uuid)):
        if (volume.host, volume.backend) in full:
            raise Conflict(f"waiting, because the pool {volume.backend} is full")


def _opting_in(host: str, reachable: set[Any], alive: set[str]) -> tuple[HostRow | None, list[InstanceRow]]:
    """In a transaction: the host, and those of its servers that can be evacuated with their disks."""
    row = HostRow.one("host", host)
    by_default = bool(row and row.state.get("auto_evacuate"))
    movable = InstanceRow.vm_state.in_(evacuate.AUTOMATIC.allowed.vm_states) & InstanceRow.launched_at.is_null(False)
    servers = InstanceRow.select().where(InstanceRow.host == host, InstanceRow.deleted_at.is_null(), movable)
    asking = (one for one in servers if opts_in(one.metadata or {}, by_default) and _could_run(one, reachable, alive))
    return row, [one for one in asking if not server_actions.held_state(one)]


def _could_run(server: InstanceRow, reachable: set[Any], alive: set[str]) -> bool:
    """Elsewhere. One whose volume is kept by a silent host could not start, and is better left where it may run."""
    if not server.shown_spec.root_volume:
        return storage_of(server.shown_spec.disk) in reachable - {""}
    keepers = {VolumeRow.known("id", one.volume_id).host for one in attachments.of_server(server.uuid)}
    return bool(reachable) and keepers <= alive
