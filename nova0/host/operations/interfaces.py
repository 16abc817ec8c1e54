"""Give a guest a port, or take one from it, whether it runs or not."""

from __future__ import annotations

from msgspec.structs import replace

from nova0.host.guests.guests import Guests
from nova0.objects.network.topology import Port
from nova0.system.crashpoints import crash_point


def attach(guests: Guests, uuid: str, generation: int, port_id: str) -> None:
    """See ComputeAPI.attach_interface. The record names the port before its tap is made, so a delete finds it."""
    with guests.work_on(uuid, generation):
        record = guests.record(uuid, generation)
        instance = guests.conductor().instance(uuid)
        guests.unplug_others(record, instance)
        record.instance = instance
        guests.records.keep(record)
        for port in record.instance.ports:
            if port.id == port_id:
                guests.plug(record.instance, port)
                crash_point("host.attach.plugged")
                guests.driver.attach_interface(record.instance, port)
        guests.networks.refresh_soon()


def detach(guests: Guests, uuid: str, generation: int, port: Port) -> None:
    """See ComputeAPI.detach_interface."""
    with guests.work_on(uuid, generation):
        record = guests.record(uuid, generation)
        guests.driver.detach_interface(uuid, port)
        crash_point("host.detach.detached")
        guests.unplug(uuid, port.id)
        others = tuple(other for other in record.instance.ports if other.id != port.id)
        record.instance = replace(record.instance, ports=others)
        guests.records.keep(record)
        guests.networks.forget_unused({port.network_id})
