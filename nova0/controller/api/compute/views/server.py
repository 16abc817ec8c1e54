"""A server as a client sees it, by microversion and by who asks.

`gather` runs in a transaction and reads all that belongs to the rows in a few queries for the whole
page; the views then only arrange.
"""

from __future__ import annotations

import hashlib
import re
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

import msgspec

from nova0.controller.api.compute.views.links import bookmark, pair
from nova0.controller.api.compute.views.times import micro, seconds_z
from nova0.controller.api.request import Request
from nova0.controller.compute import server_groups
from nova0.controller.db.base_table import Unreadable, placeholders
from nova0.controller.db.compute_tables import UNREADABLE, FaultRow, InstanceRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.hosts import privacy, zones
from nova0.controller.servers import instances
from nova0.controller.servers.instances import Address
from nova0.controller.volume.servers import mappings
from nova0.objects import oci, states
from nova0.objects.flavor import Flavor
from nova0.objects.image import ImageRef
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import PowerState, VmState

_WITH_PROGRESS = {"ACTIVE", "BUILD", "REBUILD", "RESIZE", "VERIFY_RESIZE", "MIGRATING"}
_WITH_FAULT = {VmState.ERROR, VmState.DELETED}
_HOSTS = "SELECT host, forced_down, disabled FROM host WHERE host IN "
_IMAGE_PROPERTY = re.compile(r"[a-zA-Z0-9_:. ]{1,255}")
COLUMNS = (  # A list reads only these columns. Any other is None in its rows.
    "id", "uuid", "name", "hostname", "project_id", "user_id", "vm_state", "task_state", "power_state", "host", "node",
    "availability_zone", "locked_by", "locked_reason", "reservation_id", "progress", "created_at", "updated_at",
    "launched_at", "terminated_at", "metadata", "tags", "spec", "user_data", "cell_report", "unreachable_cell",
)  # fmt: skip


@dataclass(kw_only=True)
class Gathered:
    """Everything beside the rows that their views need."""

    addresses: dict[str, list[Address]] = field(default_factory=dict)
    group_names: dict[str, str] = field(default_factory=dict)
    faults: dict[str, FaultRow] = field(default_factory=dict)
    zones: dict[str, str] = field(default_factory=dict)
    default_zone: str = ""
    hosts: dict[str, str] = field(default_factory=dict)  # -> what an operator has said of it: DOWN, MAINTENANCE or ""
    server_groups: dict[str, list[str]] = field(default_factory=dict)
    evicted: dict[str, tuple[str, float]] = field(default_factory=dict)
    volumes: dict[str, list[tuple[str, bool]]] = field(default_factory=dict)  # id, and whether it goes with its server
    _specs: dict[str, tuple[ServerSpec, Any, Any]] = field(default_factory=dict)

    def spec_of(self, request: Request, row: InstanceRow) -> tuple[ServerSpec, Any, Any]:
        """Return a server's spec and the views of its image and flavor. Equal servers of one response share them."""
        text = row.__data__["spec"]
        key = text if isinstance(text, str) else row.uuid
        if (found := self._specs.get(key)) is None:
            spec = row.shown_spec
            found = self._specs[key] = spec, _image(request, spec.image), _flavor(request, spec.flavor)
        return found


def gather(request: Request, rows: list[InstanceRow], *, one: bool = False) -> Gathered:
    """In a transaction. `one`: also what only a single server shows (its server group)."""
    uuids = [row.uuid for row in rows]
    addresses = instances.addresses_of(uuids)
    failed = [row.uuid for row in rows if row.vm_state in _WITH_FAULT]
    hosts: dict[str, str] = {}
    if (
        request.context.is_admin
        and request.at_least("2.16")
        and (names := list({row.host for row in rows if row.host}))
    ):
        found = DATABASE.rows(_HOSTS + placeholders(len(names)), names)
        hosts = {host: "DOWN" if down else "MAINTENANCE" if disabled else "" for host, down, disabled in found}
    groups: dict[str, list[str]] = {}
    if one and request.at_least("2.71"):
        groups = {uuid: [group] for uuid in uuids if (group := server_groups.of_server(uuid))}
    return Gathered(
        addresses=addresses,
        group_names=instances.group_names(
            group for several in addresses.values() for address in several for group in address.security_groups
        ),
        faults=_faults(request, failed),
        zones=zones.zones_of_hosts() if any(row.host for row in rows) else {},
        default_zone=zones.default_zone(),
        hosts=hosts,
        server_groups=groups,
        evicted=request.services.hosts.evicted(),
        volumes={
            uuid: [(one.volume_id, one.delete_on_termination) for one in its]
            for uuid, its in mappings.of_each(uuids).items()
        },
    )


def _faults(request: Request, uuids: list[str]) -> dict[str, FaultRow]:
    """Return the latest fault of each server, as the caller may read it."""
    faults = instances.faults_of(uuids)
    if faults and not request.context.is_admin:
        names = privacy.machine_names()
        for fault in faults.values():
            fault.message = privacy.redact(fault.message, names)
            fault.details = privacy.redact(fault.details or "", names) if fault.code != 500 else ""
    return faults


