"""Manages address groups, the named sets of CIDRs that security group rules refer to."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import AddressGroupRow, SecurityGroupRuleRow
from nova0.controller.network import addresses, quotas, resources, revision
from nova0.controller.network.groups import network_of
from nova0.controller.network.service import access
from nova0.controller.network.service.arguments import Precondition, Spec, unconditional
from nova0.controller.network.service.host_updates import notify_hosts

MAX_ADDRESSES = 500  # Every host view with a rule that uses the group reads and compares all its addresses.


class AddressGroupChanges(Spec, kw_only=True):
    name: str | None = None
    description: str | None = None


class AddressGroupSpec(AddressGroupChanges, kw_only=True):
    project_id: str | None = None
    tenant_id: str | None = None
    addresses: list[str] | None = None


@service_call("network GET /address-groups", needs="reader", resource="address_group")
def visible(caller: Caller) -> Any:
    return access.visible(caller, AddressGroupRow)


@service_call("network GET /address-groups/{id}", needs="reader", resource="address_group")
def get(caller: Caller, id: str) -> AddressGroupRow:
    return caller.store.read(lambda: find(caller, id))


def find(caller: Caller, id: str) -> AddressGroupRow:
    row: AddressGroupRow | None = AddressGroupRow.one("id", id)
    if row is None or not caller.context.can_see(row.project_id):
        raise errors.NotFound.of(resources.ADDRESS_GROUP.title, id, "AddressGroupNotFound")
    return row


@service_call("network POST /address-groups", needs="member", resource="address_group")
def create(caller: Caller, spec: AddressGroupSpec) -> AddressGroupRow:
    project_id, ranges = access.owner(caller, spec.project_id, spec.tenant_id), sorted(_ranges(spec.addresses or []))

    def transaction() -> AddressGroupRow:
        quotas.check(resources.ADDRESS_GROUP, project_id)
        described = spec.given("name", "description")
        return AddressGroupRow.create(project_id=project_id, addresses=ranges, **described)

    return caller.store.write(transaction)


@service_call("network PUT /address-groups/{id}", needs="member", resource="address_group")
def update(
    caller: Caller, id: str, spec: AddressGroupChanges, *, precondition: Precondition = unconditional
) -> AddressGroupRow:
    return _modify(caller, id, precondition, lambda _: spec.given("name", "description"))


@service_call("network PUT /address-groups/{id}/add_addresses", needs="member", resource="address_group")
def add_addresses(
    caller: Caller, id: str, cidrs: list[str], *, precondition: Precondition = unconditional
) -> AddressGroupRow:
    sent = _ranges(cidrs)

    def change(current: set[str]) -> dict[str, Any]:
        if there := sorted(sent & current):
            message = f"Addresses {there[:10]} already exist in the address group {id}."
            raise errors.BadRequest(message, "AddressesAlreadyExist")
        if len(current | sent) > MAX_ADDRESSES:
            raise errors.BadRequest(
                f"addresses: an address group can have at most {MAX_ADDRESSES} addresses.", "InvalidInput"
            )
        return {"addresses": sorted(current | sent)}

    return _modify(caller, id, precondition, change)


@service_call("network PUT /address-groups/{id}/remove_addresses", needs="member", resource="address_group")
def remove_addresses(
    caller: Caller, id: str, cidrs: list[str], *, precondition: Precondition = unconditional
) -> AddressGroupRow:
    sent = _ranges(cidrs)

    def change(current: set[str]) -> dict[str, Any]:
        if absent := sorted(sent - current):
            raise errors.NotFound(f"Addresses {absent[:10]} not found in the address group {id}.", "AddressesNotFound")
        return {"addresses": sorted(current - sent)}

    return _modify(caller, id, precondition, change)


@service_call("network DELETE /address-groups/{id}", needs="member", resource="address_group")
def delete(caller: Caller, id: str, *, precondition: Precondition = unconditional) -> None:
    def transaction() -> None:
        row = find(caller, id)
        precondition(row)
        if _used_by(id):
            raise errors.Conflict(
                f"Address group {id} is in use on one or more security group rules.", "AddressGroupInUse"
            )
        row.delete_instance()

    caller.store.write(transaction)


def _modify(
    caller: Caller, id: str, precondition: Precondition, change: Callable[[set[str]], dict[str, Any]]
) -> AddressGroupRow:
    """Write the columns that `change` returns for the current addresses, and notify the hosts."""

    def transaction() -> tuple[AddressGroupRow, list[str]]:
        row = find(caller, id)
        precondition(row)
        columns = change(set(row.addresses))
        AddressGroupRow.change({"id": id}, revision=row.revision + 1, updated_at=now(), **columns)
        return find(caller, id), revision.touch(revision.networks_using(_used_by(id)) if "addresses" in columns else ())

    changed, affected = caller.store.write(transaction)
    notify_hosts(caller, affected)
    return changed


def _used_by(id: str) -> set[str]:
    """Return the security groups with a rule that refers to the address group."""
    return {rule.security_group_id for rule in SecurityGroupRuleRow.where("remote_address_group_id = ?", id)}


def _ranges(sent: list[str]) -> set[str]:
    return {network_of(addresses.canonical("addresses", text)) for text in sent}
