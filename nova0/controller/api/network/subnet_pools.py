"""Subnet pools: ranges from which subnets are cut, each of one family."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import if_match, limits, listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import SubnetPoolRow
from nova0.controller.network import addresses, subnet_pools

RESOURCE = Resource(
    name="subnetpool",
    path="subnetpools",
    title="Subnet pool",
    table=SubnetPoolRow,
    quota=100,
    extensions={
        "subnet_allocation": ("Subnet Allocation", "Allocates subnets from pools."),
        "default-subnetpools": ("Default Subnetpools", "A subnet pool can be the default."),
        "subnetpool-prefix-ops": ("Subnet Pool Prefix Operations", "Prefixes are added and removed."),
    },
)
MOST_PREFIXES = 64
_PREFIXES = {"type": "array", "minItems": 1, "maxItems": MOST_PREFIXES, "items": v.CIDR}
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


def get(request: Request, id: str) -> SubnetPoolRow:
    """Inside a store closure: one that the caller may use. ApiError 404."""
    return listing.get(request, SubnetPoolRow, id, RESOURCE.title, SubnetPoolRow.shared)


def default(request: Request, ip_version: int = 4) -> SubnetPoolRow | None:
    """Inside a store closure: that for who names none, if the caller may use it."""
    usable = listing.visible(request, SubnetPoolRow, SubnetPoolRow.shared)
    return usable.where(SubnetPoolRow.is_default, SubnetPoolRow.ip_version == ip_version).first()


@route("GET", "/subnetpools", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = listing.visible(request, SubnetPoolRow, SubnetPoolRow.shared)
    return listing.page(request, "subnetpools", selected, _FILTERS, lambda rows: map(view, rows))


@route("GET", "/subnetpools/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"subnetpool": listing.only_fields(request, request.store.read(lambda: view(get(request, id))))}


@route("POST", "/subnetpools", needs="member", success=201, takes=listing.body("subnetpool", _CREATE, "subnetpools"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "subnetpool", _CREATE, "subnetpools")

    def one(item: dict[str, Any]) -> dict[str, Any]:
        version, least, most = (6, 64, 128) if ":" in item["prefixes"][0] else (4, 8, 32)
        project_id = listing.owner(request, item)
        row = SubnetPoolRow(project_id=project_id, ip_version=version, min_prefixlen=least, max_prefixlen=most)
        limits.check(RESOURCE, row.project_id)
        _take(request, row, {"default_prefixlen": item.get("min_prefixlen", least)} | item)
        row.save(force_insert=True)
        return view(row)

    made = request.store.write(lambda: [one(item) for item in items])
    return listing.answer_created("subnetpool", "subnetpools", made, many)


@route("PUT", "/subnetpools/<id>", needs="member", takes=listing.body("subnetpool", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "subnetpool", _UPDATE, fixed=_CREATE)

    def change(row: SubnetPoolRow) -> None:
        before = subnet_pools.merged(row.prefixes)
        _take(request, row, item)
        if not all(subnet_pools.covers(subnet_pools.merged(row.prefixes), one) for one in before):
            message = "prefixes must include all existing prefixes. Use remove_prefixes to remove one."
            raise errors.BadRequest(message, "IllegalSubnetPoolPrefixUpdate")

    return {"subnetpool": view(_changed(request, id, change))}


@route("PUT", "/subnetpools/<id>/add_prefixes", needs="member", body=_SOME)
def add_prefixes(request: Request, id: str) -> dict[str, Any]:
    more = request.body["prefixes"]
    return {
        "prefixes": _changed(request, id, lambda row: _take(request, row, {"prefixes": row.prefixes + more})).prefixes
    }


@route("PUT", "/subnetpools/<id>/remove_prefixes", needs="member", body=_SOME)
def remove_prefixes(request: Request, id: str) -> dict[str, Any]:
    def change(row: SubnetPoolRow) -> None:
        left, used = subnet_pools.merged(row.prefixes), subnet_pools.taken(row)
        for gone in subnet_pools.merged(_checked(row, request.body["prefixes"])):
            if any(gone.overlaps(cidr) for cidr, _ in used):
                message = f"prefixes: {gone} is in use by a subnet: delete the subnet first."
                raise errors.Conflict(message, "IllegalSubnetPoolPrefixUpdate")
            left = [rest for one in left for rest in _without(one, gone)]
        _take(request, row, {"prefixes": list(map(str, left))})

    return {"prefixes": _changed(request, id, change).prefixes}


@route("DELETE", "/subnetpools/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> None:
        row = listing.own(request, get(request, id), RESOURCE.title)
        if_match.check(request, row)
        if subnet_pools.taken(row):
            message = f"Unable to delete subnet pool {id}: it has subnets; delete those first."
            raise errors.BadRequest(message, "SubnetPoolDeleteError")
        row.delete_instance()

    request.store.write(closure)


def _changed(request: Request, id: str, change: Callable[[SubnetPoolRow], None]) -> SubnetPoolRow:
    def closure() -> SubnetPoolRow:
        row: SubnetPoolRow = listing.own(request, get(request, id), RESOURCE.title)
        if_match.check(request, row)
        change(row)
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        return row

    return request.store.write(closure)


def _take(request: Request, row: SubnetPoolRow, item: dict[str, Any]) -> None:
    """Onto a row that the caller saves. ApiError 400, 403."""
    for name in ("shared", "is_default"):
        if item.get(name, getattr(row, name)) != getattr(row, name) and not request.context.is_admin:
            raise errors.Forbidden(f"{name}: only an admin may set it.", "PolicyNotAuthorized")
    others = "is_default AND ip_version = ? AND id != ?"
    if item.get("is_default") and (other := SubnetPoolRow.where(others, row.ip_version, row.id)):
        raise errors.BadRequest(f"is_default: subnet pool {other[0].id} is the default already.", "InvalidInput")
    for name in item.keys() & {*_COLUMNS, *listing.DESCRIBED}:
        setattr(row, name, item[name])
    if not row.min_prefixlen <= row.default_prefixlen <= row.max_prefixlen:
        message = "Prefix lengths must satisfy min_prefixlen <= default_prefixlen <= max_prefixlen."
        raise errors.BadRequest(message, "IllegalSubnetPoolPrefixBounds")
    if row.ip_version == 4 and row.max_prefixlen > 32:
        raise errors.BadRequest("max_prefixlen must be at most 32 for IPv4.", "IllegalSubnetPoolPrefixBounds")
    if "prefixes" in item:
        row.prefixes = [str(one) for one in subnet_pools.merged(_checked(row, item["prefixes"]))]
        if len(row.prefixes) > MOST_PREFIXES:
            raise errors.BadRequest(
                f"prefixes: a subnet pool can have at most {MOST_PREFIXES} prefixes.", "InvalidInput"
            )


def _checked(row: SubnetPoolRow, prefixes: list[str]) -> list[str]:
    if any((":" in text) != (row.ip_version == 6) for text in prefixes):
        raise errors.BadRequest(
            "prefixes: Cannot mix IPv4 and IPv6 prefixes in a subnet pool.", "PrefixVersionMismatch"
        )
    return [str(addresses.range_for_guests("prefixes", text)) for text in prefixes]


def _without(prefix: Any, gone: Any) -> list[addresses.Range]:
    """Both are ranges of one family."""
    if not prefix.overlaps(gone):
        return [prefix]
    return list(prefix.address_exclude(gone)) if gone.subnet_of(prefix) else []
