"""Puts a controller together: store, scheduler, conductor and what the API is given. No sockets here."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import gevent
import peewee
from gevent.pool import Pool

from nova0.controller import hooks
from nova0.controller.cells.parent.monitor import Monitor
from nova0.controller.compute.consoles.streams import ConsoleStreams
from nova0.controller.compute.hosts import departure
from nova0.controller.compute.hosts.auto_evacuation import AutoEvacuation
from nova0.controller.compute.hosts.removals import Removals
from nova0.controller.compute.instance_view import instance_of
from nova0.controller.compute.metrics import ServerMetrics
from nova0.controller.conductor.base import OperationContext
from nova0.controller.conductor.engine import Engine
from nova0.controller.conductor.service_agent import ServiceAgent
from nova0.controller.db.activity import recording, records
from nova0.controller.db.activity.subjects import Subject
from nova0.controller.db.changes.batch import ADMINS, change
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.store import Store, Topic
from nova0.controller.hosts import fences, privacy, shutdowns
from nova0.controller.hosts.fitting import REFUSED
from nova0.controller.hosts.liveness import TAKEOVER_GRACE_S, HostLiveness
from nova0.controller.image import catalogue as images
from nova0.controller.image import storage
from nova0.controller.image.cleaner import Cleaner
from nova0.controller.network.announcer import ChangeAnnouncer
from nova0.controller.notifications.publisher import Publisher
from nova0.controller.scheduler.hosts import claims
from nova0.controller.scheduler.scheduler import Scheduler
from nova0.controller.services import Services
from nova0.controller.specs import registry
from nova0.controller.traces.collector import Collector
from nova0.controller.upkeep import Upkeep
from nova0.mesh.bus import Bus, Member, Status
from nova0.mesh.errors import MeshError
from nova0.mesh.streams.stream import Stream
from nova0.mesh.surface import HOST
from nova0.objects import fields
from nova0.objects.ceph import ClusterStatus, Inspection, MemberStatus
from nova0.objects.console_log import ConsoleLog
from nova0.objects.diagnostics import Check, Diagnostics, HostLoad
from nova0.objects.host import Exits
from nova0.objects.instance import Instance
from nova0.objects.network.exposed import Transport
from nova0.objects.share import Share, ShareSource
from nova0.objects.states import ConsoleKind
from nova0.rpcapi.ceph import CephHostAPI
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.exposure import ExposureHostAPI
from nova0.rpcapi.network import NetworkAPI
from nova0.system.threads import Mailbox

log = logging.getLogger(__name__)
MAX_CONCURRENT_MEASUREMENTS = 256

BELIEVED_S = 0.15  # until no API worker believes any more what it knew of a host


class Controller:
    """One controller's parts, from opened store to running conductor."""

    def __init__(
        self, store: Store, bus: Bus, *, state_dir: Path, cluster_id: str, public_url: str, owner: str
    ) -> None:
        self.store, self.bus, self.cluster_id = store, bus, cluster_id
        hooks.load(store)
        bus.tasks.observe = partial(recording.task_run, store)
        self.liveness = HostLiveness(bus)
        self.scheduler = Scheduler(store, self.liveness)
        self.networks = ChangeAnnouncer(store, bus)
        self.context = OperationContext(
            store=store,
            bus=bus,
            scheduler=self.scheduler,
            liveness=self.liveness,
            cluster_id=cluster_id,
            state_dir=state_dir,
            networks_changed=self.networks.changed,
            ports_changed=self.networks.ports_changed,
        )
        self.agents: dict[str, ServiceAgent] = {
            spec.name: registry.resolve(spec.agent)(spec.name, self.context) for spec in registry.specs() if spec.agent
        }
        self._announcements = Mailbox(self._announce)
        self.traces = Collector(store, bus, self.liveness)
        self.engine = Engine(self.context, owner, self.traces)
        self.publisher = Publisher(store, bus)
        self.removals = Removals(self.context)
        self.auto_evacuation = AutoEvacuation(self.context)
        self.upkeep = Upkeep(store, state_dir, bus.tasks)
        self._shutdowns = shutdowns.Recorder(self.store, self.liveness)
        self.image_cleaner = Cleaner(store, state_dir, bus.tasks)
        self.cells = Monitor(store, state_dir, bus.tasks)
        self.metrics = ServerMetrics(store, bus, self.liveness.alive, state_dir)
        self.services = self.context.services = Services(
            store=store,
            hosts=self.liveness,
            guests=Guests(self),
            placement=self.scheduler,
            traces=self.traces,
            usage=self.metrics,
            state_dir=state_dir,
            public_url=public_url,
        )

    def take_over(self) -> None:
        """Before `start`, release the operations of the previous leader, and give hosts time to report."""
        self.liveness.doubt_failures(TAKEOVER_GRACE_S)
        unfinished = OperationRow.state.in_(UNFINISHED) & OperationRow.lease_until.is_null(False)

        def release() -> None:
            OperationRow.update(lease_until=None).where(unfinished).execute()
            records.add("controller.lead", Subject("host", name=self.bus.host))

        self.store.write(release)

    def start(self) -> None:
        """Audit the claims, then take up the work an earlier run left."""
        storage.make_folder(self.services.state_dir)
        self.store.write(lambda: privacy.remember(self.bus.host))
        for line in self.store.write(claims.audit):
            log.warning("allocation audit: %s", line)
        self.store.write(images.requeue)
        self.scheduler.stale()
        for agent in self.agents.values():
            agent.start()
        self.store.subscribe(Topic.SERVICES, self._announcements.post)
        self.bus.on_member(self._member_changed)
        self._shutdowns.changed()
        self.networks.start()
        self.publisher.start()
        self.engine.start()
        self.upkeep.start()
        self.image_cleaner.start()
        self.metrics.start()
        self.cells.start()

    def stop(self, timeout_s: float = 5.0) -> None:
        """Steps of operations under way get `timeout_s` to end; the others are taken up after the next start."""
        for agent in self.agents.values():
            agent.stop()
        self._shutdowns.stop()
        self.cells.stop()
        self.metrics.stop()
        self.upkeep.stop()
        self.image_cleaner.stop()
        self.removals.stop()
        self.auto_evacuation.stop()
        self.engine.stop(timeout_s)
        self.publisher.stop()
        self.networks.stop()
        self._announcements.close()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """For who puts other contents into the store: work under way is dropped, and hosts are read again after it."""
        with self.engine.paused(), self.image_cleaner.removing:
            self.removals.stop()
            yield
            self.scheduler.host_states.start_over()

    def _announce(self, notice: str | None) -> None:
        if notice:
            service, _, detail = notice.partition(":")
            gevent.spawn(self.agents[service].announce, detail)

    def _member_changed(self, member: Member, before: Status) -> None:
        news = None if member.host in self.liveness.evicted() else change("hosts", ADMINS)  # its servers are UNKNOWN
        gevent.spawn_later(BELIEVED_S, self.store.publish, Topic.CHANGES, news)
        if ComputeAPI.topic in member.topics:
            if member.status is Status.DOWN:
                for agent in self.agents.values():
                    gevent.spawn(agent.host_went_down)
            if news is None:  # The host was evicted.
                gevent.spawn(departure.withdraw_shares, self.store, [member.host])
            if member.status is Status.LEFT or (member.status is Status.UP and before is not Status.SUSPECT):
                self._shutdowns.changed()
            log.info(
                "host %s: %s, was %s%s",
                member.host,
                member.status,
                before,
                f" ({member.detail})" if member.detail else "",
            )


