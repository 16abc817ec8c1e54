"""A server as Nova's versioned notifications show it. Inside a store closure. No user data and no password enters."""

from __future__ import annotations

import time
from typing import Any

import msgspec

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.objects.flavor import Flavor
from nova0.objects.network.topology import tap_name
from nova0.objects.states import PowerState

Payload = tuple[str, str, dict[str, Any]]  # of a notification: its name and version, and what it has beside the server

_ADDRESSES = """
    SELECT port.id, mac_address, network.name, ip_address FROM port JOIN network ON network.id = port.network_id
    JOIN fixed_address ON port_id = port.id WHERE device_id = ? AND substr(device_owner, 1, 8) = 'compute:'
    ORDER BY position, fixed_address.id
"""
_POWER = {int(state): state.name.lower() for state in PowerState if state}
DATA = "nova_object.data"


def versioned(name: str, version: str, /, **data: Any) -> dict[str, Any]:
    return {"nova_object.name": name, "nova_object.namespace": "nova", "nova_object.version": version, DATA: data}


def moment(at: float | None) -> str | None:
    return None if at is None else time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(at))


def fault(message: str, step: str, kind: str) -> dict[str, Any]:
    what = {"exception": "OperationFailed", "exception_message": message, "traceback": ""}
    return versioned("ExceptionPayload", "1.1", module_name=kind, function_name=step, **what)


def instance(row: InstanceRow) -> dict[str, Any]:
    """The fields of InstancePayload, but for who asked."""
    spec = row.shown_spec
    addresses = [
        versioned(
            "IpPayload", "1.0", address=ip, version=6 if ":" in ip else 4, label=label, mac=mac, meta={},
            port_uuid=port, device_name=tap_name(port),
        )
        for port, mac, label, ip in DATABASE.rows(_ADDRESSES, (row.uuid,))
    ]  # fmt: skip
    return {
        "uuid": row.uuid,
        "user_id": row.user_id,
        "tenant_id": row.project_id,
        "reservation_id": row.reservation_id,
        "display_name": row.name,
        "display_description": spec.description,
        "host_name": row.hostname,
        "host": row.host,
        "node": row.node,
        "os_type": spec.image_properties.get("os_type"),
        "architecture": spec.image_properties.get("architecture"),
        "availability_zone": row.availability_zone,
        "flavor": _flavor(spec.flavor),
        "image_uuid": row.image_id,
        "key_name": row.key_name,
        "kernel_id": row.kernel_id or "",
        "ramdisk_id": row.ramdisk_id or "",
        "created_at": moment(row.created_at),
        "launched_at": moment(row.launched_at),
        "terminated_at": moment(row.terminated_at),
        "deleted_at": moment(row.deleted_at),
        "updated_at": moment(row.updated_at),
        "state": row.vm_state,
        "power_state": _POWER.get(row.power_state, "pending"),
        "task_state": row.task_state,
        "progress": row.progress,
        "ip_addresses": addresses,
        "block_devices": [],
        "metadata": dict(row.metadata),
        "locked": row.locked_by is not None,
        "locked_reason": row.locked_reason,
        "auto_disk_config": spec.disk_config,
    }


def _flavor(flavor: Flavor) -> dict[str, Any]:
    data = msgspec.structs.asdict(flavor)
    renamed = {"flavorid": data.pop("flavor_id"), "swap": data.pop("swap_mb")}
    return versioned("FlavorPayload", "1.4", vcpu_weight=0, projects=None, **renamed, **data)
