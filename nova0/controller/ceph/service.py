"""Checks and records an administrator's changes of the Ceph add-on. `changes.py` carries them out."""

from __future__ import annotations

import base64
import secrets
import struct
import time
from collections.abc import Callable

import msgspec

from nova0.controller import hooks
from nova0.controller.caller import Caller, service_call
from nova0.controller.ceph import status, tables
from nova0.controller.ceph.changes import changed
from nova0.controller.ceph.tables import (
    DRAINING,
    JOINING,
    LEAVING,
    READY,
    REMOVING,
    RETIRED,
    WAITING,
    CephRow,
    MemberRow,
)
from nova0.controller.db.base_table import new_id
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.hosts import host_records
from nova0.controller.identity.credentials import Vault
from nova0.controller.volume import types
from nova0.controller.volume.tables import VolumeRow
from nova0.controller.volume.type_tables import VolumeTypeRow
from nova0.mesh.errors import MeshError, UnknownMethod
from nova0.objects.ceph import COPIES, MAX_MEMBERS, POOL, Cluster, Inspection, capacity_bytes

GIB = 1 << 30
_WAIT = "Wait until `nova0 ceph status` says that one host may fail."
_UNFINISHED = (
    "The first setup is unfinished. Wait for it with `nova0 addon enable ceph`, or cancel it with "
    "`nova0 addon disable ceph --force`."
)


@service_call("compute GET /addons", needs="admin", resource="addon")
def summary(caller: Caller) -> status.Status:
    """Return only the recorded status and error, without a request to Ceph."""
    row = caller.store.read(CephRow.get_or_none)
    return status.Status(row.status, row.error) if row else status.Status()


@service_call("compute GET /addons/ceph", needs="admin", resource="addon")
def get(caller: Caller) -> status.Status:
    return status.current(caller.services)


@service_call("compute PUT /addons/ceph", needs="admin", resource="addon")
def enable(caller: Caller, size_gb: int, disks: dict[str, str]) -> list[str]:
    """Begin the setup on these hosts, or on the first three suitable ones. Return warnings.

    If the hosts still run a cluster that the database does not know, that cluster is recorded unchanged.
    """
    if caller.services.testing:
        raise Conflict("An ephemeral cloud cannot run Ceph.")
    row, rows, reported, kind = caller.store.read(
        lambda: (CephRow.get_or_none(), tables.members(), host_records.reported("address"), _type_conflict())
    )
    if row:
        return _check_repetition(row, rows, size_gb, disks)
    if kind:
        raise Conflict(f"A volume type named {POOL} already exists. Rename it first.")
    wanted = disks or dict.fromkeys(reported, "")
    if not COPIES <= len(wanted) <= MAX_MEMBERS:
        raise Conflict(
            f"Ceph keeps {COPIES} copies, so it needs {COPIES} to {MAX_MEMBERS} hosts, and has {len(wanted)}. Join "
            "more machines, or protect the servers with `nova0 backup-plan add --all`."
        )
    found = {host: _inspect(caller, host, disk, size_gb * GIB) for host, disk in wanted.items()}
    chosen = {host: one for host, one in found.items() if one.cluster}
    if len({one.cluster for one in chosen.values()}) > 1:
        raise Conflict(f"{', '.join(chosen)} have disks of different Ceph clusters. Name the right hosts with --host.")
    if not chosen:
        suitable = [host for host, one in found.items() if not one.obstacles]
        chosen = {host: found[host] for host in (suitable[:COPIES] if not disks and suitable[COPIES - 1 :] else found)}
        _refuse_obstacles(chosen)
        if len({one.release for one in chosen.values()}) > 1:
            releases = ", ".join(f"{host} has {one.release}" for host, one in chosen.items())
            raise Conflict(f"The hosts need the same major version of Ceph, but {releases}.")
    existing = next(iter(chosen.values())).cluster
    cluster = existing or Cluster(fsid=new_id(), monitor_key=_new_key(), admin_key=_new_key())
    secret = Vault(caller.services.state_dir).sealed(msgspec.json.encode(cluster).decode())

    def write() -> None:
        # A cluster that has data must never be taken for a new one, whose monitors could start empty.
        CephRow.create(id=cluster.fsid, secret=secret, status="running" if existing else "starting")
        for number, (host, one) in enumerate(chosen.items()):
            _add(host, wanted[host], one, has_monitor=number < COPIES)
        if existing:
            types.ensure_replicated()

    _write(caller, [], write, is_new=True)
    return _warnings(chosen)


