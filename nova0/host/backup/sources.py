"""Fills a capture from a server's local disks or from a volume."""

from __future__ import annotations

from contextlib import ExitStack

from nova0.host.backup.captures import Capture
from nova0.host.guests.guests import Guests
from nova0.host.guests.quiescing import quiesce_for_backup
from nova0.host.virt import capabilities
from nova0.host.volumes.volumes import Volumes
from nova0.objects.backup import ROOT_DEVICE, Bitmaps, DiskFormat
from nova0.objects.capabilities import Operation
from nova0.objects.errors import CaptureInterrupted, NotSupported
from nova0.objects.volume import Volume

MAX_PAUSE_S = 20.0
_FORMATS: dict[str, DiskFormat] = {"qcow2": "qcow2", "root-tar": "root-tar"}


def server(guests: Guests, uuid: str, disk: str, bitmaps: Bitmaps, hold: bool, capture: Capture) -> None:
    """Implement ComputeAPI.begin_capture. Any other operation on the server interrupts the copy."""
    if guests.locks.held(uuid) or uuid in guests.incoming or uuid in guests.outgoing:
        raise CaptureInterrupted("a backup or another operation on the server is in progress: try again afterwards")
    with guests.locks.hold_for_check(uuid), ExitStack() as prepared, ExitStack() as quiesced:
        record = guests.record(uuid, 0)
        instance, driver = record.instance, guests.driver.for_server(record.instance)
        if Operation.BACKUP not in (declared := capabilities.of(type(driver))).operations:
            raise NotSupported(f"{guests.host}: {declared.refusal('backups')}")
        if instance.disk != disk:
            raise CaptureInterrupted("the server's disk was replaced")
        targets = {guests.disk(uuid, id): capture.new_file(device) for device, id in instance.local_disks(disk).items()}
        if targets and bitmaps.new:
            obsolete = list(filter(bitmaps.supersedes, record.bitmaps))
            driver.drop_bitmaps(uuid, list(targets), obsolete)
            record.bitmaps = [*(name for name in record.bitmaps if name not in obsolete), bitmaps.new]
            guests.records.keep(record)

        def started() -> None:
            if instance.devices.keeps_state:
                capture.firmware = driver.read_firmware_state(instance, disk)
            capture.started.set()
            if hold and not capture.resumed.wait(MAX_PAUSE_S):
                raise CaptureInterrupted(f"the copies of its volumes did not start within {MAX_PAUSE_S:g} s")
            quiesced.close()

        def check() -> None:
            capture.check()
            if guests.locks.is_contended(uuid):
                raise CaptureInterrupted("another operation on the server has started")

        if targets:
            prepared.enter_context(driver.prepare_copy(instance, list(targets), check))
        quiesce_for_backup(guests, record, hold, quiesced)
        if not targets:
            started()
            return
        incremental = driver.capture_disks(instance, targets, bitmaps, started, check)
        capture.complete(_FORMATS.get(driver.export_format, "raw"), incremental)


def volume(volumes: Volumes, wanted: Volume, bitmaps: Bitmaps, capture: Capture) -> None:
    """Implement VolumeAPI.begin_capture."""
    incremental = volumes.capture(wanted, capture.new_file(ROOT_DEVICE), bitmaps, capture.started.set, capture.check)
    capture.complete("qcow2", incremental)