def brief_text(request: Request, row: InstanceRow) -> msgspec.Raw:
    uuid = row.uuid
    return msgspec.Raw(msgspec.json.encode({"id": uuid, "name": row.name, "links": pair(request, "servers", uuid)}))


def full_text(request: Request, row: InstanceRow, known: Gathered, *, one: bool = False) -> msgspec.Raw:
    """Encode one server, so that a long list never blocks the event loop with a single encoding."""
    return msgspec.Raw(msgspec.json.encode(full(request, row, known, one=one)))


def full(request: Request, row: InstanceRow, known: Gathered, *, one: bool = False) -> dict[str, Any]:
    """GET /servers/detail and, with `one`, GET /servers/{id}."""
    view, spec = _common(request, row, known, extended=True)
    admin = request.context.is_admin
    view["OS-EXT-AZ:availability_zone"] = _zone(row, known)
    view["config_drive"] = "True" if spec.config_drive else ""
    view["key_name"] = spec.keypair.name if spec.keypair else None
    view["OS-SRV-USG:launched_at"] = micro(row.launched_at)
    view["OS-SRV-USG:terminated_at"] = micro(row.terminated_at)
    view["OS-EXT-STS:task_state"] = row.task_state
    view["OS-EXT-STS:vm_state"] = row.vm_state
    view["OS-EXT-STS:power_state"] = PowerState.NOSTATE if row.unreachable_cell else row.power_state
    view["os-extended-volumes:volumes_attached"] = [
        {"id": volume_id} | ({"delete_on_termination": goes} if request.at_least("2.3") else {})
        for volume_id, goes in (row.cell_report.volumes.items() if row.cell_report else known.volumes.get(row.uuid, ()))
    ]
    groups = _security_groups(row, spec, known)
    if groups:  # Nova leaves the key out where there are none
        view["security_groups"] = [{"name": name} for name in groups]
    if admin:
        view["OS-EXT-SRV-ATTR:host"] = row.host
        view["OS-EXT-SRV-ATTR:hypervisor_hostname"] = row.node
        view["OS-EXT-SRV-ATTR:instance_name"] = f"instance-{row.id:08x}"
        if request.at_least("2.3"):
            view["OS-EXT-SRV-ATTR:reservation_id"] = row.reservation_id
            view["OS-EXT-SRV-ATTR:launch_index"] = spec.launch_index
            properties = spec.image_properties
            view["OS-EXT-SRV-ATTR:kernel_id"] = properties.get("kernel_id", "")
            view["OS-EXT-SRV-ATTR:ramdisk_id"] = properties.get("ramdisk_id", "")
            view["OS-EXT-SRV-ATTR:root_device_name"] = spec.root_device_name
            is_hidden = oci.is_oci(properties) and request.who.is_read_only  # It contains the container's variables.
            view["OS-EXT-SRV-ATTR:user_data"] = None if is_hidden else row.user_data
        if request.at_least("2.16"):
            view["host_status"] = host_status(request, row.host, known.hosts)
    if request.at_least("2.90") or (admin and request.at_least("2.3")):
        view["OS-EXT-SRV-ATTR:hostname"] = row.hostname
    if not (one and request.at_least("2.71")):
        view.pop("server_groups", None)
    return view


def updated(request: Request, row: InstanceRow, known: Gathered) -> dict[str, Any]:
    """PUT /servers/{id}: a smaller body before 2.75, the full one from it."""
    return full(request, row, known, one=True) if request.at_least("2.75") else _common(request, row, known)[0]


def _addresses(row: InstanceRow, known: Gathered) -> list[Address]:
    if row.cell_report is None:
        return known.addresses.get(row.uuid, [])
    unknown: dict[str, Any] = {"port_id": "", "port_status": "", "network_id": "", "subnet_id": ""}
    return [
        Address(
            network_name=one.network, mac=one.mac, ip=one.ip, floating=(*one.floating,), security_groups=(), **unknown
        )
        for one in row.cell_report.addresses
    ]


def _security_groups(row: InstanceRow, spec: ServerSpec, known: Gathered) -> list[str]:
    """Of its ports; before it has any, those asked for."""
    if row.cell_report and row.cell_report.vm_state != VmState.BUILDING:
        return list(row.cell_report.security_groups.values())
    addresses = known.addresses.get(row.uuid, [])
    if not addresses:
        return list(dict.fromkeys(spec.security_groups)) if spec.requested_networks != "none" else []
    ids = dict.fromkeys(group for address in addresses for group in address.security_groups)
    return [known.group_names[group] for group in ids if group in known.group_names]


def host_status(request: Request, host: str | None, hosts: dict[str, str]) -> str:
    """UP, DOWN, MAINTENANCE, UNKNOWN; empty without a host."""
    if not host:
        return ""
    return hosts.get(host, "UNKNOWN") or ("UP" if request.services.hosts.is_alive(host) else "DOWN")


