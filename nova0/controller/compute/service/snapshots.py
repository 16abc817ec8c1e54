"""Takes, restores and deletes the snapshots of a server."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.compute import server_snapshots
from nova0.controller.compute.operations.create_snapshot import CREATE, CreateSnapshot
from nova0.controller.compute.operations.delete_snapshot import DELETE, DeleteSnapshot
from nova0.controller.compute.operations.restore_snapshot import RESTORE, RestoreSnapshot
from nova0.controller.compute.server_snapshots import ServerSnapshotRow
from nova0.controller.servers import instances, server_actions


@service_call("compute GET /servers/{id}/snapshots", needs="reader", resource="server")
def of_server(caller: Caller, server_id: str) -> list[ServerSnapshotRow]:
    def read() -> list[ServerSnapshotRow]:
        server = instances.get(server_id, caller.context)
        rows = server_snapshots.of_server(server.uuid)
        for row in rows:
            row.status = server_snapshots.status_of(row, server)
        return rows

    return caller.store.read(read)


@service_call("compute POST /servers/{id}/snapshots", needs="member", resource="server")
@transactional
def create(caller: Caller, server_id: str, name: str, volumes: bool = False) -> ServerSnapshotRow:
    body = {"name": name, "volumes": volumes}
    operation = server_actions.begin_task(CreateSnapshot.kind, CREATE, server_id, caller.context, body)
    assert operation is not None
    return server_snapshots.get(server_id, CreateSnapshot.state_of(operation).snapshot_id)


@service_call("compute POST /servers/{id}/snapshots/{id}/restore", needs="member", resource="server")
@transactional
def restore(caller: Caller, server_id: str, snapshot_id: str, volumes: bool = True, start: bool = False) -> None:
    body = {"id": snapshot_id, "volumes": volumes, "start": start}
    server_actions.begin_task(RestoreSnapshot.kind, RESTORE, server_id, caller.context, body)


@service_call("compute DELETE /servers/{id}/snapshots/{id}", needs="member", resource="server")
@transactional
def delete(caller: Caller, server_id: str, snapshot_id: str) -> None:
    server_actions.begin_task(DeleteSnapshot.kind, DELETE, server_id, caller.context, snapshot_id)
