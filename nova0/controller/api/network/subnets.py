"""Subnets: the addresses of a network. It may have several, all of IPv4."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import if_match, limits, listing, networks, subnet_pools
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, SubnetRow
from nova0.controller.network import addresses, making, revision, sharing
from nova0.controller.network.subnet_pools import allocate
from nova0.controller.routing import external

RESOURCE = Resource(name="subnet", path="subnets", title="Subnet", table=SubnetRow, quota=100)
_POOL = v.obj({"start": v.IP, "end": v.IP}, ["start", "end"])
_ROUTE = v.obj({"destination": v.CIDR, "nexthop": v.IP}, ["destination", "nexthop"])
MOST_ROUTES = 16  # of a guest, to other subnets and by host_routes: what a DHCP answer of 576 bytes has room for
_CHANGEABLE = {
    **listing.DESCRIBED,
    "gateway_ip": {"anyOf": [v.IP, {"type": "null"}]},
    "enable_dhcp": TRUTH,
    "allocation_pools": {"type": "array", "maxItems": 64, "items": _POOL},
    "dns_nameservers": {
        "anyOf": [{"type": "array", "items": v.IP, "maxItems": 5, "uniqueItems": True}, {"type": "null"}]
    },
    "host_routes": {
        "anyOf": [{"type": "array", "items": _ROUTE, "maxItems": 20, "uniqueItems": True}, {"type": "null"}]
    },
    "segment_id": v.missing("networks of several segments"),
    "service_types": v.missing("subnets for some kinds of ports", []),
    "dns_publish_fixed_ip": v.missing("names of guests in a DNS service", False),
}
_CREATE = v.obj(
    _CHANGEABLE
    | listing.OWNED
    | {
        "network_id": v.UUID,
        "cidr": v.CIDR,
        "ip_version": {"type": "integer", "enum": [4], "missing": "IPv6 subnets"},
        "ipv6_address_mode": v.missing("IPv6 subnets"),
        "ipv6_ra_mode": v.missing("IPv6 subnets"),
        "prefixlen": {"type": ["integer", "null"], "minimum": 8, "maximum": 30},
        "subnetpool_id": v.or_null(v.UUID),
        "use_default_subnetpool": TRUTH,
    },
    ["network_id", "ip_version"],
)
_UPDATE = v.obj(_CHANGEABLE)
_FILTERS = {
    **listing.columns(SubnetRow, "network_id", "cidr", "ip_version", "gateway_ip", "enable_dhcp", "subnetpool_id"),
    **dict.fromkeys(("segment_id", "ipv6_ra_mode", "ipv6_address_mode", "service_types")),
    "router:external": listing.whether(  # this and `shared` are its network's
        SubnetRow.network_id.in_(NetworkRow.select(NetworkRow.id).where(NetworkRow.external))
    ),
}


def view(row: SubnetRow) -> dict[str, Any]:
    return listing.common(row) | {
        "network_id": row.network_id,
        "ip_version": row.ip_version,
        "cidr": row.cidr,
        "gateway_ip": row.gateway_ip,
        "enable_dhcp": row.enable_dhcp,
        "allocation_pools": row.allocation_pools,
        "dns_nameservers": row.dns_nameservers,
        "host_routes": row.host_routes,
        "subnetpool_id": row.subnetpool_id,
        "ipv6_ra_mode": None,
        "ipv6_address_mode": None,
        "service_types": [],
    }


def _shared(request: Request) -> Any:
    networks = NetworkRow.select(NetworkRow.id).where(sharing.with_project(request.context.project_id))
    return SubnetRow.network_id.in_(networks)


def get(request: Request, subnet_id: str) -> SubnetRow:
    return listing.get(request, SubnetRow, subnet_id, "Subnet", _shared(request))


@route("GET", "/subnets", needs="reader", query=listing.query("shared", *_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = listing.visible(request, SubnetRow, _shared(request))
    attributes = _FILTERS | {"shared": listing.whether(_shared(request))}
    return listing.page(request, "subnets", selected, attributes, lambda rows: map(view, rows))


@route("GET", "/subnets/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"subnet": listing.only_fields(request, request.store.read(lambda: view(get(request, id))))}


@route("POST", "/subnets", needs="member", success=201, takes=listing.body("subnet", _CREATE, "subnets"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "subnet", _CREATE, "subnets")
    rows = request.store.write(lambda: [make(request, item) for item in items])
    listing.tell(request, [row.network_id for row in rows])
    return listing.answer_created("subnet", "subnets", [view(row) for row in rows], many)


def make(request: Request, item: dict[str, Any]) -> SubnetRow:
    """In a transaction, of a checked body."""
    network = listing.own(request, networks.get(request, item["network_id"]), "Network")
    external.subnets_change(network.id, request.context)
    named = item.get("project_id") or item.get("tenant_id")
    project_id = listing.owner(request, item) if named else network.project_id
    limits.check(RESOURCE, project_id)
    cidr, pool_id = _range(request, item, project_id)
    gateway = item["gateway_ip"] if "gateway_ip" in item else addresses.default_gateway(cidr)
    _check_gateway(cidr, gateway)
    pools = item.get("allocation_pools", addresses.default_pools(cidr, gateway))
    addresses.check_pools(cidr, gateway, pools)
    row = SubnetRow.create(
        network_id=network.id,
        project_id=project_id,
        name=item.get("name", ""),
        description=item.get("description", ""),
        cidr=str(cidr),
        subnetpool_id=pool_id,
        gateway_ip=gateway,
        enable_dhcp=item.get("enable_dhcp", True),
        allocation_pools=pools,
        dns_nameservers=_dns(item.get("dns_nameservers")),
        host_routes=_routes(item.get("host_routes")),
    )
    _check_among_others(row)
    revision.touch([network.id])
    return row


def _range(request: Request, item: dict[str, Any], project_id: str) -> tuple[IPv4Network, str | None]:
    """And the id of the pool that it is cut from. ApiError 400, 404, 409."""
    if "cidr" in item and item.get("prefixlen"):
        raise errors.BadRequest("cidr and prefixlen must not be supplied together.", "InvalidInput")
    cidr = addresses.range_for_guests("cidr", item["cidr"]) if "cidr" in item else None
    pool = subnet_pools.get(request, item["subnetpool_id"]) if item.get("subnetpool_id") else None
    if item.get("use_default_subnetpool") and (pool or not (pool := subnet_pools.default(request))):
        message = "use_default_subnetpool: it needs a default pool (an admin makes one), and no subnetpool_id."
        raise errors.BadRequest(message, "InvalidInput")
    if pool:
        cidr = allocate(pool, project_id, cidr or item.get("prefixlen") or pool.default_prefixlen)
    if cidr is None:
        raise errors.BadRequest("cidr: give one, or a subnetpool_id to cut it from.", "InvalidInput")
    if cidr.prefixlen > 30 or cidr.prefixlen < 8:
        raise errors.BadRequest(f"cidr: {cidr} must have a prefix of /8 to /30.", "InvalidInput")
    return cidr, pool.id if pool else None


def _check_among_others(row: SubnetRow) -> None:
    """Of its network, when it was written. ApiError 400."""
    others = [other for other in making.subnets_of(row.network_id) if other.id != row.id]
    for other in others:
        if IPv4Network(other.cidr).overlaps(IPv4Network(row.cidr)):
            raise errors.BadRequest(
                f"Invalid input for operation: Requested subnet with cidr: {row.cidr} for network: {row.network_id} "
                f"overlaps with another subnet ({other.cidr}).",
                "InvalidInput",
            )
        for one, beside in ((row, other), (other, row)):
            if one.gateway_ip != beside.gateway_ip and addresses.holds(beside.cidr, one.gateway_ip or ""):
                message = f"gateway_ip: {one.gateway_ip} of {one.cidr} would be an address of guests in {beside.cidr}."
                raise errors.BadRequest(message, "InvalidInput")
    if any(len(others) + len(one.host_routes) > MOST_ROUTES for one in (row, *others)):
        raise errors.BadRequest(
            f"host_routes: with one to each other subnet of network {row.network_id}, a subnet's guests would get more "
            f"than the {MOST_ROUTES} routes that DHCP carries: use fewer routes, or another network.",
            "InvalidInput",
        )


def _routes(routes: list[dict[str, str]] | None) -> list[dict[str, str]]:
    for one in routes or ():
        try:
            destination, _ = IPv4Network(one["destination"]), IPv4Address(one["nexthop"])
        except ValueError as error:
            raise errors.BadRequest(f"host_routes: they are of IPv4, and {error}.", "InvalidInput") from None
        one["destination"] = str(destination)
    return routes or []


def _check_gateway(cidr: IPv4Network, gateway: str | None) -> None:
    """It may lie outside the range: guests are told that it is on their link."""
    if gateway is None:
        return
    if ":" in gateway or any(IPv4Address(gateway) in kept for kept in addresses.NOT_FOR_GUESTS):
        raise errors.BadRequest(f"gateway_ip: {gateway} can't be the gateway of {cidr}.", "InvalidInput")
    if IPv4Address(gateway) in (cidr.network_address, cidr.broadcast_address):
        raise errors.BadRequest(f"gateway_ip: {gateway} is no host address of {cidr}.", "InvalidInput")


def _dns(servers: list[str] | None) -> list[str]:
    if any(":" in one for one in servers or ()):
        raise errors.BadRequest("dns_nameservers: only IPv4 addresses are offered.", "InvalidInput")
    return servers or []


@route("PUT", "/subnets/<id>", needs="member", takes=listing.body("subnet", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "subnet", _UPDATE, fixed=_CREATE)

    def closure() -> SubnetRow:
        row = listing.own(request, get(request, id), "Subnet")
        external.subnets_change(row.network_id, request.context)
        if_match.check(request, row)
        cidr = IPv4Network(row.cidr)
        if "gateway_ip" in item and item["gateway_ip"] != row.gateway_ip:
            _change_gateway(row, cidr, item["gateway_ip"], item.get("allocation_pools"))
        if "allocation_pools" in item:
            addresses.check_pools(cidr, row.gateway_ip, item["allocation_pools"])
            row.allocation_pools = item["allocation_pools"]
        if "dns_nameservers" in item:
            row.dns_nameservers = _dns(item["dns_nameservers"])
        if "host_routes" in item:
            row.host_routes = _routes(item["host_routes"])
        if "enable_dhcp" in item:
            row.enable_dhcp = item["enable_dhcp"]
        for key in ("name", "description"):
            if key in item:
                setattr(row, key, item[key])
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        _check_among_others(row)
        revision.touch([row.network_id])
        return row

    row = request.store.write(closure)
    listing.tell(request, [row.network_id])
    return {"subnet": view(row)}


def _change_gateway(row: SubnetRow, cidr: IPv4Network, gateway: str | None, pools: list[addresses.Pool] | None) -> None:
    """`pools`: those that come with it, where they change too."""
    _check_gateway(cidr, gateway)
    if row.gateway_ip and addresses.is_taken(row, row.gateway_ip):
        raise errors.Conflict(
            f"gateway_ip: the current one, {row.gateway_ip}, is in use by a router.", "GatewayIpInUse"
        )
    if gateway is not None:
        if addresses.is_taken(row, gateway):
            raise errors.Conflict(f"gateway_ip: {gateway} is in use by a port.", "GatewayIpInUse")
        if pools is None and row.allocation_pools == addresses.default_pools(cidr, row.gateway_ip):
            row.allocation_pools = addresses.default_pools(cidr, gateway)
        addresses.check_pools(cidr, gateway, row.allocation_pools if pools is None else pools)
    row.gateway_ip = gateway


@route("DELETE", "/subnets/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> str:
        row = listing.own(request, get(request, id), "Subnet")
        external.subnets_change(row.network_id, request.context)
        if_match.check(request, row)
        if FixedAddressRow.select().where(FixedAddressRow.subnet_id == id).exists():
            raise errors.Conflict(
                f"Unable to complete operation on subnet {id}: "
                "One or more ports have an IP allocation from this subnet.",
                "SubnetInUse",
            )
        row.delete_instance()
        revision.touch([row.network_id])
        return row.network_id

    listing.tell(request, [request.store.write(closure)])
