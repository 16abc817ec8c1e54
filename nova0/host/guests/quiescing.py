"""Keeps a guest from writing while a backup or a snapshot fixes its point in time."""

from __future__ import annotations

from contextlib import ExitStack, suppress

from nova0.host.guests.guests import Guests
from nova0.host.guests.records import Record
from nova0.objects.errors import DriverError, NotSupported
from nova0.objects.instance import Instance
from nova0.objects.states import PowerState


def quiesce(guests: Guests, instance: Instance, pause: bool, undo: ExitStack) -> None:
    """Freeze a running guest's file systems if it has a guest agent, and pause the guest if `pause` is set."""
    uuid = instance.uuid
    if guests.info(uuid).power_state != PowerState.RUNNING:
        return
    with suppress(NotSupported):
        guests.driver.for_server(instance).volumes()
        undo.callback(guests.volumes.thaw, uuid)
        if not guests.volumes.freeze(uuid) and instance.image_says("os_require_quiesce"):
            raise DriverError("the image sets os_require_quiesce, but no guest agent answers: stop the server first")
    if pause:
        guests.paused_for_backup.add(uuid)
        undo.callback(guests.paused_for_backup.discard, uuid)
        undo.callback(guests.driver.unpause, uuid)
        guests.driver.pause(uuid)


def quiesce_for_backup(guests: Guests, record: Record, pause: bool, undo: ExitStack) -> None:
    """Quiesce a guest, and record that, because no controller ends it if this process dies. Hold the guest's lock."""

    def forget() -> None:
        if not (pause and guests.info(record.uuid).power_state == PowerState.PAUSED):
            _record(guests, record, "")

    if guests.info(record.uuid).power_state == PowerState.RUNNING:
        _record(guests, record, "paused" if pause else "frozen")
        undo.callback(forget)
        quiesce(guests, record.instance, pause, undo)


def resume_after_backup(guests: Guests, uuid: str) -> None:
    """Resume and thaw a guest that an interrupted backup has left quiesced."""
    with guests.locks.hold(uuid):
        record, found = guests.records.get(uuid), guests.driver.find(uuid)
        if record is None or not record.quiesced:
            return
        state = found and found.power_state
        if record.quiesced == "paused" and state == PowerState.PAUSED and not (found and found.disk_error):
            guests.lease.check(uuid)
            guests.driver.unpause(uuid)
        if state in (PowerState.RUNNING, PowerState.PAUSED):
            with suppress(NotSupported):
                guests.volumes.thaw(uuid)
        _record(guests, record, "")


def _record(guests: Guests, record: Record, quiesced: str) -> None:
    record.quiesced = quiesced
    guests.records.keep(record)
