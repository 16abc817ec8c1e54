"""Changes the ACLs of secrets and containers, and keeps a restore from widening them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import now
from nova0.controller.db.transfer.comparison import Comparison
from nova0.controller.secrets import access
from nova0.controller.secrets.tables import ContainerRow, Row, SecretRow

MAX_USERS = 100


@service_call("key-manager PUT /secrets/{id}/acl", needs="member", resource="acl")
@transactional
def change(caller: Caller, table: type[Row], id: str, users: list[str] | None, project_access: bool | None) -> None:
    """Set the parts of an ACL that are not None."""
    row = access.find(caller.context, table, id, "change")
    readers = row.readers if users is None else list(dict.fromkeys(users))
    _save(row, readers, row.is_private if project_access is None else not project_access)


@service_call("key-manager DELETE /secrets/{id}/acl", needs="member", resource="acl")
@transactional
def delete(caller: Caller, table: type[Row], id: str) -> None:
    access.find(caller.context, table, id, "change")
    table.change({"id": id}, readers=[], is_private=False, acl_created_at=None, acl_updated_at=None)


def carry_over(comparison: Comparison) -> Iterator[str]:
    """Keep only the access that both databases grant. A deleted secret comes back without the users of its ACL."""
    tables: tuple[Any, ...] = SecretRow, ContainerRow
    for old, new in (pair for table in tables for pair in comparison.pairs(table, "id")):
        readers = [user for user in old.readers if new and user in new.readers]
        is_private = old.is_private or bool(new and new.is_private)
        if (readers, is_private) != (old.readers, old.is_private):
            _save(old, readers, is_private)
            yield f"{old.noun.lower()} {old.id} does not get its earlier ACL back"


def _save(row: Row, readers: list[str], is_private: bool) -> None:
    times = {"acl_created_at": row.acl_created_at or now(), "acl_updated_at": now()}
    row.change({"id": row.id}, readers=readers, is_private=is_private, **times)
