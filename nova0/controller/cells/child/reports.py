"""Reports this cloud's capacity, and the servers of the parent's projects, to the parent."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable
from functools import partial

import msgspec

from nova0.controller.caller import Caller
from nova0.controller.cells import digests, paths, routing, topology
from nova0.controller.cells.child.access import require_parent
from nova0.controller.cells.parent import lookup
from nova0.controller.cells.tables import ParentRequestRow
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.errors import NotFound
from nova0.controller.hosts import privacy
from nova0.controller.image import catalogue
from nova0.controller.servers import instances
from nova0.controller.services import Services
from nova0.controller.volume.servers import mappings
from nova0.objects import fields
from nova0.objects.cell import (
    HOLD_S,
    CellState,
    Comparison,
    ComparisonRequest,
    ResourceSites,
    ServerAddress,
    ServerReport,
    StateRequest,
)
from nova0.objects.states import PowerState, TaskState, VmState

POLL_INTERVAL_S = 0.1
PAGE_BYTES = 256 << 10  # A page is small enough to cross a slow link within the parent's timeout.
_SHARED = "deleted_at IS NULL AND project_id IN (SELECT id FROM project WHERE domain_id = ?)"
_RESIZES = "SELECT instance_uuid, more_vcpus, more_memory_mb FROM migration WHERE more_vcpus + more_memory_mb > 0 "
_RESIZES += "AND instance_uuid IN "


def state(caller: Caller, request: StateRequest, wait: Callable[[float], object]) -> CellState:
    """Return the state as soon as its commit mark differs from the request's, or after HOLD_S."""
    require_parent(caller)
    store, deadline = caller.store, time.monotonic() + HOLD_S

    def follow_ancestors() -> None:
        if (parent := topology.parent()) and parent.id == request.ancestors[-1]:
            topology.set_parent(msgspec.structs.replace(parent, ancestors=request.ancestors))

    if (parent := store.read(topology.parent)) and parent.ancestors != request.ancestors:
        store.write(follow_ancestors)
    while time.monotonic() < deadline and store.read(lambda: DATABASE.commit_mark()) == request.mark:
        wait(POLL_INTERVAL_S)
    return current_state(caller.services)


def current_state(services: Services) -> CellState:
    alive = topology.alive_hosts(services)
    return services.store.read(
        lambda: CellState(mark=DATABASE.commit_mark(), sites=[topology.own_site(alive), *topology.sites_below()])
    )


def compare(caller: Caller, request: ComparisonRequest) -> Comparison:
    """Return the servers of the buckets whose digests differ from the parent's, beginning at `request.start`."""
    domain_id, size = require_parent(caller), 0
    differing: dict[str, dict[str, msgspec.Raw]] = {}
    for digit in (f"{number:x}" for number in range(int(request.start[0], 16), 16)):  # Each read is short.
        reports = caller.store.read(partial(_read, domain_id, "uuid >= ? AND uuid < ?", digit, f"{digit}~"))
        own = digests.of_buckets((report.id, report.digest) for report in reports)
        for bucket in (f"{digit}{number:x}" for number in range(16)):
            if bucket < request.start or own.get(bucket) == request.digests.get(bucket):
                continue
            if size > PAGE_BYTES:
                return Comparison(buckets=differing, next=bucket)
            encoded = {one.id: msgspec.json.encode(one) for one in reports if one.id.startswith(bucket)}
            differing[bucket] = {id: msgspec.Raw(data) for id, data in encoded.items()}
            size += sum(map(len, encoded.values()))
    return Comparison(buckets=differing)


def server(caller: Caller, server_id: str) -> ServerReport:
    """Return the report on one server, which may be in a cell of this cloud. Raise NotFound or CellUnreachable."""
    domain_id = require_parent(caller)
    if not caller.store.read(lambda: InstanceRow.one("uuid", server_id)):
        lookup.find_server(caller.services, server_id)
    if reports := caller.store.read(partial(_read, domain_id, "uuid = ?", server_id)):
        return reports[0]
    raise NotFound.of("Instance", server_id)


