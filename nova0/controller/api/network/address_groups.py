"""Address groups: ranges that rules of security groups name together, and that change without those rules."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import if_match, limits, listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import AddressGroupRow, SecurityGroupRuleRow
from nova0.controller.network import addresses, revision
from nova0.controller.network.groups import network_of

RESOURCE = Resource(
    name="address_group",
    path="address-groups",
    title="Address group",
    table=AddressGroupRow,
    quota=10,
    extensions={
        "address-group": ("Address group", "Named sets of IP address ranges."),
        "security-groups-remote-address-group": (
            "Remote address group id field",
            "Security group rules can refer to address groups.",
        ),
    },
)
MOST_ADDRESSES = 500  # of a group: they are read and compared for every view that has one of its rules
_ADDRESSES = {"type": "array", "items": v.CIDR, "maxItems": MOST_ADDRESSES}
_CREATE = v.obj(listing.DESCRIBED | listing.OWNED | {"addresses": v.or_null(_ADDRESSES)})
_UPDATE = v.obj(listing.DESCRIBED)
_SOME = v.obj({"addresses": _ADDRESSES}, ["addresses"])


def view(row: AddressGroupRow) -> dict[str, Any]:
    return listing.common(row) | {"addresses": row.addresses}


def get(request: Request, id: str) -> AddressGroupRow:
    """Inside a store closure. ApiError 404."""
    row: AddressGroupRow | None = AddressGroupRow.one("id", id)
    if row is None or not request.context.can_see(row.project_id):
        raise errors.NotFound.of(RESOURCE.title, id, "AddressGroupNotFound")
    return row


def _ranges(sent: list[str]) -> set[str]:
    return {network_of(addresses.canonical("addresses", text)) for text in sent}


@route("GET", "/address-groups", needs="reader", query=listing.query(), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = listing.visible(request, AddressGroupRow)
    return listing.page(request, "address_groups", selected, {}, lambda rows: map(view, rows))


@route("GET", "/address-groups/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"address_group": listing.only_fields(request, request.store.read(lambda: view(get(request, id))))}


@route("POST", "/address-groups", needs="member", success=201, takes=listing.body("address_group", _CREATE))
def create(request: Request) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "address_group", _CREATE)
    project_id, ranges = listing.owner(request, item), sorted(_ranges(item.get("addresses") or []))

    def closure() -> dict[str, Any]:
        limits.check(RESOURCE, project_id)
        described = {name: item[name] for name in listing.DESCRIBED if name in item}
        return view(AddressGroupRow.create(project_id=project_id, addresses=ranges, **described))

    return {"address_group": request.store.write(closure)}


@route("PUT", "/address-groups/<id>", needs="member", takes=listing.body("address_group", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "address_group", _UPDATE, fixed=_CREATE)
    return {"address_group": _changed(request, id, lambda has: item)}


@route("PUT", "/address-groups/<id>/add_addresses", needs="member", body=_SOME)
def add_addresses(request: Request, id: str) -> dict[str, Any]:
    sent = _ranges(request.body["addresses"])

    def change(has: set[str]) -> dict[str, Any]:
        if there := sorted(sent & has):
            message = f"Addresses {there[:10]} already exist in the address group {id}."
            raise errors.BadRequest(message, "AddressesAlreadyExist")
        if len(has | sent) > MOST_ADDRESSES:
            raise errors.BadRequest(
                f"addresses: an address group can have at most {MOST_ADDRESSES} addresses.", "InvalidInput"
            )
        return {"addresses": sorted(has | sent)}

    return {"address_group": _changed(request, id, change)}


@route("PUT", "/address-groups/<id>/remove_addresses", needs="member", body=_SOME)
def remove_addresses(request: Request, id: str) -> dict[str, Any]:
    sent = _ranges(request.body["addresses"])

    def change(has: set[str]) -> dict[str, Any]:
        if absent := sorted(sent - has):
            raise errors.NotFound(f"Addresses {absent[:10]} not found in the address group {id}.", "AddressesNotFound")
        return {"addresses": sorted(has - sent)}

    return {"address_group": _changed(request, id, change)}


def _changed(request: Request, id: str, change: Callable[[set[str]], dict[str, Any]]) -> dict[str, Any]:
    """`change` gets its addresses, and gives the columns that are to be others."""

    def closure() -> tuple[dict[str, Any], list[str]]:
        row = get(request, id)
        if_match.check(request, row)
        columns = change(set(row.addresses))
        AddressGroupRow.change({"id": id}, revision=row.revision + 1, updated_at=now(), **columns)
        return view(get(request, id)), revision.touch(
            revision.networks_using(_naming(id)) if "addresses" in columns else ()
        )

    changed, affected = request.store.write(closure)
    listing.tell(request, affected)
    return changed


def _naming(id: str) -> set[str]:
    """The security groups with a rule that names it."""
    return {rule.security_group_id for rule in SecurityGroupRuleRow.where("remote_address_group_id = ?", id)}


@route("DELETE", "/address-groups/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> None:
        row = get(request, id)
        if_match.check(request, row)
        if _naming(id):
            raise errors.Conflict(
                f"Address group {id} is in use on one or more security group rules.", "AddressGroupInUse"
            )
        row.delete_instance()

    request.store.write(closure)
