"""Finds and deletes the messages that explain failed volume operations."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import now
from nova0.controller.errors import NotFound
from nova0.controller.volume.messages import KEPT_S
from nova0.controller.volume.type_tables import VolumeMessageRow


@service_call("volume DELETE /messages/{id}", needs="member", resource="message")
@transactional
def delete(caller: Caller, message_id: str) -> None:
    find(caller, message_id).delete_instance()


def find(caller: Caller, message_id: str) -> VolumeMessageRow:
    row = VolumeMessageRow.one("id", message_id)
    if row is None or not caller.context.can_see(row.project_id) or row.created_at < now() - KEPT_S:
        raise NotFound.of("Message", message_id)
    return row
