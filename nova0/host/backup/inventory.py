"""Lists the servers and volumes that this host has, for the comparison with a restored store."""

from __future__ import annotations

from itertools import islice

import msgspec

from nova0.host.guests.guests import OFF, Guests
from nova0.host.volumes.volumes import Volumes
from nova0.objects.network.topology import without_rules
from nova0.objects.recovery import PAGE_SIZE, ServerCopy, VolumeCopy

MAX_PAGE_BYTES = 2 << 20


def servers(guests: Guests, after: str | None) -> list[ServerCopy]:
    """Return the next page of guests in the order of their IDs, without those that are off and being deleted."""
    page: list[ServerCopy] = []
    size = 0
    for guest in sorted(guests.all(), key=lambda guest: guest.uuid):
        is_deleted = guests.records.deleted_at_generation(guest.uuid) >= guest.generation
        if guest.uuid <= (after or "") or (is_deleted and guest.power_state in OFF):
            continue
        instance = None
        if record := guests.records.get(guest.uuid):
            instance = msgspec.structs.replace(record.instance, ports=tuple(map(without_rules, record.instance.ports)))
        page.append(ServerCopy(guest=guest, instance=instance))
        size += len(msgspec.msgpack.encode(instance))
        if len(page) == PAGE_SIZE or size > MAX_PAGE_BYTES:
            break
    return page


def volumes(held: Volumes, after: str | None) -> list[VolumeCopy]:
    """Return the next page of volumes in the order of their IDs in the pool."""
    shared = {pool.backend: pool.shared for pool in held.pools()}
    found = (
        VolumeCopy(volume=one, exports=held.exports(one), shared=shared.get(one.backend, ""))
        for one in sorted(held.held(), key=lambda one: one.id)
        if one.id > (after or "") and held.exists(one)
    )
    return list(islice(found, PAGE_SIZE))