def resources(caller: Caller, ids: list[str]) -> ResourceSites:
    """Return the sites at or below this cloud that have these networks, ports, volumes and snapshots."""
    require_parent(caller)
    tables = routing.SITE_RESOURCES.values()
    own = caller.store.read(lambda: [id for id in ids if any(table.one("id", id) for table in tables)])
    below = lookup.find_resources(caller.services, [id for id in ids if id not in own])
    return msgspec.structs.replace(below, sites=below.sites | dict.fromkeys(own, paths.LOCAL))


def _read(domain_id: str, condition: str, *values: str) -> list[ServerReport]:
    return describe(InstanceRow.where(f"{_SHARED} AND {condition}", domain_id, *values))


def describe(rows: list[InstanceRow]) -> list[ServerReport]:
    """Return the reports on these servers. Call it inside a transaction."""
    if not rows:
        return []
    ids = [row.uuid for row in rows]
    addresses, volumes = instances.addresses_of(ids), mappings.of_each(ids)
    names = instances.group_names(id for each in addresses.values() for one in each for id in one.security_groups)
    faults = instances.faults_of(row.uuid for row in rows if row.vm_state == VmState.ERROR)
    machines = privacy.machine_names() if faults else set()
    resizes = {id: more for id, *more in DATABASE.rows(_RESIZES + placeholders(len(ids)), ids)}
    requests = ParentRequestRow.where(f"server_id IN {placeholders(len(ids))}", *ids)
    generations = {one.server_id: one.generation for one in requests}
    reports = []
    for row in rows:
        spec, (more_vcpus, more_memory_mb) = row.shown_spec, resizes.get(row.uuid, (0, 0))
        fault, held = faults.get(row.uuid), addresses[row.uuid]
        report = ServerReport(
            id=row.uuid,
            generation=generations.get(row.uuid, 0),
            site=topology.site_of(row),
            unreachable_site=row.unreachable_cell,
            project_id=row.project_id,
            user_id=row.user_id,
            name=row.name[:255],
            hostname=row.hostname,
            vm_state=VmState(row.vm_state),
            task_state=TaskState(row.task_state) if row.task_state else None,
            power_state=PowerState(row.power_state),
            progress=row.progress,
            fault=fields.shortened(privacy.redact(fault.message, machines)) if fault else None,
            locked_by="admin" if row.locked_by == "admin" else "owner" if row.locked_by else None,
            locked_reason=row.locked_reason,
            metadata=dict(row.metadata),
            tags=list(row.tags),
            description=spec.description,
            flavor=spec.flavor,
            vcpus=row.vcpus + more_vcpus,
            memory_mb=row.memory_mb + more_memory_mb,
            image_id=row.image_id,
            keypair=spec.keypair,
            config_drive=spec.config_drive,
            disk_config="AUTO" if spec.disk_config == "AUTO" else "MANUAL",
            access_ip_v4=spec.access_ip_v4,
            access_ip_v6=spec.access_ip_v6,
            host_id=hashlib.sha224((row.project_id + row.host).encode()).hexdigest() if row.host else "",
            addresses=[
                ServerAddress(network=one.network_name, ip=one.ip, mac=one.mac, floating=list(one.floating))
                for one in held
            ],
            security_groups={id: names[id] for one in held for id in one.security_groups if id in names},
            volumes={one.volume_id: one.delete_on_termination for one in volumes.get(row.uuid, ())},
            has_firmware_state=spec.devices.keeps_state,
            shelved_image=catalogue.ref(row.shelved_image_id) if row.shelved_image_id else None,
            created_at=row.created_at,
            updated_at=row.updated_at,
            launched_at=row.launched_at,
        )
        if below := row.cell_report:
            copied = ("host_id", "addresses", "security_groups", "volumes", "has_firmware_state", "shelved_image")
            report = msgspec.structs.replace(report, **{name: getattr(below, name) for name in copied})
        reports.append(msgspec.structs.replace(report, digest=digests.of_bytes(msgspec.json.encode(report))))
    return reports