class Guests:
    """Answers `services.Guests` by asking the host."""

    def __init__(self, controller: Controller) -> None:
        self._controller = controller
        self._changed_again: dict[str, bool] = {}  # It has an entry for each server whose metadata is being sent.
        self._consoles = ConsoleStreams()

    def console_log(self, host: str, instance_uuid: str, most_bytes: int) -> bytes:
        """Raises the host's errors, or Unreachable / CallTimeout."""
        return self._controller.bus.stub(ComputeAPI, host).console_log(instance_uuid, most_bytes)

    def read_log(
        self, host: str, instance_uuid: str, max_bytes: int, lines: int | None, with_times: bool
    ) -> ConsoleLog:
        """Raises as `console_log`."""
        return self._controller.bus.stub(ComputeAPI, host).read_log(instance_uuid, max_bytes, lines, with_times)

    def console_kinds(self, host: str, instance_uuid: str) -> list[ConsoleKind]:
        """Raises as `console_log`."""
        return self._controller.bus.stub(ComputeAPI, host).console_kinds(instance_uuid)

    def console(self, host: str, instance_uuid: str, kind: ConsoleKind, project_id: str) -> Stream:
        """Raises as `console_log`."""
        return self._consoles.open(self._controller.bus, host, instance_uuid, kind, project_id)

    def check_share(self, share: Share) -> str:
        return self._controller.bus.stub(ComputeAPI, share.host or "").check_share(share)

    def find_share(self, share: Share, *, create: bool) -> ShareSource:
        return self._controller.bus.stub(ComputeAPI, share.host or "").find_share(share, create)

    def ceph_inspect(self, host: str, disk: str, size_bytes: int) -> Inspection:
        return self._controller.bus.stub(CephHostAPI, host).ceph_inspect(disk, size_bytes)

    def ceph_member_status(self, host: str) -> MemberStatus:
        return self._controller.bus.stub(CephHostAPI, host).ceph_member_status()

    def ceph_cluster_status(self, host: str) -> ClusterStatus:
        return self._controller.bus.stub(CephHostAPI, host).ceph_cluster_status()

    def share_warnings(self, host: str, instance_uuid: str) -> list[str]:
        return self._controller.bus.stub(ComputeAPI, host).share_warnings(instance_uuid)

    def exits(self, host: str, instance_uuid: str) -> Exits | None:
        found = self._controller.bus.stub(ComputeAPI, host).inspect(instance_uuid)
        return found.exits if found else None

    def screenshot(self, host: str, instance_uuid: str, project_id: str) -> bytes:
        """Raises as `console_log`."""
        return self._controller.bus.stub(ComputeAPI, host).screenshot(instance_uuid, project_id)

    def diagnostics(self, host: str, instance_uuid: str) -> Diagnostics:
        """Raises as `console_log`."""
        return self._controller.bus.stub(ComputeAPI, host).diagnostics(instance_uuid)

    def metrics(self, instance_uuid: str) -> dict[str, Any]:
        return self._controller.metrics.of(instance_uuid)

    def live_metrics(self, host: str, instance_uuid: str) -> dict[str, Any]:
        return self._controller.metrics.live(host, instance_uuid)

    def doctor(self, host: str) -> list[Check]:
        """Raises the mesh's errors."""
        return self._controller.bus.stub(ComputeAPI, host).doctor()

    def announce_fences(self) -> list[str]:
        return fences.announce(self._controller.bus, self._controller.liveness.alive())

    def loads(self, hosts: list[str]) -> dict[str, HostLoad]:
        found: dict[str, HostLoad] = {}

        def measure(host: str) -> None:
            try:
                found[host] = self._controller.bus.stub(ComputeAPI, host).measure_load()
            except MeshError as error:
                log.debug("%s: its load is unknown: %s", host, error)

        Pool(MAX_CONCURRENT_MEASUREMENTS).map(measure, hosts)
        return found

    def update_metadata(self, *instance_uuids: str) -> None:
        """In the background, one after the other; a host that misses it gets it with its next comparison."""

        def send() -> None:
            for uuid in instance_uuids:
                self._describe_in_order(uuid)

        gevent.spawn(send)

    def tunnel(self, host: str, network_id: str, ip: str, port: int, project_id: str) -> Stream:
        """Raises NetworkError, NotSupported, or the mesh's errors."""
        bus = self._controller.bus
        ticket = bus.stub(NetworkAPI, host).tunnel(network_id, ip, port, project_id)
        return bus.open_stream(ticket, of=host, roles=(HOST,))

    def can_listen(self, host: str, protocol: Transport, address: str, port: int) -> bool:
        """Raises as `expose`."""
        return self._controller.bus.stub(ExposureHostAPI, host).can_listen(protocol, address, port)

    def expose(self, host: str, exposed_id: str) -> bool:
        """Raises NetworkError, or the mesh's errors."""
        return self._controller.bus.stub(ExposureHostAPI, host).expose(exposed_id)

    def networks_changed(self, network_ids: list[str]) -> None:
        self._controller.networks.changed(network_ids)

    def _describe_in_order(self, uuid: str) -> None:
        """Send one update of a server at a time, because an older update could otherwise reach the host last."""
        is_sending, self._changed_again[uuid] = uuid in self._changed_again, True
        if is_sending:
            return
        try:
            while self._changed_again[uuid]:
                self._changed_again[uuid] = False
                self._describe(uuid)
        finally:
            del self._changed_again[uuid]

    def _describe(self, uuid: str) -> None:
        controller = self._controller

        def closure() -> tuple[str | None, Instance]:
            row = InstanceRow.known("uuid", uuid)
            return row.host, fields.checked(instance_of(row, controller.cluster_id))

        try:
            host, instance = controller.store.read(closure)
            if host:
                controller.bus.stub(ComputeAPI, host).update_metadata(instance)
        except (MeshError, peewee.DoesNotExist, *REFUSED) as error:
            log.warning("metadata of %s not sent to its host: %s", uuid, error)


def quietly(step: str, function: Callable[[], None]) -> None:
    """Run one step of a shutdown; a failure is logged and does not stop the next."""
    try:
        function()
    except Exception:
        log.exception("while stopping: %s", step)
