"""Describes the cloud's servers and volumes for a backup."""

from __future__ import annotations

from typing import Literal

from nova0.controller.compute import server_snapshots, shares
from nova0.controller.compute.instance_view import instance_of
from nova0.controller.compute.shares import ShareRow
from nova0.controller.conductor.operation import OperationContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.sql.connection import Connection
from nova0.controller.network import facade as networks
from nova0.controller.recovery import relations
from nova0.controller.servers import server_actions
from nova0.controller.volume import attachments, work
from nova0.controller.volume.encryption import keys
from nova0.controller.volume.orders import label_of, on_the_wire
from nova0.controller.volume.tables import NO_PROJECT, VolumeRow
from nova0.objects.backup import Item, SavedServer, SavedVolume
from nova0.objects.backup_copy import TEST_PROJECT
from nova0.objects.errors import CaptureInterrupted, RecoveryRefused
from nova0.objects.share import DIRECTORY, Share
from nova0.objects.share_files import SharedDirectory, User
from nova0.objects.states import PowerState

# The disk of a shelved and offloaded server is an image, which is backed up with the controller. A cell backs up
# its servers itself. The copy of a boot test never has a launch time.
_SERVERS = "deleted_at IS NULL AND launched_at IS NOT NULL AND vm_state NOT IN ('soft-delete', 'shelved_offloaded')"
_SERVERS += " AND cell IS NULL"
_VOLUMES = f"project_id <> '{NO_PROJECT}' AND status NOT IN ('creating', 'downloading', 'deleting')"
_VOLUMES += f" AND project_id <> '{TEST_PROJECT}'"


class StoreCatalog:
    """Implements agents.capture.Catalog from the store.

    A server or volume that is gone is None. One with a running operation raises CaptureInterrupted.
    """

    def __init__(self, context: OperationContext) -> None:
        self._store, self._cluster_id = context.store, context.cluster_id

    def items(self) -> list[Item]:
        servers = self._store.read(lambda: InstanceRow.where(f"{_SERVERS} ORDER BY id", names=("uuid", "name")))
        volumes = self._store.read(lambda: VolumeRow.where(f"{_VOLUMES} ORDER BY created_at", names=("id", "name")))
        return [
            *(Item(kind="server", id=row.uuid, name=row.name) for row in servers),
            *(Item(kind="volume", id=row.id, name=row.name or "") for row in volumes),
        ]

    def server(self, id: str) -> SavedServer | None:
        return self._store.read(lambda: self._server(id))

    def volume(self, id: str) -> SavedVolume | None:
        return self._store.read(lambda: _volume(id))

    def _server(self, id: str) -> SavedServer | None:
        row = next(iter(InstanceRow.where(f"uuid = ? AND {_SERVERS}", id)), None)
        if row is None:
            return None
        if running := server_actions.unfinished(id):
            raise CaptureInterrupted(f"the operation {running[0].kind} is in progress")
        if not row.host:
            raise RecoveryRefused("the server is not assigned to a host: restore or delete it")
        return SavedServer(
            instance=instance_of(row, self._cluster_id, tuple(networks.ports_of_each([id], rules=False)[id])),
            host=row.host,
            runs=row.power_state == PowerState.RUNNING,
            spec=row.spec,
            tags=list(row.tags),
            port_groups={port.id: list(port.security_groups) for port in networks.rows_of(id)},
            delete_on_termination=[one.volume_id for one in attachments.of_server(id) if one.delete_on_termination],
            relations=relations.describe(row),
            snapshots=[one.name for one in server_snapshots.of_server(id)],
        )


def existing(store: Connection) -> list[Item]:
    """Return all servers and volumes, including those that a backup leaves out."""
    queries: dict[Literal["server", "volume"], str] = {
        "server": "SELECT uuid, name FROM instance WHERE deleted_at IS NULL",
        "volume": "SELECT id, name FROM volume",
    }
    return [
        Item(kind=kind, id=id, name=name or "") for kind, query in queries.items() for id, name in store.rows(query)
    ]


def shared_directories() -> list[SharedDirectory]:
    """Return all shared directories, each with the servers that have it."""
    found = []
    for row in ShareRow.where("kind = ? ORDER BY name, id", DIRECTORY):
        users = [
            User(server.name, not one.read_only, server.power_state in (PowerState.RUNNING, PowerState.PAUSED))
            for server in shares.servers_with(row)
            for one in server.shown_spec.shares
            if one.id == row.id
        ]
        share = Share(id=row.id, name=row.name, host=row.host, kind="directory", source=row.source)
        found.append(SharedDirectory(share=share, project_id=row.project_id, is_backed_up=row.backup, users=users))
    return found


def _volume(id: str) -> SavedVolume | None:
    row = next(iter(VolumeRow.where(f"id = ? AND {_VOLUMES}", id)), None)
    if row is None:
        return None
    if running := work.under_way(id):
        raise CaptureInterrupted(f"the operation {running[0].kind} is in progress")
    if not row.host and row.status == "error" and not row.name_id:  # A failed restore of lost data leaves a `name_id`.
        raise RecoveryRefused(f"volume {id} has no data, because its creation has failed: delete it", has_no_data=True)
    if not row.host:
        raise RecoveryRefused(f"volume {id} is not assigned to a pool: restore or delete it")
    return SavedVolume(
        volume=on_the_wire(row),
        label=label_of(row),
        host=row.host,
        description=row.description,
        properties=row.properties,
        image_properties=row.image_properties,
        read_only=row.read_only,
        wrapped_key=keys.wrapped(row.key_id) if row.key_id else None,
        plans=relations.plans_of("volume_id", id),
    )
