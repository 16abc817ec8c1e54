"""Renews this host's lease, with the controller or else a majority of hosts, and votes for the others'. When it has
ended, the guests that opt into automatic evacuation lose their power, and only the controller gives it back."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial

import gevent
from gevent.event import Event
from gevent.util import wrap_errors
from msgspec.structs import replace
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.guests.guests import Guests
from nova0.host.guests.lease import is_evacuated_automatically
from nova0.host.guests.records import Record
from nova0.host.virt import capabilities
from nova0.mesh.bus import Bus
from nova0.mesh.errors import MeshError
from nova0.objects.capabilities import Operation
from nova0.objects.errors import ControllerUnavailable, NotSupported
from nova0.objects.fields import one_line
from nova0.objects.host import MOST_SELF_FENCED, SelfFence, Trouble
from nova0.objects.instance import HA_PROPERTY, Instance, is_replicated, opts_in
from nova0.objects.states import PowerState
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.conductor import ConductorAPI
from nova0.system import clock
from nova0.system.daemons import wait_until

LOG = logging.getLogger(__name__)
RENEWALS = 6  # within one lease; each question may take as long as the pause between two
REPLICATED_S = 30.0  # This lease applies to replicated servers if self_fence_s is 0.
LAST_RENEWAL_TIMEOUT_S, SUSPEND_TIMEOUT_S = 1.0, 20.0
LONGEST_S = 1e6  # that is ever told

declare(
    [
        cfg.FloatOpt(
            "self_fence_s",
            default=0.0,
            min=0,
            max=3600,
            help="Seconds without a response from the controller or a majority of hosts, after which this host powers "
            "off servers that use automatic evacuation. This applies even while nova0 is stopped on the host. Other "
            "hosts take over the servers after twice this time. 30 or more is recommended. 0: only replicated "
            "servers, after 30 seconds. See docs/how-to/evacuate.md.",
        )
    ]
)


class SelfFencing:
    """`regained` is called when a lease that had ended is renewed."""

    def __init__(self, guests: Guests, bus: Bus, regained: Callable[[], None]) -> None:
        self._guests, self._lease, self._bus, self._regained = guests, guests.lease, bus, regained
        self._started, self._votes = clock.ticks(), dict[str, float]()
        self._voters: tuple[str, ...] = ()
        self._failure, self._notes_cuts, self._has_watchdog = "", True, True
        self._greenlet: gevent.Greenlet | None = None
        self._is_due, self._is_suspended = Event(), False

    def open(self) -> None:
        """After the lease's."""
        self._voters = self._lease.promises[-1].voters if self._lease.promises else ()
        self._notes_cuts = self._lease.is_of_this_boot  # else resume_guests_state_on_host_boot decides
        self._greenlet = gevent.spawn(self._keep)
        self._guests.records.on_change = self._record_changed

    def close(self) -> None:
        """Renew the lease a last time, so that a restart of the agent has all of it."""
        self._guests.records.on_change = lambda record: None
        if self._greenlet is not None:
            self._greenlet.kill()
        if self._lease.servers and self._lease.left_s() > 0:
            self._failure_of(partial(self._renew, self._lease.promises[-1], LAST_RENEWAL_TIMEOUT_S))

    def renew_soon(self) -> None:
        self._is_due.set()

    def suspend(self) -> None:
        """Withdraw all promises until this agent restarts. Raise ControllerUnavailable unless that is confirmed."""
        self._is_suspended = True
        self.renew_soon()
        if not wait_until(lambda: not self._lease.promises, SUSPEND_TIMEOUT_S, 0.1):
            self._is_suspended = False
            raise ControllerUnavailable("the controller has not confirmed that it suspends this host's evacuation")

    def _record_changed(self, record: Record) -> None:
        if not self._greenlet and is_replicated(record.instance.metadata):
            self._greenlet = gevent.spawn(self._keep)

    def _seconds(self) -> float:
        """Return the length of the lease that this host wants, or 0."""
        return 0.0 if self._is_suspended else float(CONF.self_fence_s) or REPLICATED_S * bool(self._fenced())

    def _fenced(self) -> set[str]:
        """Return the servers that this host wants to fence."""
        instances = (record.instance for record in self._guests.records.all() if not self._is_suspended)
        return {
            one.uuid
            for one in instances
            if (CONF.self_fence_s or is_replicated(one.metadata)) and is_evacuated_automatically(one)
        }

    def vote_for(self, host: str) -> None:
        self._votes[host] = clock.ticks()

    def since_vote(self, host: str) -> float:
        """An earlier process may have voted until this one began."""
        return min(clock.ticks() - self._votes.get(host, self._started), LONGEST_S)

    def need_fencing(self) -> int:
        """How many servers opt in that this host makes no promise for."""
        return len(self._opting_in() - self._fenced())

    def troubles(self) -> list[Trouble]:
        found = [
            self._not_evacuated(instance)
            for instance in (record.instance for record in self._guests.records.all())
            if opts_in(instance.metadata, CONF.auto_evacuate) and not instance.root_outlives_host
        ]
        if not self._failure:
            return found
        remedy = "set self_fence_s = 0 on this host, and run `nova0 down` and `nova0 up` there"
        failure = Trouble(
            what=one_line(f"the host can't fence itself: {self._failure}"),
            remedy=f"fix the cause, or {remedy}" if self._has_watchdog else remedy,
            key="cannot fence",
            title=f"Host {self._guests.host} cannot fence itself",
        )
        return [failure, *found]

    def _not_evacuated(self, instance: Instance) -> Trouble:
        """Describe a server that opts in with a local root disk, and advise only what its driver supports."""
        driver = capabilities.of(type(self._guests.driver.for_server(instance)))
        cause = "its disk is on local storage"
        if Operation.EVACUATE in driver.operations and Operation.SHARED_STORAGE in driver.operations:
            remedy = "migrate it to a host with shared_storage_path"
        elif Operation.EVACUATE in driver.operations and driver.boots_from_volumes:
            remedy = "create it again with its root disk on a volume"
        else:
            cause = driver.refusal("that")
            remedy = f"run `openstack server set --property {HA_PROPERTY}=False {instance.uuid}`"
            if Operation.BACKUP in driver.operations:
                remedy = f"protect it with `nova0 backup-plan add {instance.uuid}`, and {remedy}"
        return Trouble(
            what=one_line(f"server {instance.name} is not evacuated automatically, because {cause}"),
            remedy=remedy,
            server=instance.uuid,
            key="not evacuated",
            title=one_line(f"Server {instance.name} would not survive the loss of its host"),
        )

    def _opting_in(self) -> set[str]:
        return {record.uuid for record in self._guests.records.all() if is_evacuated_automatically(record.instance)}

    def _keep(self) -> None:
        while self._seconds() or self._lease.promises:
            self._is_due.clear()
            promise = self._promise()
            pause_s = min(one.seconds for one in (*self._lease.promises, promise)) / RENEWALS
            failure = self._failure_of(partial(self._bind_to, promise))
            if self._lease.promises:  # what can't be kept is not promised
                promise = replace(promise, servers=()) if failure else promise
                failure = self._failure_of(partial(self._renew, promise, pause_s)) or failure
            if failure not in ("", self._failure):
                LOG.error("%s can't fence itself: %s", self._guests.host, failure)
            self._failure = failure
            self._is_due.wait(pause_s)

    def _failure_of(self, step: Callable[[], None]) -> str:
        try:
            step()
        except Exception as error:  # noqa: BLE001 - told, and tried again: guests depend on this loop
            self._has_watchdog &= not isinstance(error, NotSupported)
            return getattr(error, "message", "") or f"{type(error).__name__}: {error}"
        return ""

    def _promise(self) -> SelfFence:
        """With the option off, one that takes the earlier ones back. No server is added to a lease that is ending."""
        seconds, servers = self._seconds() or self._lease.promises[-1].seconds, self._fenced()
        if self._lease.left_s() < seconds / 2:
            servers &= self._lease.servers
        return SelfFence(seconds=seconds, servers=tuple(sorted(servers)[:MOST_SELF_FENCED]), voters=self._voters)

    def _bind_to(self, promise: SelfFence) -> None:
        """Before it is sent: its answer may be lost."""
        lease = self._lease
        lease.hold_to(lease.promises if promise in lease.promises else [*lease.promises, promise])
        self._guests.driver.keep_watchdog(lease.path)

    def _renew(self, promise: SelfFence, timeout_s: float) -> None:
        lease, asked_at = self._lease, clock.ticks()
        try:
            voters = self._bus.stub(ConductorAPI, timeout_s=timeout_s).renew_lease(promise)
        except MeshError:
            if lease.left_s() > 0 and self._has_majority(timeout_s) and lease.left_s() > 0:
                lease.renew(asked_at)
            else:
                self._cut_if_ended()
            return
        self._voters = tuple(voter for voter in voters if voter != self._guests.host)
        had_ended = lease.left_s() <= 0
        self._note_cuts()
        with suppress(OSError):  # then another process would leave them stopped
            lease.hold_to(lease.promises)
        lease.renew(asked_at)
        self._notes_cuts = True
        if had_ended:
            self._regained()
        lease.hold_to([promise] if self._seconds() or promise.servers else [])

    def _has_majority(self, timeout_s: float) -> bool:
        promises = self._lease.promises
        asked = {
            voter: gevent.spawn(wrap_errors(MeshError, self._bus.stub(ComputeAPI, voter, timeout_s=timeout_s).vote))
            for voter in {voter for one in promises for voter in one.voters}
        }
        try:
            gevent.joinall(list(asked.values()), timeout=timeout_s)
            votes = [voter for voter, one in asked.items() if one.successful() and one.value is None]
        finally:
            gevent.killall(list(asked.values()))
        return all(one.is_majority(votes) for one in promises)

    def _note_cuts(self) -> None:
        """The watchdog does not say what it did."""
        lease, records = self._lease, self._guests.records
        ended = {uuid for uuid in lease.servers if lease.has_ended_for(uuid) and records.get(uuid)}
        if self._notes_cuts and ended - lease.cut:
            LOG.error(
                "%s has fenced itself: %d servers are off until the controller answers", self._guests.host, len(ended)
            )
            lease.cut |= ended

    def _cut_if_ended(self) -> None:
        """As the watchdog does; without a lock, whose holder may wait for anything."""
        self._note_cuts()
        for uuid in filter(self._lease.has_ended_for, list(self._lease.servers)):
            with suppress(MeshError):  # it is looked at again
                if self._guests.info(uuid).power_state in (PowerState.RUNNING, PowerState.PAUSED):
                    self._guests.driver.cut_power(uuid)
