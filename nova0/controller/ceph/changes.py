"""Moves the members of the Ceph add-on through their states. Every step can be repeated after a crash."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path

from nova0.controller.ceph import tables
from nova0.controller.ceph.tables import (
    DRAINING,
    JOINING,
    LEAVING,
    READY,
    REMOVING,
    RESTARTING,
    RETIRED,
    WAITING,
    CephRow,
    MemberRow,
)
from nova0.controller.conductor.base import OperationContext
from nova0.controller.conductor.service_agent import notify_hosts
from nova0.controller.errors import BadRequest
from nova0.controller.hosts import host_records
from nova0.controller.volume import types
from nova0.controller.volume.scheduler import takeover
from nova0.controller.volume.type_tables import VolumeTypeRow
from nova0.mesh.errors import MeshError
from nova0.objects.ceph import COPIES, POOL, CephPlan, ClusterStatus, capacity_bytes
from nova0.objects.errors import VolumeError
from nova0.objects.fields import ipv4_of, one_line
from nova0.rpcapi.ceph import CephHostAPI


def plan(host: str, state_dir: Path) -> CephPlan:
    """Return a host's part of the cluster, inside a transaction."""
    cluster, rows, addresses = CephRow.get_or_none(), tables.members(), host_records.reported("address")
    own = [one for one in rows if one.host == host]
    retired = tuple(one.member() for one in own if one.state == RETIRED)
    current = next((one for one in own if one.state != RETIRED), None)  # A replacement waits for the removal.
    if cluster is None or current is None:
        return CephPlan(retired=retired)
    monitors = {one.member().name: addresses.get(one.host, "") for one in rows if one.has_monitor}
    return CephPlan(
        cluster=cluster.cluster(state_dir),
        member=current.member(),
        monitors={name: address for name, address in monitors.items() if ipv4_of([address])},
        capacity_bytes=capacity_bytes(one.size_bytes for one in rows if one.state not in LEAVING),
        has_pool=cluster.status == "running",
        may_format=current.state == JOINING,
        retired=retired,
    )


def changed() -> None:
    notify_hosts("ceph", "")


class Changes:
    """One pass over the members. A step that must wait returns without a change, and one that fails raises."""

    def __init__(self, context: OperationContext) -> None:
        self._context, self._store, self._liveness = context, context.store, context.liveness
        self._cluster, self._rows = self._store.read(lambda: (CephRow.get_or_none(), tables.members()))

    def advance(self) -> bool:
        """Take the steps that are possible now, and return whether nothing remains to be polled."""
        if self._cluster is None:
            return True
        steps = {
            JOINING: self._finish,
            WAITING: self._restart,
            RESTARTING: self._finish,
            DRAINING: self._drain,
            REMOVING: self._remove,
            RETIRED: self._forget,
        }
        errors = []
        due: list[Callable[[], None]] = [partial(steps[one.state], one) for one in self._rows if one.state != READY]
        due.append(partial(self._settle, self._cluster))
        for step in due:
            try:
                step()
            except MeshError as error:
                errors.append(one_line(error.message))
        is_pending = self._cluster.status == "starting" or any(map(self._needs_polling, self._rows))
        if (error_text := errors[0] if errors and is_pending else "") != self._cluster.error:
            self._store.write(lambda: CephRow.update(error=error_text).execute())
        return not is_pending

    def _needs_polling(self, row: MemberRow) -> bool:
        """Return False also for a retired member on an unreachable host, whose return causes another pass."""
        return bool(row.state != READY and (row.state != RETIRED or self._liveness.is_alive(row.host)))

    def _host(self, name: str) -> CephHostAPI:
        return self._context.bus.stub(CephHostAPI, name)

    @cached_property
    def _admin(self) -> str:
        """Return a host that stays in the cluster and can run its commands."""
        staying = sorted((one for one in self._rows if one.state not in LEAVING), key=lambda one: one.state == JOINING)
        if host := next((one.host for one in staying if self._liveness.is_alive(one.host)), ""):
            return str(host)
        raise VolumeError("no other host of the Ceph cluster is reachable")

    @cached_property
    def _status(self) -> ClusterStatus:
        return self._host(self._admin).ceph_cluster_status()

    def _is_up(self, row: MemberRow) -> bool:
        osd = self._status.osds.get(row.id)
        return bool(osd and osd.is_up and (not row.has_monitor or row.member().name in self._status.quorum))

    def _set(self, row: MemberRow, **columns: object) -> None:
        """Change a member, unless an administrator has changed its state since this pass began."""

        def write() -> None:
            MemberRow.change({"id": row.id, "state": row.state}, **columns)
            changed()

        self._store.write(write)

    def _finish(self, row: MemberRow) -> None:
        local = self._host(row.host).ceph_member_status()
        if row.id in local.ids and local.revision == row.revision and self._is_up(row):
            self._set(row, state=READY, size_bytes=max(row.size_bytes, self._status.osds[row.id].size_bytes))

    def _restart(self, row: MemberRow) -> None:
        """Let one member restart while the others have all data and a quorum."""
        is_next = row is next(one for one in self._rows if one.state == WAITING)
        present = [one for one in self._rows if one.state != RETIRED]
        is_quiet = all(one.state in (READY, WAITING) for one in present)
        if is_next and is_quiet and self._status.is_clean and all(map(self._is_up, present)):
            self._set(row, state=RESTARTING, revision=row.revision + 1)

    def _drain(self, row: MemberRow) -> None:
        if self._host(self._admin).ceph_drain(row.member()):
            self._set(row, state=REMOVING, has_monitor=False)

    def _remove(self, row: MemberRow) -> None:
        self._host(self._admin).ceph_remove(row.member())
        self._hand_over_volumes(row)
        self._set(row, state=RETIRED)

    def _hand_over_volumes(self, row: MemberRow) -> None:
        if any(one.state not in LEAVING for one in self._rows):
            self._store.write(partial(takeover.hand_over, {(row.host, POOL): (self._admin, POOL)}))

    def _forget(self, row: MemberRow) -> None:
        """Delete a member's row when its host has erased it, or will never return."""
        exists = row.host in self._store.read(lambda: host_records.reported("address"))
        may_return = exists and row.host not in self._liveness.evicted()
        is_alive = self._liveness.is_alive(row.host)
        if may_return and (not is_alive or row.id in self._host(row.host).ceph_member_status().ids):
            return
        self._hand_over_volumes(row)
        self._store.write(MemberRow.delete().where(MemberRow.id == row.id).execute)

    def _settle(self, cluster: CephRow) -> None:
        """Take the steps that concern the whole cluster."""
        ready = [one for one in self._rows if one.state == READY]
        if cluster.status == "stopping":
            if not self._rows:
                self._store.write(_delete_cluster)
            return
        spare = next((one for one in ready if not one.has_monitor and self._liveness.is_alive(one.host)), None)
        if spare and sum(one.has_monitor for one in self._rows) < COPIES:
            self._set(spare, has_monitor=True)
        if len(ready) == sum(one.state != RETIRED for one in self._rows):
            self._host(self._admin).ceph_configure()
            if cluster.status == "starting" and self._status.is_active:
                self._store.write(_open_pool)


def _open_pool() -> None:
    if CephRow.change({"status": "starting"}, status="running"):
        types.ensure_replicated()
        changed()


def _delete_cluster() -> None:
    CephRow.delete().execute()
    with suppress(BadRequest):  # An administrator has made it a default type.
        if row := VolumeTypeRow.one("name", POOL):
            types.delete(row)
