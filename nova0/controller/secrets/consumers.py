"""Records which programs use a secret or a container. A consumer does not prevent the deletion."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import now
from nova0.controller.errors import Forbidden, NotFound
from nova0.controller.secrets import access
from nova0.controller.secrets.tables import Row

MAX_CONSUMERS = 100


@service_call("key-manager POST /secrets/{id}/consumers", needs="member", resource="consumer")
@transactional
def add(caller: Caller, table: type[Row], id: str, fields: dict[str, str]) -> Row:
    """Register a consumer unless it is registered already, and return the secret or the container."""
    row = access.find(caller.context, table, id, "use")
    if all(one["fields"] != fields for one in row.consumers):
        if len(row.consumers) >= MAX_CONSUMERS:
            raise Forbidden(f"{row.noun} {id} has reached the limit of {MAX_CONSUMERS} consumers.", "OverQuota")
        row.consumers.append({"fields": fields, "project_id": caller.project_id, "created_at": now()})
        table.change({"id": id}, consumers=row.consumers)
    return row


@service_call("key-manager DELETE /secrets/{id}/consumers", needs="member", resource="consumer")
@transactional
def remove(caller: Caller, table: type[Row], id: str, fields: dict[str, str]) -> Row:
    """Remove a consumer, and return the secret or the container."""
    row = access.find(caller.context, table, id, "use")
    found = next((one for one in row.consumers if one["fields"] == fields), None)
    if found is None:
        raise NotFound(f"{row.noun} {id} has no such consumer.")
    if caller.project_id not in (row.project_id, found["project_id"]):
        raise Forbidden("Another project has registered this consumer.")
    row.consumers.remove(found)
    table.change({"id": id}, consumers=row.consumers)
    return row
