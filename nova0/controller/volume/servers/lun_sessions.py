"""Keeps a single writer on an iSCSI LUN, which nothing locks and whose NAS cannot close an export for nova0.

A session is recorded before a host gets the login. After its export is withdrawn, no host gets the login until the
session's host has confirmed that it is disconnected, or has been fenced.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.store import Store
from nova0.controller.volume.tables import VolumeExportRow, VolumeRow
from nova0.mesh.bus import Bus
from nova0.mesh.errors import MeshError, Unreachable
from nova0.objects.errors import VolumeError
from nova0.rpcapi.volume import VolumeAPI


class StillConnected(VolumeError):
    """Reports that an earlier host may still write to the LUN. Members may read the message."""


def record(export: VolumeExportRow) -> None:
    """In a transaction, record that the export's host may connect, if its volume is a LUN."""
    if (row := VolumeRow.one("id", export.volume_id)) and row.lun:
        sessions = (row.lun_sessions or {}) | {export.name: [export.host, export.attachment_id]}
        VolumeRow.change({"id": row.id}, lun_sessions=sessions)


def withdrawn(row: VolumeRow) -> dict[str, list[str]]:
    """In a transaction, return the sessions that no longer have an export."""
    return {name: one for name, one in (row.lun_sessions or {}).items() if not VolumeExportRow.one("name", name)}


def blocking_hosts(row: VolumeRow) -> list[str]:
    """In a transaction, return the unfenced hosts that have yet to confirm a disconnection."""
    return sorted({host for host, _ in withdrawn(row).values() if not _is_fenced(host)})


def end_withdrawn(store: Store, bus: Bus, is_down: Callable[[str], bool], row: VolumeRow, timeout_s: float) -> None:
    """End the volume's sessions that no longer have an export, or raise StillConnected."""
    for name, (host, attachment_id) in store.read(partial(withdrawn, row)).items():
        try:
            if is_down(host):
                raise Unreachable(f"{host} is down")
            bus.stub(VolumeAPI, host, timeout_s=timeout_s).disconnect(attachment_id, name)
        except MeshError as error:
            if not store.read(partial(_is_fenced, host)):
                raise StillConnected(
                    f"volume {row.id} is an iSCSI LUN, and its previous host may still write to it: ask an "
                    "administrator to run `nova0 doctor`"
                ) from error
        store.write(partial(_forget, row.id, name))


def _forget(volume_id: str, name: str) -> None:
    if (row := VolumeRow.one("id", volume_id)) and row.lun_sessions:
        VolumeRow.change({"id": volume_id}, lun_sessions={k: v for k, v in row.lun_sessions.items() if k != name})


def _is_fenced(host: str) -> bool:
    row = HostRow.one("host", host)
    return row is None or row.forced_down
