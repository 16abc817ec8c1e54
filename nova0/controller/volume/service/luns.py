"""Turns existing iSCSI LUNs into volumes, and releases them. Neither changes the data."""

from __future__ import annotations

import msgspec

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.errors import BadRequest, Conflict, NotFound, Unimplemented
from nova0.controller.servers import preconditions
from nova0.controller.volume import attachments, quotas, types, volumes, work
from nova0.controller.volume.scheduler import pool_selection, pools
from nova0.controller.volume.servers import lun_sessions
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.volume import LunName

SERVICE_VERSION = 7  # Hosts connect to LUNs from this version on.


@service_call("volume POST /manageable_volumes", needs="admin", resource="volume")
@transactional
def manage(
    caller: Caller,
    pool: str,
    lun: str,
    *,
    project_id: str | None = None,
    name: str | None = None,
    description: str | None = None,
    volume_type: str | None = None,
    zone: str | None = None,
    properties: dict[str, str] | None = None,
    bootable: bool = False,
) -> VolumeRow:
    """Start to manage the LUN TARGET/NUMBER. The volume has the size 0 until the pool's host has logged in."""
    view, project_id = _find_pool(caller, pool), project_id or caller.project_id
    try:
        msgspec.convert(lun, LunName)
    except msgspec.ValidationError:
        raise BadRequest("The LUN must be TARGET/NUMBER, such as iqn.2000-01.org.example:media/1.") from None
    if ProjectRow.one("id", project_id) is None:
        raise NotFound.of("Project", project_id)
    preconditions.all_hosts_have(SERVICE_VERSION, "An iSCSI volume")
    volumes.refuse_managed(lun)
    kind = types.find(volume_type, caller.context) if volume_type else types.default_of(project_id)
    if types.is_encrypted(kind):
        raise BadRequest(f"The volume type {kind.name} is encrypted, and an iSCSI LUN cannot be. Use another type.")
    is_in_zone = view.zone in (types.zones(kind) or [view.zone])
    if not is_in_zone or not all(pool_selection.offers(view, *spec) for spec in kind.extra_specs.items()):
        raise BadRequest(f"The pool {view.service} does not match the volume type {kind.name}. Use another type.")
    if zone and zone != view.zone:
        raise BadRequest(f"The pool {view.service} is in the availability zone {view.zone}, not {zone}.")
    quotas.check(project_id, kind, volumes=1)
    row: VolumeRow = VolumeRow.create(
        project_id=project_id,
        user_id=caller.context.user_id,
        name=name,
        description=description,
        size_gb=0,
        type_id=kind.id,
        multiattach=types.is_multiattach(kind),
        zone=view.zone,
        host=view.host,
        backend=view.pool.backend,
        bootable=bootable,
        properties=properties or {},
        lun=lun,
    )
    work.begin("volume.manage_existing", row, caller.context)
    return row


@service_call("volume POST /volumes/{id}/action os-unmanage", needs="admin", resource="volume")
@transactional
def unmanage(caller: Caller, volume_id: str) -> None:
    """Remove a detached iSCSI volume from the cloud."""
    row = volumes.get(volume_id, caller.context)
    if not row.lun:
        raise Unimplemented("nova0 does not support unmanaging volumes other than iSCSI LUNs.")
    if attachments.of_volume(row.id):
        raise BadRequest(f"Invalid volume: Volume {row.id} is attached: detach it first.")
    work.require(row, "be unmanaged", "available", "error", "error_deleting")
    for host in lun_sessions.blocking_hosts(row):
        raise Conflict(f"{host} may still write to the LUN. Start it, or power it off and run `nova0 fence {host}`.")
    work.change(row, status="deleting")
    work.begin("volume.delete", row, caller.context, supersedes=True)


def _find_pool(caller: Caller, name: str) -> pools.PoolView:
    """Return a usable iSCSI pool by its name, which is POOL, HOST@POOL or HOST@POOL#POOL."""
    known = pools.everything(caller.services.hosts.is_alive)
    named = [view for view in known if name in (view.pool.backend, view.service, view.name)]
    if not named:
        raise BadRequest(f"Invalid host: no pool is named {name}. See `openstack volume service list`.")
    if not all(view.pool.has_luns for view in named):
        raise Unimplemented(f"nova0 can manage existing volumes only in iSCSI pools, and {name} is not one.")
    usable = [view for view in named if view.alive and not view.disabled and not view.pool.trouble]
    if not usable:
        raise Conflict(f"The pool {name} is down, disabled or misconfigured. Run `nova0 doctor`.")
    if len({view.pool.shared for view in usable}) > 1:
        raise BadRequest(f"The pool {name} has different settings on different hosts. Use HOST@{name}.")
    return usable[0]
