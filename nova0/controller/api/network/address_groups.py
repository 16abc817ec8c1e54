"""Address groups: ranges that rules of security groups name together, and that change without those rules."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from nova0.controller.api.network import if_match, listing
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import AddressGroupRow
from nova0.controller.formats import validation as v
from nova0.controller.network import resources
from nova0.controller.network.service import address_groups as service

RESOURCE = replace(
    resources.ADDRESS_GROUP,
    extensions={
        "address-group": ("Address group", "Named sets of IP address ranges."),
        "security-groups-remote-address-group": (
            "Remote address group id field",
            "Security group rules can refer to address groups.",
        ),
    },
)
_ADDRESSES = {"type": "array", "items": v.CIDR, "maxItems": service.MAX_ADDRESSES}
_CREATE = v.obj(listing.DESCRIBED | listing.OWNED | {"addresses": v.or_null(_ADDRESSES)})
_UPDATE = v.obj(listing.DESCRIBED)
_SOME = v.obj({"addresses": _ADDRESSES}, ["addresses"])


def view(row: AddressGroupRow) -> dict[str, Any]:
    return listing.common(row) | {"addresses": row.addresses}


@route("GET", "/address-groups", needs="reader", query=listing.query(), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = service.visible(request)
    return listing.page(request, "address_groups", selected, {}, lambda rows: map(view, rows))


@route("GET", "/address-groups/<id>", needs="reader", query=listing.FIELDS, returns={"address_group": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"address_group": listing.only_fields(request, view(service.get(request, id)))}


@route(
    "POST",
    "/address-groups",
    needs="member",
    success=201,
    takes=listing.body("address_group", _CREATE),
    returns={"address_group": object},
)
def create(request: Request) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "address_group", _CREATE)
    return {"address_group": view(service.create(request, listing.parse(service.AddressGroupSpec, item)))}


@route(
    "PUT",
    "/address-groups/<id>",
    needs="member",
    takes=listing.body("address_group", _UPDATE),
    returns={"address_group": dict},
)
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "address_group", _UPDATE, fixed=_CREATE)
    changes = listing.parse(service.AddressGroupChanges, item)
    return {"address_group": view(service.update(request, id, changes, precondition=if_match.of(request)))}


@route("PUT", "/address-groups/<id>/add_addresses", needs="member", body=_SOME, returns={"address_group": dict})
def add_addresses(request: Request, id: str) -> dict[str, Any]:
    row = service.add_addresses(request, id, request.body["addresses"], precondition=if_match.of(request))
    return {"address_group": view(row)}


@route("PUT", "/address-groups/<id>/remove_addresses", needs="member", body=_SOME, returns={"address_group": dict})
def remove_addresses(request: Request, id: str) -> dict[str, Any]:
    row = service.remove_addresses(request, id, request.body["addresses"], precondition=if_match.of(request))
    return {"address_group": view(row)}


@route("DELETE", "/address-groups/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id, precondition=if_match.of(request))
