"""Keeps the containers that use one volume on one host, where they have one mount. See decision 60.

Call these functions inside a transaction.
"""

from __future__ import annotations

from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.servers import driver_support
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow
from nova0.objects.capabilities import CONTAINER, Operation, vm_mode
from nova0.objects.states import VmState

_MOVES = ("migrate", "live_migrate", "evacuate", "cell_move")
_RESTORES = ("restore_snapshot", "restore_backup", "restore_plan_backup")
# A container cannot join during these operations, which may change the host of the others or overwrite the volume.
_EXCLUSIVE = (*_MOVES, *_RESTORES, "resize", "revert_resize", "unshelve")


def others(attachment: VolumeAttachmentRow) -> list[tuple[VolumeAttachmentRow, InstanceRow]]:
    """Return the other attachments of the same mount, each with its container."""
    condition = "volume_id = ? AND id <> ? AND coalesce(mount_id, id) = ? ORDER BY created_at, id"
    rows = VolumeAttachmentRow.where(condition, attachment.volume_id, attachment.id, attachment.connector_id)
    return [(one, InstanceRow.known("uuid", one.server_id)) for one in rows]


def neighbors(uuid: str, volume_id: str | None = None) -> list[InstanceRow]:
    """Return the other containers that use one of a server's volumes, or the given one."""
    own = [one for one in _of_server(uuid) if volume_id in (None, one.volume_id)]
    return list({server.uuid: server for one in own for _, server in others(one)}.values())


def writable_volumes(uuid: str) -> list[str]:
    return [one.volume_id for one in _of_server(uuid) if not (one.read_only or one.mounts_read_only)]


def placement(uuid: str) -> tuple[bool, tuple[str, ...]]:
    """Return whether a server's driver must support shared volumes, and the hosts of its neighbors."""
    found = neighbors(uuid)
    is_needed = bool(found) or any(one.mount_id or one.mounts_read_only for one in _of_server(uuid))
    return is_needed, tuple(sorted({str(one.host) for one in found if has_live_host(one)}))


def has_live_host(server: InstanceRow) -> bool:
    """Return False if a container has no host or a lost one, so that a restore may put its neighbors elsewhere."""
    return (host := HostRow.one("host", server.host or "")) is not None and not host.forced_down


def mount_to_join(volume: VolumeRow, server: InstanceRow | None = None) -> tuple[str, str]:
    """Return the connector ID and the host of a volume's containers. Raise ApiError if another cannot join them.

    `server` is that container, unless it does not exist yet.
    """
    name, rows = volume.name or volume.id, VolumeAttachmentRow.where("volume_id = ?", volume.id)
    users = [user for one in rows if one.device and (user := InstanceRow.one("uuid", one.server_id))]
    in_use = f"Invalid volume: volume {name} is in use"
    if len(users) < len(rows) or not all(map(is_container, users)):
        raise BadRequest(f"{in_use}, and only containers can use a volume together: detach it first.")
    if any(one.boot_index == 0 for one in rows):
        raise BadRequest(f"{in_use} as the root disk of {users[0].name}, so another container cannot mount it.")
    if volume.lun:
        raise BadRequest(f"{in_use}, and only one container can have an iSCSI LUN: detach it first.")
    if len({one.connector_id for one in rows}) != 1 or any(one.read_only != bool(volume.read_only) for one in rows):
        raise BadRequest(f"{in_use}, and its attachments do not match its settings: detach it first.")
    for user in users:
        if user.vm_state == VmState.RESIZED or _is_in(user, _EXCLUSIVE):
            raise Conflict(f"Volume {name} is in use by {user.name}, which is being moved or restored. Retry later.")
    if len(placed := {user.host: user for user in users if user.host}) != 1:
        raise Conflict(
            f"Volume {name} is in use by {users[0].name}, whose host is not decided. Wait until that container is "
            "built, or unshelve it."
        )
    [(host, first)] = placed.items()
    require_support(first)
    if server and {server.host, *(one.host for one in neighbors(server.uuid))} - {None, host}:
        raise Conflict(
            f"Volume {name} is in use by {first.name} on another host, and its containers must be on one host. Have an "
            "administrator run `nova0 migrate SERVER` to that host, or launch a new container with --volume."
        )
    if server and (server.vm_state == VmState.RESIZED or _is_in(server, _EXCLUSIVE)):
        raise Conflict(f"Instance {server.uuid} is being moved or restored. Retry later.")
    return rows[0].connector_id, host


def require_support(server: InstanceRow) -> None:
    """Raise Conflict if a container's host would mount a volume twice, or ignore that a mount is read-only."""
    driver = driver_support.driver_of(server)
    if server.host and (driver is None or Operation.SHARED_VOLUMES not in driver.operations):
        raise Conflict(
            f"The host of {server.name} does not support shared volumes or the mount option ro. Upgrade nova0 there."
        )


def is_container(server: InstanceRow) -> bool:
    return vm_mode(server.spec.image_properties) == CONTAINER


def is_being_restored(server: InstanceRow) -> bool:
    return _is_in(server, _RESTORES)


def refuse_move(kind: str, uuid: str) -> None:
    """Raise Conflict if an operation of this kind would separate a container from the others of a volume."""
    for attachment in _of_server(uuid) if kind in _MOVES else ():
        host = InstanceRow.known("uuid", uuid).host
        if names := ", ".join(server.name for _, server in others(attachment) if server.host in (host, None)):
            raise Conflict(
                f"Instance {uuid} cannot move, because it uses volume {attachment.volume_id} together with {names}. "
                f"Run `nova0 volume detach {attachment.volume_id} SERVER` until one container has the volume, move the "
                "containers to one host, and attach it again."
            )


def _of_server(uuid: str) -> list[VolumeAttachmentRow]:
    return VolumeAttachmentRow.where("server_id = ? ORDER BY created_at, id", uuid)


def _is_in(server: InstanceRow, kinds: tuple[str, ...]) -> bool:
    return any(one.kind in kinds for one in OperationRow.where(f"subject = ? AND state IN {UNFINISHED}", server.uuid))
