"""Hands the spares of a project's warm pool to requests for instant servers. All functions run in a transaction.

A spare is an ordinary server row whose boot ended before the start, so its ID, ports, quota and host claim already
exist. A request takes over that row and continues the boot. A new spare then replaces it.
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from nova0.controller.conductor import instance_actions
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import Table, new_id, now
from nova0.controller.db.compute_tables import BackupPlanRow, HostRow, InstanceRow, spec_columns
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, PortRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest
from nova0.controller.hooks import Hook
from nova0.controller.network import facade as networks
from nova0.controller.network import groups
from nova0.controller.network.allocation import subnets_of
from nova0.controller.network.exposure import ExposedPortRow
from nova0.controller.network.extensions import ipv6
from nova0.controller.network.routing.tables import FloatingIpRow, ForwardingRow
from nova0.controller.volume.tables import VolumeAttachmentRow
from nova0.objects import instant
from nova0.objects.instance import TRUE_WORDS
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import TaskState, VmState

# It returns whether a higher service has data about a spare or its ports, which a new server must not inherit.
REFERS_TO_SPARE: Hook[[InstanceRow, list[PortRow]], bool] = Hook("refers_to_spare")

REFILL_DELAY_S = 2.0  # The server that took a spare gets the host's CPUs first.
# A spare stays in the pool while a row of one of these tables refers to it or to one of its ports.
REFERENCES: tuple[tuple[type[Table], str], ...] = (
    (BackupPlanRow, "server_id"),
    (ExposedPortRow, "server_id"),
    (VolumeAttachmentRow, "server_id"),
    (FloatingIpRow, "port_id"),
    (ForwardingRow, "port_id"),
)
# All other columns of a port, including any that is added later, must have the value that a new port gets.
_UNCOMPARED_COLUMNS = {
    *("id", "network_id", "mac_address", "device_owner", "position", "security_groups"),
    *("status", "revision", "created_at", "updated_at"),
}


def check_spare(spec: ServerSpec, *, has_user_data: bool, may_go_to_cell: bool) -> None:
    """Raise BadRequest if a new spare has a setting that no later request could use."""
    unsupported = _unsupported(spec) | {
        "a key pair": spec.keypair,
        "user data": has_user_data,
        "placement in a cell": may_go_to_cell,
    }
    if feature := next((name for name, is_used in unsupported.items() if is_used), None):
        raise BadRequest(f"{instant.SERVER_PROPERTY}={instant.SPARE} cannot be combined with {feature}.")


def find(project_id: str, spec: ServerSpec, metadata: dict[str, str]) -> InstanceRow | None:
    """Return the project's oldest spare that can become the requested server, if an instant server is requested."""
    if instant.requested_value(metadata, spec.image_properties) not in TRUE_WORDS or any(_unsupported(spec).values()):
        return None
    table = InstanceRow
    hosts = HostRow.select(HostRow.host).where(~HostRow.disabled, ~HostRow.forced_down)
    spares = table.select().where(
        table.metadata.has(instant.SERVER_PROPERTY, instant.SPARE),
        table.project_id == project_id,
        table.vm_state == VmState.STOPPED,
        table.host.in_(hosts),
        *(column.is_null() for column in (table.launched_at, table.deleted_at, table.task_state, table.locked_by)),
    )
    return next((row for row in spares.order_by(table.id) if _fits(row, spec)), None)


def take(spare: InstanceRow, context: RequestContext, spec: ServerSpec, columns: dict[str, Any]) -> InstanceRow:
    """Turn a spare into the requested server, start it, and order a replacement. Return the server."""
    _order_replacement(spare, spec)
    chosen_by_host = {name: getattr(spare.spec, name) for name in ("cpu", "machine_type", "devices", "disk")}
    InstanceRow.change(
        {"uuid": spare.uuid},
        **columns | spec_columns(replace(spec, **chosen_by_host)),
        vm_state=VmState.BUILDING,
        task_state=TaskState.SPAWNING,
        created_at=now(),
        updated_at=now(),
    )
    networks.touch(port.network_id for port in networks.rows_of(spare.uuid))  # DHCP and DNS have the host name.
    boot = instance_actions.begin("boot", spare.uuid, context)
    OperationRow.change({"uuid": boot.uuid}, step="prepare")
    return InstanceRow.known("uuid", spare.uuid)