@service_call("compute DELETE /addons/ceph", needs="admin", resource="addon")
def disable(caller: Caller, *, force: bool = False) -> list[str]:
    """Begin to erase all disks. With `force`, skip the unreachable hosts, and return their names."""
    rows = caller.store.read(tables.members)
    away = sorted({one.host for one in rows if not caller.services.hosts.is_alive(one.host)})
    if away and not force:
        raise Conflict(f"{', '.join(away)} cannot be reached. Start these hosts, or skip them with --force.")

    def write() -> None:
        if count := VolumeRow.select().where(VolumeRow.backend == POOL).count():
            raise Conflict(
                f"The replicated storage still has volumes ({count}). Convert each server with `nova0 replicate "
                "SERVER --off`, and delete the other volumes or change their type."
            )
        CephRow.update(status="stopping", error="").execute()
        MemberRow.update(state=RETIRED, has_monitor=False).execute()
        MemberRow.delete().where(MemberRow.host.in_(away)).execute()
        changed()

    hooks.load(caller.store)
    caller.store.write(write)
    return away


@service_call("compute PUT /addons/ceph/hosts/{id}", needs="admin", resource="addon")
def add(caller: Caller, host: str, disk: str | None, size_gb: int, *, replaces: bool) -> list[str]:
    """Begin to add a host's disk, or to replace it with an empty one. Return warnings."""
    row, rows = _enabled(caller)
    old = _member_on(rows, host)
    if replaces and old is None:
        raise NotFound(f"{host} has no Ceph disk. Run `nova0 ceph add {host}`.")
    if old and (not replaces or (old.state == JOINING and disk in (None, old.disk) and not size_gb)):
        if disk not in (None, old.disk) or size_gb * GIB not in (0, old.size_bytes):
            raise Conflict(
                f"{host} already has a Ceph disk. Run `nova0 ceph replace {host}` or `nova0 ceph grow SIZE`."
            )
        return []
    if row.status != "running":
        raise Conflict(_UNFINISHED)
    if len(rows) >= MAX_MEMBERS:
        raise Conflict(f"The add-on supports at most {MAX_MEMBERS} disks.")
    others = [one for one in rows if one.state not in LEAVING and one is not old]
    disk = (old.disk if old else "") if disk is None else disk
    size_bytes = size_gb * GIB or (old.size_bytes if old else max(one.size_bytes for one in rows))
    found = _inspect(caller, host, disk, size_bytes)
    if found.member and found.member.id in (one.id for one in rows):
        found = msgspec.structs.replace(found, cluster=None, member=None)  # The host will erase that one first.
    if found.cluster and found.cluster.fsid != row.id:
        raise Conflict(f"{host} has a disk of an earlier Ceph cluster. `nova0 leave` erases it; then join again.")
    if not found.member:
        _refuse_obstacles({host: found})
        _check_capacity(caller, [*(one.size_bytes for one in others), found.size_bytes])
        if old:
            _check_removal(caller, rows, old)
        if (cluster := status.of_cluster(caller.services, rows)) is None:
            raise Conflict("Ceph does not answer. Start at least two of the hosts with a monitor first.")
        if not cluster.release <= found.release <= cluster.release + 2:
            raise Conflict(f"{host} has Ceph {found.release}, which cannot join a cluster of Ceph {cluster.release}.")

    def write() -> None:
        if old:
            MemberRow.change({"id": old.id}, state=REMOVING, has_monitor=False)
        _add(host, disk, found, has_monitor=sum(one.has_monitor for one in others) < COPIES)

    _write(caller, rows, write)
    return _warnings({host: found})


