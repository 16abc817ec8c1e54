"""Decides whether a server can be replicated. Everything here runs inside a transaction."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from nova0.controller.conductor.operation import set_instance
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.servers import preconditions
from nova0.controller.volume import attachments, types
from nova0.controller.volume.scheduler import pools
from nova0.controller.volume.tables import VolumeRow
from nova0.controller.volume.type_tables import VolumeTypeRow
from nova0.objects import pci
from nova0.objects.ceph import POOL
from nova0.objects.instance import HA_PROPERTY, REPLICATED_PROPERTY, GuestSpec, is_replicated, opts_in
from nova0.objects.share import on_hosts
from nova0.objects.states import VmState

SERVICE_VERSION = 13  # Such a host fences its replicated servers without the option self_fence_s.


def require_support() -> None:
    """Raise ApiError unless the cloud can run replicated servers."""
    if not ((row := VolumeTypeRow.one("name", POOL)) and types.is_replicated(row)):
        raise BadRequest("This cloud has no replicated storage. An administrator must run `nova0 addon enable ceph`.")
    preconditions.all_hosts_have(SERVICE_VERSION, "A replicated server")


def working_pools() -> list[pools.PoolView]:
    return [one for one in pools.everything(lambda _: True) if one.pool.is_replicated and not one.pool.trouble]


def size_gb(new_volumes: Iterable[dict[str, Any]], context: RequestContext) -> int:
    """Return the total size of the block devices that name a replicated type."""
    kinds = (one for one in types.everything() if types.is_replicated(one) and types.is_usable(one, context))
    names = {name for one in kinds for name in (one.id, one.name)}
    return sum(one.get("volume_size") or 0 for one in new_volumes if one["volume_type"] in names)


def require_capacity(needed_gb: int) -> None:
    """Raise Conflict if the replicated storage works, and cannot reserve this much more."""
    if (views := working_pools()) and needed_gb > (free_gb := max(0, *(one.room_gb for one in views))):
        raise Conflict(
            f"The disks need {needed_gb} GiB, and the replicated storage has {free_gb} GiB left. An "
            "administrator can run `nova0 ceph grow SIZE`."
        )


def host_parts(spec: GuestSpec) -> Iterator[str]:
    """Name the parts of a server that cannot leave its host."""
    yield from (f"the share {one.name}" for one in on_hosts(spec.shares))
    yield from (f"the PCI device {alias}" for alias in pci.requested(spec.flavor))
    if spec.devices.tpm_version:
        yield "a TPM"
    if spec.ephemeral_disks:
        yield "an ephemeral disk"


def volumes_of(server_id: str, *, replicated: bool) -> list[VolumeRow]:
    rows = (VolumeRow.known("id", one.volume_id) for one in attachments.of_server(server_id))
    return [one for one in rows if types.is_replicated(types.of(one.type_id)) == replicated]


def ties(server: InstanceRow) -> list[str]:
    """Name everything that would keep a server from starting on another host."""
    found = [*host_parts(server.spec), *map(_local, volumes_of(server.uuid, replicated=False))]
    return found if server.spec.root_volume else ["a local root disk", *found]


def refuse(parts: list[str]) -> None:
    """Raise BadRequest if a replicated server would have these parts."""
    if parts:
        raise BadRequest(f"A replicated server cannot have {' or '.join(parts)}, which would tie it to one host.")


def check_spec(server: InstanceRow, spec: GuestSpec) -> None:
    """Raise BadRequest if the server is replicated, and this spec adds a part of a host to it."""
    if is_replicated(server.metadata):
        refuse(sorted(set(host_parts(spec)) - set(host_parts(server.spec))))


def check_volume(server_id: str | None, volume: VolumeRow, kind: VolumeTypeRow) -> None:
    """Raise BadRequest if the server is replicated, and a volume of this type would not be."""
    server = InstanceRow.one("uuid", server_id) if server_id else None
    if server and is_replicated(server.metadata) and not types.is_replicated(kind):
        is_new = server.vm_state == VmState.BUILDING
        other = "launch it without replication" if is_new else f"run `nova0 replicate {server.uuid} --off --restart`"
        raise BadRequest(f"A replicated server cannot have {_local(volume)}. Use the volume type {POOL}, or {other}.")


def set_property(server: InstanceRow, *, replicated: bool) -> None:
    """Set or remove the property. Replication also ends an earlier refusal of automatic evacuation."""
    dropped = {REPLICATED_PROPERTY, *([HA_PROPERTY] if replicated and not opts_in(server.metadata, True) else [])}
    others = {key: value for key, value in server.metadata.items() if key not in dropped}
    set_instance(server.uuid, metadata=others | ({REPLICATED_PROPERTY: "true"} if replicated else {}))


def end_for_users_of(volume_id: str) -> None:
    """Record that the servers of a volume are no longer replicated, because it was restored into another pool."""
    for one in attachments.of_volume(volume_id):
        if (server := InstanceRow.one("uuid", one.server_id or "")) and is_replicated(server.metadata):
            set_property(server, replicated=False)


def _local(volume: VolumeRow) -> str:
    return f"the unreplicated volume {volume.name or volume.id}"
