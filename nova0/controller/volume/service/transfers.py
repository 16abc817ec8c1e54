"""Transfers volumes between projects."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.errors import BadRequest
from nova0.controller.volume import transfers, volumes
from nova0.controller.volume.type_tables import VolumeTransferRow


@service_call("volume POST /os-volume-transfer", needs="member", resource="transfer")
@transactional
def create(
    caller: Caller, volume_id: str, name: str | None = None, *, no_snapshots: bool = False
) -> tuple[VolumeTransferRow, str]:
    """Offer the volume. Return the transfer and the key that accepts it, which is not stored."""
    return transfers.offer(volumes.get(volume_id, caller.context), name, no_snapshots)


@service_call("volume POST /os-volume-transfer/{id}/accept", needs="member", resource="transfer")
@transactional
def accept(caller: Caller, transfer_id: str, key: str) -> VolumeTransferRow:
    if not caller.context.project_id:
        raise BadRequest("Accepting a volume transfer requires a project-scoped token.")
    return transfers.accept(transfer_id, key, caller.context)


@service_call("volume DELETE /os-volume-transfer/{id}", needs="member", resource="transfer")
@transactional
def delete(caller: Caller, transfer_id: str) -> None:
    transfers.end(transfers.get(transfer_id, caller.context))
