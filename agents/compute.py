"""The compute agent: runs servers on this machine.

Read here what a compute host answers and does on a timer; how each step is done is in nova0/host/operations,
one file an operation.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from functools import partial

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.backup import inventory, sources
from nova0.host.compute import load, spans
from nova0.host.compute.compute_host import ComputeHost
from nova0.host.compute.doctor import Doctor
from nova0.host.operations import (
    adopt,
    by_person,
    delete,
    disks,
    firmware,
    incoming,
    instant,
    interfaces,
    local_start,
    outgoing,
    power_off,
    prepare,
    running,
    share_files,
    snapshots,
    space,
    start,
    volumes,
)
from nova0.host.shares.sources import find, resolve
from nova0.mesh.calls.dispatcher import current_call
from nova0.mesh.errors import BadArguments, UnknownMethod
from nova0.mesh.streams.files import FileOffer, Files
from nova0.mesh.streams.tickets import Ticket
from nova0.mesh.surface import every
from nova0.objects.backup import Bitmaps, CaptureStatus, Chunk, DiskFormat, DiskOffer
from nova0.objects.console_log import ConsoleLog
from nova0.objects.devices import FirmwareState
from nova0.objects.diagnostics import Check, Diagnostics, GuestCounters, HostLoad, HostSpans
from nova0.objects.host import Exits, GuestInfo, HeldGuest, HostState, MigrationMode, MigrationProgress
from nova0.objects.image import ImageRef
from nova0.objects.instance import Instance
from nova0.objects.network.connections import TrackedConnection
from nova0.objects.network.topology import NetworkPiece, NetworkView, Port, whole
from nova0.objects.nodes import Enrolment, NodeInfo
from nova0.objects.recovery import ServerCopy
from nova0.objects.share import Share, ShareSource
from nova0.objects.share_files import Entry, Page, Part
from nova0.objects.space import Transfer
from nova0.objects.states import ConsoleKind, MigrationWish, SourceState, TargetOrder, TargetState
from nova0.objects.volume import Mirror, Volume
from nova0.rpcapi.compute import ComputeAPI
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)

declare(
    [
        cfg.IntOpt(
            "remove_unused_original_minimum_age_seconds",
            default=86400,
            min=0,
            help="Seconds a base image stays in the cache after its last use.",
        ),
    ]
)


class ComputeAgent(ComputeAPI):
    def __init__(self, machine: ComputeHost) -> None:
        self.machine, self._guests = machine, machine.guests
        self._files = Files(machine.bus)
        settings = machine.settings
        self._doctor = Doctor(machine.host, settings.state_dir, settings.compute_driver or CONF.compute_driver)

    # the life of a server

    def prepare(self, instance: Instance, networks: list[NetworkPiece], and_start: bool = False) -> GuestInfo:
        work = start.prepare_and_start if and_start else prepare.prepare
        return work(self._guests, instance, self._views(networks), self.machine.bus.progress)

    def redefine(self, instance: Instance, networks: list[NetworkPiece]) -> None:
        prepare.redefine(self._guests, instance, self._views(networks))

    def cache_image(self, image: ImageRef) -> None:
        prepare.cache_image(self._guests, image, self.machine.bus.progress)

    def start(self, uuid: str, generation: int) -> GuestInfo:
        return start.start(self._guests, uuid, generation)

    def stop(self, uuid: str, generation: int, shutdown_timeout_s: float) -> GuestInfo:
        return power_off.stop(self._guests, uuid, generation, shutdown_timeout_s)

    def reboot(self, uuid: str, generation: int, hard: bool) -> GuestInfo:
        return power_off.reboot(self._guests, uuid, generation, hard)

    def pause(self, uuid: str, generation: int) -> GuestInfo:
        return power_off.pause(self._guests, uuid, generation)

    def unpause(self, uuid: str, generation: int) -> GuestInfo:
        return power_off.unpause(self._guests, uuid, generation)

    def suspend(self, uuid: str, generation: int) -> GuestInfo:
        return power_off.suspend(self._guests, uuid, generation)

    def hand_over(self, uuid: str, generation: int, shutdown_timeout_s: float) -> None:
        power_off.hand_over(self._guests, uuid, generation, shutdown_timeout_s)

    def export_disk(self, uuid: str, generation: int, disk: str, copy: str) -> str:
        return disks.export(self._guests, uuid, generation, disk, copy)

    def offer_disk(self, uuid: str, copy: str, peer: str) -> FileOffer:
        return disks.offer(self._guests, self._files, uuid, copy, peer)

    def receive_disk(self, instance: Instance, disk_format: str, offer: FileOffer | None, device: str = "") -> None:
        progress = current_call().progress  # it is called from the greenlets of the stream
        disks.receive(self._guests, self._files, instance, disk_format, offer, progress, device)

    def restore_disk(self, instance: Instance, disk_format: DiskFormat, offer: DiskOffer, device: str = "") -> None:
        disks.restore(self._guests, self.machine.bus, instance, disk_format, offer, device)

    def read_firmware_state(self, uuid: str, generation: int, disk: str) -> FirmwareState:
        return firmware.read(self._guests, uuid, generation, disk)

    def write_firmware_state(self, uuid: str, generation: int, disk: str, state: FirmwareState) -> None:
        firmware.write(self._guests, uuid, generation, disk, state)

    def link_disk(self, instance: Instance, host: str, disk: str) -> None:
        disks.link(self._guests, instance, host, disk)

    def unlink_disk(self, uuid: str, host: str, disk: str) -> None:
        disks.unlink(self._guests, uuid, host, disk)

    def drop_disk(self, uuid: str, generation: int, disk: str) -> None:
        disks.drop(self._guests, uuid, generation, disk)

    def prepare_incoming(self, instance: Instance, networks: list[NetworkPiece], mode: MigrationMode) -> None:
        incoming.prepare(self._guests, instance, self._views(networks), mode)

    def offer_incoming(self, uuid: str, generation: int, source: str, mode: MigrationMode) -> dict[str, Ticket]:
        return incoming.offer(self._guests, self.machine.bus, uuid, generation, source, mode)

    def take_connections(self, uuid: str, port_id: str, connections: list[TrackedConnection]) -> None:
        incoming.take_connections(self._guests, self.machine.bus.caller().host, uuid, port_id, connections)

    def end_incoming(self, uuid: str, generation: int, order: TargetOrder, run: bool) -> TargetState:
        return incoming.end(self._guests, uuid, generation, order, run)

    def begin_outgoing(
        self,
        uuid: str,
        generation: int,
        target: str,
        tunnel_address: str,
        tickets: dict[str, Ticket],
        mode: MigrationMode,
    ) -> None:
        to = outgoing.Target(self.machine.bus, target, tunnel_address, tickets)
        outgoing.begin(self._guests, uuid, generation, to, mode)

    def watch_outgoing(self, uuid: str, generation: int, wish: MigrationWish) -> MigrationProgress:
        return outgoing.watch(self._guests, uuid, generation, wish)

    def end_outgoing(self, uuid: str, generation: int, run: bool) -> SourceState:
        return outgoing.end(self._guests, uuid, generation, run)

    def attach_interface(self, uuid: str, generation: int, port_id: str) -> None:
        interfaces.attach(self._guests, uuid, generation, port_id)

    def detach_interface(self, uuid: str, generation: int, port: Port) -> None:
        interfaces.detach(self._guests, uuid, generation, port)

    def extend_root_disk(self, uuid: str, disk: str, size_gb: int) -> None:
        disks.extend_root(self._guests, uuid, disk, size_gb)

    def change_cdrom(self, uuid: str, generation: int) -> None:
        disks.change_cdrom(self._guests, uuid, generation)

    def change_volumes(self, uuid: str, generation: int) -> None:
        volumes.change(self._guests, uuid, generation)

    def mirror_volume(self, uuid: str, generation: int, mirror: Mirror) -> int:
        return volumes.mirror(self._guests, uuid, generation, mirror)

    def pivot_volume(self, uuid: str, generation: int, attachment_id: str) -> None:
        volumes.pivot(self._guests, uuid, generation, attachment_id)

    def extend_volume(self, uuid: str, attachment_id: str, size_gb: int) -> None:
        volumes.extend(self._guests, uuid, attachment_id, size_gb)

    def freeze(self, uuid: str, generation: int) -> bool:
        return volumes.freeze(self._guests, uuid, generation)

    def thaw(self, uuid: str) -> bool:
        return volumes.thaw(self._guests, uuid)

    def set_admin_password(self, uuid: str, generation: int, password: str) -> None:
        running.set_admin_password(self._guests, uuid, generation, password)

    def trigger_crash_dump(self, uuid: str, generation: int) -> None:
        running.trigger_crash_dump(self._guests, uuid, generation)

    def update_metadata(self, instance: Instance) -> None:
        self._guests.update_metadata(instance)

    def delete(self, uuid: str, generation: int) -> None:
        delete.delete(self._guests, uuid, generation)

    def release(self, uuids: list[str]) -> list[str]:
        return adopt.release(self._guests, uuids)

    def start_here(self, uuid: str) -> GuestInfo:
        try:
            local_start.refuse_if_fenced(self._guests, self.machine.fences, uuid)
            return by_person.start(self._guests, uuid)
        finally:
            self.machine.adoption.adopt_soon()

    def stop_here(self, uuid: str, shutdown_timeout_s: float) -> GuestInfo:
        try:
            return by_person.stop(self._guests, uuid, shutdown_timeout_s)
        finally:
            self.machine.adoption.adopt_soon()

    def reboot_here(self, uuid: str, shutdown_timeout_s: float) -> GuestInfo:
        try:
            local_start.refuse_if_fenced(self._guests, self.machine.fences, uuid)
            return by_person.reboot(self._guests, uuid, shutdown_timeout_s)
        finally:
            self.machine.adoption.adopt_soon()

    # snapshots

    def snapshot_names(self, uuid: str, generation: int) -> list[str]:
        return snapshots.names(self._guests, uuid, generation)

    def create_snapshot(self, uuid: str, generation: int, disk: str, snapshot: str, hold: bool) -> FirmwareState:
        return snapshots.create(self._guests, uuid, generation, disk, snapshot, hold)

    def end_hold(self, uuid: str, generation: int) -> bool:
        return snapshots.end_hold(self._guests, uuid, generation)

    def restore_snapshot(self, uuid: str, generation: int, disk: str, disks: dict[str, str]) -> None:
        snapshots.restore(self._guests, uuid, generation, disk, disks)

    def delete_snapshot(self, uuid: str, generation: int, snapshot: str) -> None:
        snapshots.delete(self._guests, uuid, generation, snapshot)

    def export_snapshot(self, uuid: str, generation: int, name: str) -> None:
        disks.export(self._guests, uuid, generation, name, name, is_snapshot=True)

    def receive_snapshot(self, instance: Instance, device: str, name: str, offer: FileOffer) -> None:
        snapshots.receive(self._guests, self._files, instance, device, name, offer)

    # disk space

    def check_restore_space(self, uuid: str, disks: dict[str, str], reverts: list[tuple[Volume, str]]) -> None:
        space.check_restore(self._guests, self.machine.volumes, uuid, disks, reverts)

    def measure_disks(self, uuid: str, is_live: bool) -> list[Transfer]:
        return space.measure_disks(self._guests, uuid, is_live)

    def measure_volume(self, volume: Volume, is_mirrored: bool) -> Transfer:
        return space.measure_volume(self._guests, self.machine.volumes, volume, is_mirrored)

    def check_move_space(self, transfers: list[Transfer]) -> None:
        space.check_move(self._guests, self.machine.volumes, transfers)

    # questions

    def inspect(self, uuid: str) -> GuestInfo | None:
        return self._guests.inspect(uuid)

    def spans(self, request_id: str) -> HostSpans:
        return spans.of_request(request_id)

    def diagnostics(self, uuid: str) -> Diagnostics:
        return running.diagnostics(self._guests, uuid)

    def counters(self) -> dict[str, GuestCounters]:
        return {uuid: one for uuid, one in self.machine.driver.counters().items() if self._guests.records.get(uuid)}

    def host_counters(self) -> GuestCounters:
        return load.host_counters(self.machine.driver)

    def measure_load(self) -> HostLoad:
        return load.measure(self.machine.driver, self.counters)

    def check_share(self, share: Share) -> str:
        driver = self.machine.driver
        return share.source if driver.simulated else offload(resolve, share, driver.state_dir)

    def find_share(self, share: Share, create: bool) -> ShareSource:
        driver = self.machine.driver
        return ShareSource(path=share.source) if driver.simulated else offload(find, share, driver.state_dir, create)

    def list_share(self, share: Share, after: bytes | None) -> Page:
        return share_files.list_files(self._guests, share, after)

    def read_share(self, share: Share, paths: list[bytes], start: int) -> list[Part]:
        return share_files.read(self._guests, share, paths, start)

    def share_has_files(self, share: Share) -> bool:
        return share_files.has_files(self._guests, share)

    def begin_share_restore(self, share: Share, size: int) -> None:
        share_files.begin_restore(self._guests, share, size)

    def write_share(self, share: Share, parts: list[Part]) -> int:
        return share_files.write(self._guests, share, parts)

    def end_share_restore(self, share: Share, top: Entry | None, replace: bool) -> str:
        return share_files.end_restore(self._guests, share, top, replace)

    def keep_failure(self, uuid: str, exits: Exits) -> None:
        self._guests.failures.take_over(uuid, exits)

    def share_warnings(self, uuid: str) -> list[str]:
        return self.machine.driver.share_warnings(uuid)

    def doctor(self) -> list[Check]:
        return self._doctor.checks()

    def guests(self) -> list[GuestInfo]:
        return self._guests.all()

    def held(self) -> list[HeldGuest]:
        return self._guests.for_people()

    def inventory(self) -> dict[str, list[str]]:
        return self._guests.inventory()

    def host_state(self) -> HostState:
        return self.machine.resources.state()

    def vote(self) -> None:
        self.machine.self_fence.vote_for(self.machine.bus.caller().host)

    def suspend_self_fencing(self) -> None:
        self.machine.self_fence.suspend()

    def refresh_fences(self) -> None:
        if self.machine.fences.can_settle(self.machine.fences.refresh()):
            self.machine.adoption.adopt_soon()

    def last_fence(self) -> float | None:
        return self.machine.fences.last_of(self.machine.bus.caller().host)

    def since_vote(self, host: str) -> float:
        return self.machine.self_fence.since_vote(host)

    def offer_image(self, image_id: str, digest: bytes, peer: str) -> Ticket:
        return self.machine.images.offer(image_id, digest, peer)

    def console_log(self, uuid: str, most_bytes: int) -> bytes:
        return self.machine.driver.console_log(uuid, most_bytes)

    def read_log(self, uuid: str, max_bytes: int, lines: int | None, with_times: bool) -> ConsoleLog:
        return self.machine.driver.read_log(uuid, max_bytes, lines, with_times)

    # bare-metal nodes

    def nodes(self) -> list[NodeInfo]:
        return self.machine.driver.nodes().describe()

    def add_node(self, enrolment: Enrolment) -> NodeInfo:
        return self.machine.driver.nodes().add(enrolment)

    def remove_node(self, name: str, force: bool) -> None:
        self.machine.driver.nodes().remove(name, force)

    def wipe_node(self, name: str) -> NodeInfo:
        return self.machine.driver.nodes().wipe(name)

    # consoles

    def console_kinds(self, uuid: str) -> list[ConsoleKind]:
        return self.machine.driver.consoles().kinds(uuid)

    def open_console(self, uuid: str, kind: ConsoleKind, project_id: str) -> Ticket:
        return self.machine.consoles.offer(uuid, kind, project_id)

    def open_console_here(self, uuid: str, kind: ConsoleKind) -> str:
        return str(self.machine.consoles.offer_here(uuid, kind))

    def screenshot(self, uuid: str, project_id: str) -> bytes:
        return self.machine.consoles.screenshot(uuid, project_id)

    # backup and recovery

    def has_seen_newer_store(self) -> bool:
        return bool(self._guests.store_mismatch())

    def server_copies(self, after: str | None) -> list[ServerCopy]:
        return inventory.servers(self._guests, after)

    def begin_capture(self, uuid: str, disk: str, capture_id: str, bitmaps: Bitmaps, hold: bool) -> FirmwareState:
        copy = partial(sources.server, self._guests, uuid, disk, bitmaps, hold)
        return self.machine.captures.begin(capture_id, copy).firmware

    def resume_capture(self, capture_id: str) -> None:
        self.machine.captures.resume(capture_id)

    def capture_status(self, capture_id: str) -> CaptureStatus:
        return self.machine.captures.status(capture_id)

    def read_capture(self, capture_id: str, device: str, offset: int) -> Chunk:
        return self.machine.captures.read(capture_id, device, offset)

    def end_capture(self, capture_id: str) -> None:
        self.machine.captures.end(capture_id)

    # timers

    @every(60)
    def update_available_resource(self) -> None:
        """Tell the controller what this host can hold."""
        self.machine.tell(self.machine.resources.report)

    @every(60)
    def sync_power_states(self) -> None:
        """Tell it what is here; remove what it does not place here any more."""
        if not self.machine.adoption.resumes:  # what a reboot ended would be told as stopped, and stay so
            self.machine.tell(lambda: adopt.reconcile(self._guests))

    @every(300)
    def update_fences(self) -> None:
        """Fetch the fences that this host has missed, and the changes among the voters."""
        with suppress(UnknownMethod):  # The controller has an older release.
            self.machine.tell(self.refresh_fences)

    @every(600)
    def poll_bandwidth_usage(self) -> None:
        """Report what guests sent and received."""
        self.machine.tell(lambda: running.report_bandwidth(self._guests))

    @every(300)
    def run_pending_deletes(self) -> None:
        """Remove what is left of guests whose delete was cut short, and abandoned copies of disks."""
        adopt.finish_deletes(self._guests)
        disks.drop_abandoned_transfers(self._guests)

    @every(300)
    def clean_templates(self) -> None:
        """Delete the templates of instant servers that have not been used lately."""
        instant.clean(self.machine.driver)

    @every(30)
    def warm_spares(self) -> None:
        """Create the paused clones that the spares of the warm pool have lost."""
        if self.machine.adoption.adopted.is_set():
            instant.warm_spares(self._guests)

    @every(2400)
    def run_image_cache_manager_pass(self) -> None:
        """Remove base images no server here is made of and nobody asked for lately."""
        if not self.machine.adoption.adopted.is_set():
            return  # the store has not yet said what the guests found here are made of
        unrecorded = self._guests.unrecorded()
        if unrecorded:
            LOG.warning(
                "image cache cleanup skipped, because guests without a record may need any image: %s", unrecorded
            )
            return
        self.machine.images.age(self._guests.images_in_use(), CONF.remove_unused_original_minimum_age_seconds)

    def _views(self, networks: list[NetworkPiece]) -> list[NetworkView]:
        try:
            return [whole([piece]) for piece in networks]
        except ValueError as error:
            raise BadArguments(f"{self._guests.host}: networks: {error}") from error
