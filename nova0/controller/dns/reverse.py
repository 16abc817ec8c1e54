"""Sets the PTR records of floating IPs. A floating IP stores its setting, and automatic.py derives the record."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.dns import automatic, contents, syntax
from nova0.controller.dns.tables import RecordSetRow, ZoneRow
from nova0.controller.errors import NotFound
from nova0.controller.network.routing.tables import FloatingIpRow

T = TypeVar("T")


def find(caller: Caller, id: str) -> FloatingIpRow:
    row = FloatingIpRow.one("id", id)
    if row is None or not caller.context.can_see(row.project_id):
        raise NotFound(f"Could not find the floating IP {id}", "not_found")
    return row


def record_of(address: FloatingIpRow) -> tuple[ZoneRow, RecordSetRow] | None:
    """Return the PTR record that nova0 manages for a floating IP, inside a transaction."""
    name = automatic.reverse_name(address.address)
    if (zone := contents.zone_of(name)) and (row := contents.find(zone, name, "PTR")) and row.source:
        return (zone, row) if row.project_id == address.project_id else None
    return None


@service_call("dns PATCH /reverse/floatingips/{id}", needs="member", resource="floating_ip_ptr")
@transactional
def update(caller: Caller, id: str, format: Callable[[FloatingIpRow], T], ptrdname: str | None, **more: Any) -> T:
    """Set the name, with an optional `ttl` and `description`. None restores the automatic name, if there is one."""
    row = find(caller, id)
    if ptrdname is not None:
        syntax.name(ptrdname)
    row.ptr = {} if ptrdname is None else row.ptr | more | {"ptrdname": ptrdname}
    row.save()
    if (error := automatic.sync(row.project_id).get(automatic.reverse_name(row.address))) and row.ptr:
        raise error
    return format(row)