def _of_evicted_host(request: Request, host: str, why: str, since: float) -> dict[str, Any]:
    message = "The server's host was evicted from the cloud, so its state is unknown. Delete the server, or ask "
    fault: dict[str, Any] = {"code": 500, "created": seconds_z(since), "message": message + "your administrator."}
    if request.context.is_admin:
        fault["details"] = (
            f"{why}. Power off the host, run `nova0 fence {host}`, and delete its servers. To recover the server "
            "instead, rejoin the host with a new token and its disks intact."
        )
    return fault


def _of_broken_record(row: InstanceRow) -> dict[str, Any]:
    message = "The server's database record cannot be read. Delete the server, or ask your administrator."
    return {"code": 500, "created": seconds_z(row.updated_at or row.created_at), "message": message}


@lru_cache(1024)
def host_id(project_id: str, host: str | None) -> str:
    """Lets a user see whether two servers share a host, without its name."""
    return hashlib.sha224((project_id + host).encode()).hexdigest() if host else ""


def addresses_by_network(several: list[Address], *, extended: bool = False) -> dict[str, list[dict[str, Any]]]:
    """Group fixed and floating addresses by network name. `extended` adds the type and MAC address of each."""
    view: dict[str, list[dict[str, Any]]] = {}
    for address in several:
        for position, ip in enumerate((address.ip, *address.floating)):
            shown = {"version": address.version, "addr": ip}
            if extended:
                shown["OS-EXT-IPS:type"] = "floating" if position else "fixed"
                shown["OS-EXT-IPS-MAC:mac_addr"] = address.mac
            view.setdefault(address.network_name, []).append(shown)
    return view


def _zone(row: InstanceRow, known: Gathered) -> str:
    if row.host:
        return known.zones.get(row.host, known.default_zone)
    return row.shown_spec.zone or row.availability_zone or ""


def _common(
    request: Request, row: InstanceRow, known: Gathered, *, extended: bool = False
) -> tuple[dict[str, Any], ServerSpec]:
    spec, image, flavor = known.spec_of(request, row)
    evicted = known.evicted.get(row.host or "") if row.vm_state in states.AT_ITS_HOST else None
    status = "UNKNOWN" if evicted or row.unreachable_cell else states.status(row.vm_state, row.task_state)
    broken = spec is UNREADABLE or isinstance(row.metadata, Unreadable) or isinstance(row.tags, Unreadable)
    view: dict[str, Any] = {
        "id": row.uuid,
        "name": row.name,
        "status": status,
        "tenant_id": row.project_id,
        "user_id": row.user_id,
        "metadata": row.metadata,
        "hostId": row.cell_report.host_id if row.cell_report else host_id(row.project_id, row.host),
        "image": image,
        "flavor": flavor,
        "created": seconds_z(row.created_at),
        "updated": seconds_z(row.updated_at or row.created_at),
        "addresses": addresses_by_network(_addresses(row, known), extended=extended),
        "accessIPv4": spec.access_ip_v4 or "",
        "accessIPv6": spec.access_ip_v6 or "",
        "links": pair(request, "servers", row.uuid),
        "OS-DCF:diskConfig": spec.disk_config,
    }
    if status in _WITH_PROGRESS:
        view["progress"] = row.progress
    fault = known.faults.get(row.uuid)
    if fault is not None:
        view["fault"] = {"code": fault.code, "created": seconds_z(fault.created_at), "message": fault.message}
        if fault.details:
            view["fault"]["details"] = fault.details
    if broken:
        view["status"], view["fault"] = "UNKNOWN", _of_broken_record(row)
    if evicted:
        view["fault"] = _of_evicted_host(request, str(row.host), *evicted)
    if request.at_least("2.9"):
        view["locked"] = row.locked_by is not None
    if request.at_least("2.19"):
        view["description"] = spec.description
    if request.at_least("2.26"):
        view["tags"] = list(row.tags)
    if request.at_least("2.63"):
        view["trusted_image_certificates"] = None
    if request.at_least("2.71"):
        view["server_groups"] = known.server_groups.get(row.uuid, [])
    if request.at_least("2.73"):
        view["locked_reason"] = row.locked_reason
    if request.at_least("2.96"):
        view["pinned_availability_zone"] = spec.zone
    if request.at_least("2.100"):
        view["scheduler_hints"] = spec.hints
    return view, spec


def _image(request: Request, image: ImageRef | None) -> Any:
    if image is None:
        return ""
    view: dict[str, Any] = {"id": image.id, "links": [bookmark(request, "images", image.id)]}
    if request.at_least("2.98"):
        shown = {key: text[:255] for key, text in image.properties.items() if _IMAGE_PROPERTY.fullmatch(key)}
        view["properties"] = shown
    return view


def _flavor(request: Request, flavor: Flavor) -> dict[str, Any]:
    if not request.at_least("2.47"):
        return {"id": flavor.flavor_id, "links": [bookmark(request, "flavors", flavor.flavor_id)]}
    return {
        "vcpus": flavor.vcpus,
        "ram": flavor.memory_mb,
        "disk": flavor.root_gb,
        "ephemeral": flavor.ephemeral_gb,
        "swap": flavor.swap_mb,
        "original_name": flavor.name,
        "extra_specs": flavor.extra_specs,
    }