@service_call("compute DELETE /addons/ceph/hosts/{id}", needs="admin", resource="addon")
def remove(caller: Caller, host: str) -> None:
    """Begin to remove a host's disk. The data of a working disk moves to the other hosts first."""
    row, rows = _enabled(caller)
    old = _member_on(rows, host) or next((one for one in rows if one.host == host and one.state == DRAINING), None)
    if old is None and all(one.host != host for one in rows):
        raise NotFound(f"{host} has no Ceph disk. See `nova0 ceph status`.")
    if old is None:
        return
    if row.status != "running":
        raise Conflict(_UNFINISHED)
    others = [one.size_bytes for one in rows if one.state not in LEAVING and one is not old]
    is_working = _check_removal(caller, rows, old)
    if is_working and len(others) < COPIES:
        raise Conflict(
            f"Only {len(others)} copies would remain. Run `nova0 ceph add HOST` first, or `nova0 ceph replace {host}` "
            "for another disk in the same host."
        )
    if is_working:
        _check_capacity(caller, others)
    columns = {"state": DRAINING} if is_working else {"state": REMOVING, "has_monitor": False}
    _write(caller, rows, lambda: MemberRow.change({"id": old.id}, **columns))


@service_call("compute POST /addons/ceph/restart", needs="admin", resource="addon")
def restart(caller: Caller, size_gb: int = 0) -> None:
    """Begin to restart the hosts' daemons in turn. With a size, enlarge each file, and restart only what grows."""
    _, rows = _enabled(caller)
    staying = [one for one in rows if one.state not in LEAVING]
    if joining := [one.host for one in staying if one.state == JOINING]:
        raise Conflict(f"{joining[0]} is still joining. See `nova0 ceph status`.")
    sizes = {one.id: one.size_bytes for one in staying if one.state == READY}
    if size_gb:
        files = [one for one in staying if not one.disk.startswith("/dev/")]
        if not files:
            raise BadRequest("All disks are devices. Enlarge them and run `nova0 ceph restart`, or replace them.")
        if all(one.size_bytes > size_gb * GIB for one in files):
            raise BadRequest("A disk cannot shrink. Use `nova0 ceph replace HOST --size SIZE`.")
        small = [one for one in files if one.size_bytes < size_gb * GIB]
        _refuse_obstacles({one.host: _inspect(caller, one.host, one.disk, size_gb * GIB) for one in small})
        sizes = dict.fromkeys((one.id for one in small), size_gb * GIB)
    elif len(sizes) < len(staying):
        return  # This repeats an interrupted command.

    def write() -> None:
        for id, size_bytes in sizes.items():
            MemberRow.change({"id": id}, state=WAITING, size_bytes=size_bytes)

    if not sizes:
        return
    cluster = status.of_cluster(caller.services, rows)
    if not (cluster and cluster.is_clean) or any(one.state == tables.RESTARTING for one in staying):
        raise Conflict(f"A copy is missing or recovering, so no host can restart Ceph now. {_WAIT}")
    _write(caller, rows, write)


def _write(caller: Caller, seen: list[MemberRow], write: Callable[[], object], *, is_new: bool = False) -> None:
    """Run a write only if the members are still those that were checked."""

    def transaction() -> None:
        is_same = [(one.id, one.state) for one in tables.members()] == [(one.id, one.state) for one in seen]
        if not is_same or is_new == bool(CephRow.get_or_none()):
            raise Conflict("The Ceph add-on has changed meanwhile. Try again.")
        write()
        changed()

    caller.store.write(transaction)


def _enabled(caller: Caller) -> tuple[CephRow, list[MemberRow]]:
    row, rows = caller.store.read(lambda: (CephRow.get_or_none(), tables.members()))
    if row is None or row.status == "stopping":
        raise Conflict("The Ceph add-on is disabled. Run `nova0 addon enable ceph --size SIZE`.")
    return row, rows


def _member_on(rows: list[MemberRow], host: str) -> MemberRow | None:
    return next((one for one in rows if one.host == host and one.state not in LEAVING), None)


