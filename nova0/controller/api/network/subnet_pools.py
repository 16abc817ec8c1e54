"""Subnet pools: ranges from which subnets are cut, each of one family."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from nova0.controller.api.network import if_match, listing
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import SubnetPoolRow
from nova0.controller.formats import validation as v
from nova0.controller.network import resources
from nova0.controller.network.service import subnet_pools as service

RESOURCE = replace(
    resources.SUBNET_POOL,
    extensions={
        "subnet_allocation": ("Subnet Allocation", "Allocates subnets from pools."),
        "default-subnetpools": ("Default Subnetpools", "A subnet pool can be the default."),
        "subnetpool-prefix-ops": ("Subnet Pool Prefix Operations", "Prefixes are added and removed."),
    },
)
_PREFIXES = {"type": "array", "minItems": 1, "maxItems": service.MAX_PREFIXES, "items": v.CIDR}
_LENGTHS = ("min_prefixlen", "default_prefixlen", "max_prefixlen")
_CHANGEABLE = {
    **listing.DESCRIBED,
    **{name: {"type": "integer", "minimum": 8, "maximum": 128} for name in _LENGTHS},
    "prefixes": _PREFIXES,
    "default_quota": {"type": ["integer", "null"], "minimum": 0, "maximum": 2**31 - 1},
    "is_default": TRUTH,
    "address_scope_id": v.missing("address scopes"),
}
_CREATE = v.obj(_CHANGEABLE | listing.OWNED | {"shared": TRUTH}, ["prefixes"])
_UPDATE = v.obj(_CHANGEABLE)
_SOME = v.obj({"prefixes": _PREFIXES}, ["prefixes"])
_COLUMNS = (*_LENGTHS, "default_quota", "shared", "is_default")
_FILTERS = listing.columns(SubnetPoolRow, *_COLUMNS, "ip_version") | {"address_scope_id": None}


def view(row: SubnetPoolRow) -> dict[str, Any]:
    shown = {name: getattr(row, name) for name in (*_COLUMNS, "prefixes", "ip_version")}
    shown |= {name: str(shown[name]) for name in _LENGTHS}
    return listing.common(row) | shown | {"address_scope_id": None}


@route("GET", "/subnetpools", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = service.visible(request)
    return listing.page(request, "subnetpools", selected, _FILTERS, lambda rows: map(view, rows))


@route("GET", "/subnetpools/<id>", needs="reader", query=listing.FIELDS, returns={"subnetpool": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"subnetpool": listing.only_fields(request, view(service.get(request, id)))}


@route("POST", "/subnetpools", needs="member", success=201, takes=listing.body("subnetpool", _CREATE, "subnetpools"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "subnetpool", _CREATE, "subnetpools")

    created = service.create(request, *(listing.parse(service.SubnetPoolSpec, item) for item in items))
    return listing.answer_created("subnetpool", "subnetpools", [view(one) for one in created], many)


@route(
    "PUT",
    "/subnetpools/<id>",
    needs="member",
    takes=listing.body("subnetpool", _UPDATE),
    returns={"subnetpool": {"address_scope_id": None}},
)
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "subnetpool", _UPDATE, fixed=_CREATE)

    changes = listing.parse(service.SubnetPoolChanges, item)
    return {"subnetpool": view(service.update(request, id, changes, precondition=if_match.of(request)))}


@route("PUT", "/subnetpools/<id>/add_prefixes", needs="member", body=_SOME, returns={"prefixes": object})
def add_prefixes(request: Request, id: str) -> dict[str, Any]:
    row = service.add_prefixes(request, id, request.body["prefixes"], precondition=if_match.of(request))
    return {"prefixes": row.prefixes}


@route("PUT", "/subnetpools/<id>/remove_prefixes", needs="member", body=_SOME, returns={"prefixes": object})
def remove_prefixes(request: Request, id: str) -> dict[str, Any]:
    row = service.remove_prefixes(request, id, request.body["prefixes"], precondition=if_match.of(request))
    return {"prefixes": row.prefixes}


@route("DELETE", "/subnetpools/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id, precondition=if_match.of(request))
