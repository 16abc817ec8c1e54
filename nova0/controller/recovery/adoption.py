"""Keeps what only the replaced database knows about the servers and volumes that are newer than a backup.

A restore writes these details to a file, and `nova0 store accept` uses them when it adopts a resource. Without them, as
after a promotion, the adoption reports the attributes as lost.
"""

from __future__ import annotations

import logging
import re
from collections import defaultdict
from collections.abc import Collection
from pathlib import Path
from typing import Any

import msgspec

from nova0.controller.db.compute_tables import BackupPlanRow, InstanceRow, ServerGroupRow
from nova0.controller.db.network_tables import PortRow
from nova0.controller.db.sql.connection import Connection
from nova0.controller.network.exposure import ExposedPortRow
from nova0.controller.servers.instances import is_spare
from nova0.controller.volume.encryption import keys
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow
from nova0.objects.server_spec import ServerSpec
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)
FILE = "adoptable.json"
SERVER_COLUMNS = ("name", "hostname", "metadata", "tags", "locked_by", "locked_reason", "launched_at")
VOLUME_COLUMNS = (
    *("name", "description", "bootable", "read_only", "properties", "image_properties"),
    *("snapshot_id", "source_volume_id", "created_at"),
)
# An adoption without details cannot tell which of these a resource had.
UNKNOWN = {
    "server": [
        *("lock", "deletion protection", "tags", "description", "access addresses", "shutdown behavior"),
        *("server group and placement requests", "deletion of volumes with the server", "backup plans"),
        *("exposed ports", "EC2 tags and client token"),
    ],
    "volume": [
        "description",
        "metadata",
        "read-only flag",
        "origin",
        "backup plans",
        "EC2 tags and client token",
    ],
}
_EC2_ID = re.compile(r'"((?:i|vol|eni)-[0-9a-f]+)"')


class Details(msgspec.Struct, kw_only=True):
    """Describes one server or volume. `lost` names what it had and does not get back."""

    project_id: str
    columns: dict[str, Any]
    ec2_records: list[dict[str, Any]]
    lost: list[str]
    spec: ServerSpec | None = None
    ports: dict[str, tuple[str, list[str]]] = {}  # This has the network and the security groups of each port.
    delete_on_termination: list[str] = []
    server_groups: list[str] = []
    wrapped_key: str | None = None


def collect(replaced: Connection) -> dict[str, Details]:
    """Describe the servers and volumes that `replaced` has, and that the database of this transaction lacks.

    This includes a server that is only a spare in that database."""
    rows = InstanceRow.where("deleted_at IS NULL", names=("uuid", "launched_at", "metadata"))
    known, spares = {row.uuid for row in rows}, {row.uuid for row in rows if is_spare(row)}
    known |= {row.id for row in VolumeRow.where("TRUE", names=("id",))}
    groups = {row.uuid for row in ServerGroupRow.where("TRUE", names=("uuid",))}
    with replaced.bound():
        records = _records_by_resource()
        rows = InstanceRow.where("deleted_at IS NULL AND cell IS NULL")
        servers = [row for row in rows if row.uuid not in known or (row.uuid in spares and not is_spare(row))]
        volumes = [row for row in VolumeRow.where("TRUE") if row.id not in known]
        found = {row.uuid: _of_server(row, records, groups) for row in servers}
        return found | {row.id: _of_volume(row, records) for row in volumes}


def load(state_dir: Path) -> dict[str, Details]:
    try:
        return msgspec.json.decode((state_dir / FILE).read_bytes(), type=dict[str, Details])
    except FileNotFoundError:
        return {}
    except msgspec.DecodeError as error:
        LOG.warning("%s is damaged and is ignored: %s", state_dir / FILE, error)
        return {}


def update(state_dir: Path, added: dict[str, Details], removed: Collection[str] = ()) -> None:
    """Change the file. It keeps the details from an earlier restore, whose resources may not have been adopted yet."""
    if details := {id: one for id, one in (load(state_dir) | added).items() if id not in removed}:
        atomic_file.write(state_dir / FILE, msgspec.json.encode(details))
    else:
        (state_dir / FILE).unlink(missing_ok=True)


def restore_relations(id: str, details: Details) -> None:
    """Give an adopted resource its EC2 records and its place in server groups. Call this in a transaction."""
    for record in details.ec2_records:
        from nova0.controller.ec2.tables import RecordRow  # A controller loads EC2 only when it is used.

        RecordRow.put(**record)
    for group_id in details.server_groups:
        if (group := ServerGroupRow.one("uuid", group_id)) and id not in group.members:
            ServerGroupRow.change({"uuid": group_id}, members=[*group.members, id])


def _records_by_resource() -> dict[tuple[str, str], list[dict[str, Any]]]:
    """Index the EC2 records by project and EC2 ID. A client token belongs to each resource that its result names."""
    from nova0.controller.ec2.tables import RecordRow

    found = defaultdict(list)
    for row in RecordRow.where("TRUE"):
        for id in set(_EC2_ID.findall(msgspec.json.encode(row.data).decode())) if row.kind == "token" else [row.id]:
            found[row.project_id, id].append(row.__data__)
    return found


def _of_server(row: InstanceRow, records: dict[tuple[str, str], list[dict[str, Any]]], groups: set[str]) -> Details:
    from nova0.controller.ec2 import kinds

    ports = PortRow.where("device_id = ?", row.uuid)
    ec2_ids = [kinds.instance_id(row), *(kinds.INTERFACE.id_of(port.id) for port in ports)]
    member_of = {one.uuid for one in ServerGroupRow.where("project_id = ?", row.project_id) if row.uuid in one.members}
    lost = {
        "server group": member_of - groups,
        "backup plans": BackupPlanRow.where("server_id = ?", row.uuid),
        "exposed ports": ExposedPortRow.where("server_id = ?", row.uuid),
    }
    attachments = VolumeAttachmentRow.where("server_id = ?", row.uuid)
    return Details(
        project_id=row.project_id,
        columns={name: getattr(row, name) for name in SERVER_COLUMNS},
        ec2_records=[record for id in ec2_ids for record in records.get((row.project_id, id), ())],
        lost=[name for name, rows in lost.items() if rows],
        spec=row.shown_spec,
        ports={port.id: (port.network_id, list(port.security_groups)) for port in ports},
        delete_on_termination=[one.volume_id for one in attachments if one.delete_on_termination],
        server_groups=sorted(member_of & groups),
    )


def _of_volume(row: VolumeRow, records: dict[tuple[str, str], list[dict[str, Any]]]) -> Details:
    from nova0.controller.ec2 import kinds

    return Details(
        project_id=row.project_id,
        columns={name: getattr(row, name) for name in VOLUME_COLUMNS},
        ec2_records=records.get((row.project_id, kinds.VOLUME.id_of(row.id)), []),
        lost=["backup plans"] if BackupPlanRow.where("volume_id = ?", row.id) else [],
        wrapped_key=keys.wrapped(row.key_id) if row.key_id else None,
    )