def _order_replacement(spare: InstanceRow, spec: ServerSpec) -> None:
    kept = ("name", "hostname", "project_id", "user_id", "metadata", "tags", "reservation_id")
    row = InstanceRow.create(
        uuid=new_id(),
        spec=replace(spec, keypair=None, description=spare.spec.description, access_ip_v4=None, access_ip_v6=None),
        vm_state=VmState.BUILDING,
        task_state=TaskState.SCHEDULING,
        availability_zone=spec.zone,
        **{name: getattr(spare, name) for name in kept},
    )
    own_request = RequestContext(request_id=f"req-{new_id()}", user_id=row.user_id, project_id=row.project_id)
    instance_actions.begin("boot", row.uuid, own_request, {"delay_s": REFILL_DELAY_S})


def _unsupported(spec: ServerSpec) -> dict[str, object]:
    """Return the settings that rule out the pool, by name. The value of each setting in use is true."""
    wanted = spec.requested_networks if isinstance(spec.requested_networks, list) else []
    return {
        "ports, fixed addresses or NIC tags": any(one.keys() != {"uuid"} for one in wanted),
        "volumes": spec.root_volume or any(one["destination_type"] != "local" for one in spec.block_devices),
        "swap or ephemeral disks": spec.blank_disks,
        "an ISO image": spec.cdrom,
        "a config drive": spec.config_drive,
        "injected files": spec.files,
        "scheduler hints": spec.hints,
    }


def _fits(spare: InstanceRow, spec: ServerSpec) -> bool:
    """Return whether a spare has the requested hardware, placement and ports, and nothing that was added to it."""
    same = ("flavor", "image", "zone", "forced_host", "wanted_host", "requested_networks")
    if any(getattr(spare.shown_spec, name) != getattr(spec, name) for name in same):
        return False
    ports = networks.rows_of(spare.uuid)  # The network API may have changed or deleted them.
    wanted = spec.requested_networks if isinstance(spec.requested_networks, list) else []
    if [port.network_id for port in ports] != [one["uuid"] for one in wanted]:
        return False
    group_ids = set(groups.ids_of(list(spec.security_groups), spare.project_id)) if ports else set()
    if not all(_is_like_new(port, spare, group_ids) for port in ports):
        return False
    ids = {"server_id": [spare.uuid], "port_id": [port.id for port in ports]}
    is_used = any(table.where(f"{column} = ? LIMIT 1", id) for table, column in REFERENCES for id in ids[column])
    return not is_used and not any(REFERS_TO_SPARE.each(spare, ports))


def _is_like_new(port: PortRow, spare: InstanceRow, group_ids: set[str]) -> bool:
    """Return whether a port equals one that a boot would create now, apart from its identity and its addresses."""
    is_secured = NetworkRow.known("id", port.network_id).port_security_enabled
    new = PortRow(project_id=spare.project_id, device_id=spare.uuid, port_security_enabled=is_secured, made_by_us=True)
    compared = PortRow._meta.fields.keys() - _UNCOMPARED_COLUMNS
    if any(getattr(port, name) != getattr(new, name) for name in compared):
        return False
    if set(port.security_groups) != (group_ids if is_secured else set()):
        return False
    # A new port has an address of each automatic IPv6 subnet, and one of the other subnets for each IP version.
    kind_of = {one.id: one.id if ipv6.is_automatic(one) else str(one.ip_version) for one in subnets_of(port.network_id)}
    held = [kind_of.get(one.subnet_id, "") for one in FixedAddressRow.where("port_id = ?", port.id)]
    return sorted(held) == sorted(set(kind_of.values()))
