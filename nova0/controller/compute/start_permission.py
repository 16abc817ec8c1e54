"""Start permission: for a short time a host may start a server. It is of (server, host), for a move concerns two.

Before it is granted the server can be placed elsewhere at any time; afterwards only that host knows whether it runs,
and the permission stays until that is known to have ended.

A move records its target in advance (`give_ahead`), so that everything is ready there. The source may hand the guest
to the target directly, so neither host is granted a start until the move removes that record.
"""

from __future__ import annotations

from nova0.controller.conductor import kinds
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow, StartPermissionRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.volume.migration import holds
from nova0.controller.volume.servers import exports
from nova0.objects.errors import Stale, StartRefused
from nova0.objects.states import VmState

LEASE_MS = 20_000  # from before the host asked; a guest must be started within it

_MAY_RUN = (VmState.ACTIVE, VmState.RESCUED, VmState.RESIZED)
_UNDER_WAY = (  # A boot that has timed out does not count, because it no longer waits for its host.
    "SELECT kind FROM operation WHERE subject = ? AND state IN ('ready', 'running', 'undoing') "
    "AND (kind <> 'boot' OR cancel IS NULL)"
)
_EVACUATING = _UNDER_WAY + " AND kind = 'evacuate' AND state <> 'undoing' AND NOT past_return"


def grant(store: Store, host: str, uuid: str, generation: int) -> int:
    """Milliseconds of lease for `host` to start the server. Raises StartRefused or Stale."""

    def closure() -> int:
        row = InstanceRow.one("uuid", uuid)
        if row is None or row.deleted_at is not None:
            raise StartRefused(f"{host}: server {uuid} is deleted: remove its guest")
        if row.generation != generation:
            raise Stale(f"{host}: server {uuid} is at generation {row.generation}, not {generation}")
        others = {one.host: one for one in StartPermissionRow.where("instance_uuid = ?", uuid)}
        ahead = others.pop(host, None)
        if ahead is not None and ahead.after:
            raise StartRefused(f"{host}: server {uuid} may still run on {ahead.after}")
        if row.host != host:
            raise StartRefused(f"{host}: server {uuid} is placed on {row.host or 'no host'}")
        if target := next((other.host for other in others.values() if other.after == host), None):
            raise StartRefused(f"{host}: server {uuid} may already be running on {target}")
        under_way = [kind for (kind,) in DATABASE.rows(_UNDER_WAY, (uuid,))]
        if "evacuate" in under_way and DATABASE.rows(_EVACUATING, (uuid,)):
            raise StartRefused(f"{host}: server {uuid} is being evacuated")
        if "swap_volume" in under_way and holds.is_mirrored(uuid):
            raise StartRefused(f"{host}: a volume of server {uuid} is being swapped", busy=True)
        wanted = any(getattr(kinds.known().get(kind), "starts_guest", False) for kind in under_way)
        # A host that was rebooted may start again what should be running, where it is set to.
        if not wanted and not (row.vm_state in _MAY_RUN and row.task_state is None):
            raise StartRefused(f"{host}: no start was requested for server {uuid}", busy=row.vm_state in _MAY_RUN)
        until = now() + LEASE_MS / 1000
        if ahead is not None:
            StartPermissionRow.change({"instance_uuid": uuid, "host": host}, until=until)
        else:
            StartPermissionRow.create(instance_uuid=uuid, host=host, until=until)
        return LEASE_MS

    return store.write(closure)


def held(uuid: str, host: str) -> bool:
    """In a transaction: whether that host was permitted to start the server, and may be running it."""
    row = StartPermissionRow.get_or_none(instance_uuid=uuid, host=host)
    return row is not None and row.until is not None


def give_ahead(uuid: str, host: str, after: str) -> None:
    """Record that the server moves from `after` to `host`, instead of an earlier target. Call this in a transaction."""
    StartPermissionRow.delete().where(
        StartPermissionRow.instance_uuid == uuid, StartPermissionRow.after == after
    ).execute()
    StartPermissionRow.put(instance_uuid=uuid, host=host, after=after)


def unsettled_target(uuid: str) -> str | None:
    """Return the host to which a live migration may already have handed the guest. Call this in a transaction."""
    rows = StartPermissionRow.select().where(StartPermissionRow.instance_uuid == uuid)
    return next((row.host for row in rows if row.after), None)


def take_back_ahead(uuid: str) -> None:
    """In a transaction: the move is off, and the server does not run on its target."""
    StartPermissionRow.delete().where(
        StartPermissionRow.instance_uuid == uuid, StartPermissionRow.after.is_null(False)
    ).execute()


def withdraw(uuid: str, next_host: str = "") -> None:
    """In a transaction: nobody runs the server, nor may start it. Only its `next_host` keeps a way to its volumes."""
    exports.withdraw_of_server(uuid, but=next_host)
    StartPermissionRow.delete().where(StartPermissionRow.instance_uuid == uuid).execute()