def _add(host: str, disk: str, found: Inspection, *, has_monitor: bool) -> None:
    if member := found.member:
        columns = {"id": member.id, "disk": member.disk, "size_bytes": member.size_bytes, "revision": member.revision}
        MemberRow.create(host=host, state=READY, has_monitor=found.has_monitor, **columns)
    else:
        MemberRow.create(host=host, disk=disk, size_bytes=found.size_bytes, has_monitor=has_monitor)


def _type_conflict() -> bool:
    row = VolumeTypeRow.one("name", POOL)
    return bool(row and not types.is_replicated(row))


def _check_repetition(row: CephRow, rows: list[MemberRow], size_gb: int, disks: dict[str, str]) -> list[str]:
    if row.status == "stopping":
        raise Conflict("The Ceph add-on is being removed. Finish that with `nova0 addon disable ceph`.")
    sizes = {one.size_bytes for one in rows if not one.disk.startswith("/dev/")}
    if (size_gb and sizes - {size_gb * GIB}) or not disks.items() <= {(one.host, one.disk) for one in rows}:
        raise Conflict("The Ceph add-on already has other disks. Run `nova0 ceph grow SIZE` or `nova0 ceph add HOST`.")
    return []


def _inspect(caller: Caller, host: str, disk: str, size_bytes: int) -> Inspection:
    if not caller.services.hosts.is_alive(host):
        is_known = host in caller.store.read(lambda: host_records.reported("address"))
        obstacle = "the host is unreachable: start it" if is_known else "no host has this name: see `nova0 hosts`"
        return Inspection(obstacles=(obstacle,))
    try:
        return caller.services.guests.ceph_inspect(host, disk, size_bytes)
    except UnknownMethod:
        return Inspection(obstacles=("its nova0 is too old: upgrade it",))
    except MeshError as error:
        return Inspection(obstacles=(error.message,))


def _refuse_obstacles(found: dict[str, Inspection]) -> None:
    if lines := [f"{host}: {line}." for host, one in found.items() for line in one.obstacles]:
        raise Conflict(f"Nothing was changed. {' '.join(lines)}")


def _warnings(found: dict[str, Inspection]) -> list[str]:
    adopted = [f"{host} already has a Ceph disk, which is used unchanged" for host, one in found.items() if one.member]
    return adopted + [f"{host}: {line}" for host, one in found.items() for line in one.warnings]


def _check_capacity(caller: Caller, sizes: list[int]) -> None:
    pool = status.pool_of(caller.services)
    if pool and len(sizes) >= COPIES and (capacity_gb := capacity_bytes(sizes) // GIB) < pool.provisioned_gb:
        raise Conflict(
            f"The disks would hold {capacity_gb} GiB, but the volumes and snapshots can fill {pool.provisioned_gb} GiB."
        )


def _check_removal(caller: Caller, rows: list[MemberRow], old: MemberRow) -> bool:
    """Return whether the member's disk works. Raise Conflict if the other members cannot do without it."""
    cluster = status.of_cluster(caller.services, rows)
    if cluster and not (cluster.is_active or cluster.is_down):
        raise Conflict("Ceph is still checking its copies after a failure. Try again in a minute.")
    if cluster is None or not cluster.is_active:
        raise Conflict(
            f"The replicated storage is down, and the disk of {old.host} may have the only current data. Start the "
            "missing hosts first."
        )
    is_working = old.id in cluster.osds and cluster.osds[old.id].is_up
    others = [one for one in rows if one is not old and one.state != RETIRED]
    lacks_monitor = any(one.has_monitor and one.member().name not in cluster.quorum for one in others)
    is_changing = not cluster.is_clean or any(one.state != READY for one in others)
    if (lacks_monitor and old.has_monitor) or (is_working and is_changing and old.state != DRAINING):
        raise Conflict(f"Another copy is missing or recovering, so the copy on {old.host} is needed. {_WAIT}")
    return is_working


def _new_key() -> str:
    """Return a cephx key, which consists of its type, its creation time, its length and 16 bytes for AES."""
    return base64.b64encode(struct.pack("<HIIH", 1, int(time.time()), 0, 16) + secrets.token_bytes(16)).decode()
