"""Reads and changes the tags of any resource whose table has a `tags` column."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import now
from nova0.controller.network.resources import Resource
from nova0.controller.network.service import access
from nova0.controller.network.service.arguments import Precondition, unconditional


@service_call("network GET /{id}/{id}/tags", needs="reader", resource="tag")
def get(caller: Caller, resource: Resource, id: str) -> list[str]:
    return caller.store.read(lambda: list(_find(caller, resource, id).tags))


@service_call("network PUT /{id}/{id}/tags", needs="member", resource="tag")
def update(
    caller: Caller,
    resource: Resource,
    id: str,
    change: Callable[[list[str]], list[str]],
    *,
    precondition: Precondition = unconditional,
) -> list[str]:
    """Atomically replace the tags with the result of `change`, which receives the current tags."""

    def transaction() -> list[str]:
        row = _find(caller, resource, id)
        precondition(row)
        tags = sorted(set(change(list(row.tags))))
        row.tags, row.revision, row.updated_at = tags, row.revision + 1, now()
        row.save()
        return tags

    return caller.store.write(transaction)


def _find(caller: Caller, resource: Resource, id: str) -> Any:
    assert resource.table is not None
    return access.find(caller, resource.table, id, resource.title)
