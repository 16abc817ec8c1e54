"""Finds the EC2 tags and attributes of a server. Call these functions inside a transaction."""

from __future__ import annotations

from nova0.controller.db.base_table import placeholders
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import PortRow
from nova0.controller.ec2 import kinds
from nova0.controller.ec2.tables import RecordRow


def exist(server: InstanceRow, ports: list[PortRow]) -> bool:
    """Return whether a server or one of its ports has a record."""
    ids = [kinds.instance_id(server), *(kinds.INTERFACE.id_of(port.id) for port in ports)]
    return bool(RecordRow.where(f"project_id = ? AND id IN {placeholders(len(ids))}", server.project_id, *ids))
