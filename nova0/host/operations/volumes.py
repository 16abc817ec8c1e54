"""Give a guest volumes, or take them from it, whether it runs or not."""

from __future__ import annotations

from functools import partial

from nova0.crashpoints import crash_point
from nova0.host.guests.guests import OFF, Guests
from nova0.host.guests.records import checked_uuid
from nova0.host.virt.volumes import VolumeSource
from nova0.objects.errors import DriverError, NotSupported, Stale
from nova0.objects.states import PowerState


def change(guests: Guests, uuid: str, generation: int) -> None:
    """See ComputeAPI.change_volumes. A guest that is off gets its connections when it starts."""
    with guests.work_on(uuid, generation):
        record, driver = guests.record(uuid, generation), guests.driver.volumes()
        instance = guests.conductor().instance(uuid)
        if (instance.uuid, instance.generation) != (uuid, generation):
            raise Stale(f"{guests.host}: server {uuid} is at generation {instance.generation}, not {generation}")
        state, sockets, had = guests.info(uuid).power_state, guests.volumes.sockets(instance), driver.attached(uuid)
        if state == PowerState.SUSPENDED and had != sockets.keys():
            raise DriverError(f"{guests.host}: guest {uuid} is suspended with other volumes: resume or reboot it")
        for attachment_id in sorted(had - sockets.keys()):
            driver.detach(uuid, attachment_id, partial(guests.check, uuid, generation))
            crash_point("host.volumes.detached")
        guests.volumes.disconnect(record, keep=instance.volumes)
        guests.unplug_others(record, instance)
        record.instance = instance
        guests.records.keep(record)
        sources: dict[str, VolumeSource] = dict(sockets)
        if state not in (*OFF, PowerState.SUSPENDED):
            missing = guests.volumes.missing(record)
            sources |= guests.volumes.connect(
                record, [volume for volume in instance.volumes if volume in missing or volume.attachment_id not in had]
            )
            crash_point("host.volumes.connected")
        for volume in instance.volumes:
            driver.attach(uuid, volume, sources[volume.attachment_id])


def extend(guests: Guests, uuid: str, attachment_id: str, size_gb: int) -> None:
    """See ComputeAPI.extend_volume."""
    with guests.locks.hold(checked_uuid(uuid)):
        record, found = guests.records.get(uuid), guests.driver.find(uuid)
        its = [one for one in record.instance.volumes if one.attachment_id == attachment_id] if record else []
        if not its or found is None or found.power_state in OFF:
            return
        if found.power_state == PowerState.SUSPENDED or its[0].read_only:
            why = "has it read-only" if its[0].read_only else "is suspended"
            raise NotSupported(f"{guests.host}: guest {uuid} {why}, and can't be told of a volume's size: reboot it")
        guests.driver.volumes().grow(uuid, attachment_id, size_gb * 1024**3)


def freeze(guests: Guests, uuid: str, generation: int) -> bool:
    """See ComputeAPI.freeze."""
    with guests.work_on(uuid, generation):
        guests.record(uuid, generation)
        return guests.volumes.freeze(uuid)


def thaw(guests: Guests, uuid: str) -> bool:
    """See ComputeAPI.thaw."""
    with guests.locks.hold(checked_uuid(uuid)):
        return guests.driver.find(uuid) is not None and guests.volumes.thaw(uuid)
