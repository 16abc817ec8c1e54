"""Changes a server's tags."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.servers import instances

MAX_TAGS = 50


@service_call("compute PUT /servers/{id}/tags", needs="member", resource="server")
@transactional
def replace(caller: Caller, server_id: str, tags: set[str]) -> list[str]:
    return _save(instances.get(server_id, caller.context), tags)


@service_call("compute PUT /servers/{id}/tags/{id}", needs="member", resource="server")
@transactional
def add(caller: Caller, server_id: str, tag: str) -> bool:
    """Add a tag and return whether it is new."""
    row = instances.get(server_id, caller.context)
    is_new = tag not in row.tags
    _save(row, {*row.tags, tag})
    return is_new


@service_call("compute DELETE /servers/{id}/tags/{id}", needs="member", resource="server")
@transactional
def remove(caller: Caller, server_id: str, tag: str) -> None:
    row = instances.get(server_id, caller.context)
    if tag not in row.tags:
        raise NotFound(f"Server {server_id} has no tag '{tag}'", resource="tag")
    _save(row, set(row.tags) - {tag})


def _save(row: InstanceRow, tags: set[str]) -> list[str]:
    if len(tags) > MAX_TAGS:
        raise BadRequest(f"The number of tags exceeded the per-server limit {MAX_TAGS}")
    row.tags, row.updated_at = sorted(tags), now()
    row.save(only=["tags", "updated_at"])
    return row.tags
