"""Subnets: the addresses of a network. It may have several, of IPv4 and IPv6."""

from __future__ import annotations

from ipaddress import ip_address, ip_network
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import if_match, limits, listing, networks, subnet_pools
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import NetworkRow, PortRow, SubnetRow
from nova0.controller.network import addresses, gateway_ports, making, revision, sharing
from nova0.controller.network.addresses import Range
from nova0.controller.network.extensions import ipv6
from nova0.controller.network.routing import external, routers
from nova0.controller.network.subnet_pools import allocate

RESOURCE = Resource(name="subnet", path="subnets", title="Subnet", table=SubnetRow, quota=100)
_POOL = v.obj({"start": v.IP, "end": v.IP}, ["start", "end"])
_ROUTE = v.obj({"destination": v.CIDR, "nexthop": v.IP}, ["destination", "nexthop"])
_MODE = {"enum": ["slaac", "dhcpv6-stateless", "dhcpv6-stateful", None]}
_MODES = ("ipv6_address_mode", "ipv6_ra_mode")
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
    "segment_id": v.missing("multi-segment networks"),
    "service_types": v.missing("subnet service types", []),
    "dns_publish_fixed_ip": v.missing("external DNS for fixed IPs", False),
}
_CREATE = v.obj(
    _CHANGEABLE
    | listing.OWNED
    | {
        "network_id": v.UUID,
        "cidr": {"anyOf": [v.CIDR, {"type": "null"}]},
        "ip_version": {"type": "integer", "enum": [4, 6]},
        **dict.fromkeys(_MODES, _MODE),
        "prefixlen": {"type": ["integer", "null"], "minimum": 8, "maximum": 126},
        "subnetpool_id": v.or_null(v.UUID),
        "use_default_subnetpool": TRUTH,
    },
    ["network_id", "ip_version"],
)
_UPDATE = v.obj(_CHANGEABLE)
_FILTERS = {
    **listing.columns(SubnetRow, "network_id", "cidr", "ip_version", "gateway_ip", "enable_dhcp", "subnetpool_id"),
    **listing.columns(SubnetRow, *_MODES),
    **dict.fromkeys(("segment_id", "service_types")),
    "dns_publish_fixed_ip": False,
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
        "ipv6_ra_mode": row.ipv6_ra_mode,
        "ipv6_address_mode": row.ipv6_address_mode,
        "service_types": [],
    }


def _shared(request: Request) -> Any:
    networks = NetworkRow.select(NetworkRow.id).where(sharing.with_project(request.context.project_id))
    return SubnetRow.network_id.in_(networks)


def _seen(request: Request) -> Any:
    return SubnetRow.network_id.in_(NetworkRow.select(NetworkRow.id).where(networks.of_other_projects(request)))


def get(request: Request, subnet_id: str) -> SubnetRow:
    return listing.get(request, SubnetRow, subnet_id, "Subnet", _seen(request))


@route("GET", "/subnets", needs="reader", query=listing.query("shared", *_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = listing.visible(request, SubnetRow, _seen(request))
    attributes = _FILTERS | {"shared": listing.whether(_shared(request))}
    return listing.page(request, "subnets", selected, attributes, lambda rows: map(view, rows))


@route("GET", "/subnets/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"subnet": listing.only_fields(request, request.store.read(lambda: view(get(request, id))))}


@route("POST", "/subnets", needs="member", success=201, takes=listing.body("subnet", _CREATE, "subnets"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "subnet", _CREATE, "subnets")

    def closure() -> tuple[list[SubnetRow], list[PortRow], list[str]]:
        rows = [make(request, item) for item in items]
        ports = [port for row in rows if ipv6.is_automatic(row) for port in making.give_automatic(row)]
        return rows, ports, revision.ports_changed(ports)

    rows, ports, affected = request.store.write(closure)
    _tell(request, affected + [row.network_id for row in rows], ports)
    return listing.answer_created("subnet", "subnets", [view(row) for row in rows], many)


def _tell(request: Request, network_ids: list[str], readdressed: list[PortRow]) -> None:
    listing.tell(request, network_ids)
    servers = {port.device_id for port in readdressed if port.device_owner.startswith("compute:")}
    if servers:
        request.services.guests.update_metadata(*servers)  # it names their addresses


def make(request: Request, item: dict[str, Any]) -> SubnetRow:
    """In a transaction, of a checked body."""
    network = listing.own(request, networks.get(request, item["network_id"]), "Network")
    external.subnets_change(network.id, request.context)
    named = item.get("project_id") or item.get("tenant_id")
    project_id = listing.owner(request, item) if named else network.project_id
    limits.check(RESOURCE, project_id)
    item = _canonical(item)
    cidr, pool_id = _range(request, item, project_id)
    if cidr.version == 6:
        networks.check_mtu_for_ipv6(network)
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
        ip_version=cidr.version,
        **{name: item.get(name) for name in _MODES},
        subnetpool_id=pool_id,
        gateway_ip=gateway,
        enable_dhcp=item.get("enable_dhcp", True),
        allocation_pools=pools,
        dns_nameservers=_dns(cidr, item.get("dns_nameservers")),
        host_routes=_routes(cidr, item.get("host_routes")),
    )
    _check_modes(row)
    _check_among_others(row)
    revision.touch([network.id])
    if network.external:
        routers.address_gateways(row)
    return row


def _canonical(item: dict[str, Any]) -> dict[str, Any]:
    """With its gateway and its pools written as they are kept."""
    found = dict(item)
    if item.get("gateway_ip"):
        found["gateway_ip"] = addresses.canonical("gateway_ip", item["gateway_ip"])
    if "allocation_pools" in item:
        found["allocation_pools"] = [
            {end: addresses.canonical("allocation_pools", text) for end, text in pool.items()}
            for pool in item["allocation_pools"]
        ]
    return found


def _check_modes(row: SubnetRow) -> None:
    """ApiError 400."""
    modes = {name: getattr(row, name) for name in _MODES if getattr(row, name)}
    for name, mode in modes.items():
        if row.ip_version == 4:
            raise errors.BadRequest(f"{name} is not valid when ip_version is 4.", "InvalidInput")
        if not row.enable_dhcp:
            raise errors.BadRequest(f"{name} cannot be set when enable_dhcp is set to False.", "InvalidInput")
        if mode in ipv6.AUTOMATIC and ip_network(row.cidr).prefixlen != ipv6.PREFIX:
            raise errors.BadRequest(
                f"{name}: {mode} requires a /64 prefix, but the subnet is {row.cidr}.", "InvalidInput"
            )
    if len(set(modes.values())) > 1:
        raise errors.BadRequest("ipv6_ra_mode and ipv6_address_mode must be the same if both are set.", "InvalidInput")


def _range(request: Request, item: dict[str, Any], project_id: str) -> tuple[Range, str | None]:
    """And the id of the pool that it is cut from. ApiError 400, 404, 409."""
    if item.get("cidr") and item.get("prefixlen"):
        raise errors.BadRequest("cidr and prefixlen must not be supplied together.", "InvalidInput")
    cidr = addresses.range_for_guests("cidr", item["cidr"]) if item.get("cidr") else None
    pool = subnet_pools.get(request, item["subnetpool_id"]) if item.get("subnetpool_id") else None
    version = item.get("ip_version", 4)
    if item.get("use_default_subnetpool") and (pool or not (pool := subnet_pools.default(request, version))):
        message = "use_default_subnetpool requires a default subnet pool and cannot be combined with subnetpool_id."
        raise errors.BadRequest(message, "InvalidInput")
    if cidr and cidr.version != version:
        raise errors.BadRequest(f"cidr: {cidr} does not match the ip_version {version}.", "InvalidInput")
    if pool and pool.ip_version != version:
        message = f"ip_version: Cannot allocate IPv{version} subnet from IPv{pool.ip_version} subnet pool."
        raise errors.BadRequest(message, "InvalidInput")
    if pool:
        cidr = allocate(pool, project_id, cidr or item.get("prefixlen") or pool.default_prefixlen)
    if cidr is None:
        raise errors.BadRequest("cidr or subnetpool_id must be specified.", "InvalidInput")
    if not 8 <= cidr.prefixlen <= cidr.max_prefixlen - 2:
        raise errors.BadRequest(f"cidr: {cidr} must have a prefix of /8 to /{cidr.max_prefixlen - 2}.", "InvalidInput")
    return cidr, pool.id if pool else None


def _check_among_others(row: SubnetRow) -> None:
    """Of its network, when it was written. ApiError 400."""
    others = [
        other
        for other in making.subnets_of(row.network_id)
        if other.id != row.id and other.ip_version == row.ip_version
    ]
    for other in others:
        if ip_network(other.cidr).overlaps(ip_network(row.cidr)):
            raise errors.BadRequest(
                f"Invalid input for operation: Requested subnet with cidr: {row.cidr} for network: {row.network_id} "
                f"overlaps with another subnet ({other.cidr}).",
                "InvalidInput",
            )
        for one, beside in ((row, other), (other, row)):
            if one.gateway_ip != beside.gateway_ip and addresses.holds(beside.cidr, one.gateway_ip or ""):
                message = (
                    f"gateway_ip: {one.gateway_ip} of {one.cidr} conflicts with the addresses of subnet {beside.cidr}."
                )
                raise errors.BadRequest(message, "InvalidInput")
    if any(len(others) + len(one.host_routes) > MOST_ROUTES for one in (row, *others)):
        raise errors.BadRequest(
            f"host_routes: including the routes to the other subnets of network {row.network_id}, a subnet would "
            f"exceed the DHCP limit of {MOST_ROUTES} routes. Use fewer routes, or another network.",
            "InvalidInput",
        )


def _of_family(field: str, cidr: Range, text: str) -> str:
    """An address or a range as it is kept. ApiError 400."""
    if (":" in text) != (cidr.version == 6):
        raise errors.BadRequest(
            f"{field}: {text} does not match the subnet's IP version, IPv{cidr.version}.", "InvalidInput"
        )
    return addresses.canonical(field, text)


def _routes(cidr: Range, routes: list[dict[str, str]] | None) -> list[dict[str, str]]:
    found = [{key: _of_family("host_routes", cidr, text) for key, text in one.items()} for one in routes or ()]
    try:
        return [one | {"destination": str(ip_network(one["destination"]))} for one in found]
    except ValueError as error:
        raise errors.BadRequest(f"host_routes: {error}.", "InvalidInput") from None


def _check_gateway(cidr: Range, gateway: str | None) -> None:
    """One of IPv4 may lie outside the range: guests are told that it is on their link."""
    if gateway is None:
        return
    address = ip_address(gateway)
    if address.version != cidr.version or any(address in kept for kept in addresses.NOT_FOR_GUESTS):
        raise errors.BadRequest(f"gateway_ip: {gateway} can't be the gateway of {cidr}.", "InvalidInput")
    if cidr.version == 6 and address == cidr.network_address:
        return  # Neutron chooses this subnet-router anycast address by default.
    if (address in cidr or cidr.version == 6) and not addresses.is_host(cidr, gateway):
        raise errors.BadRequest(f"gateway_ip: {gateway} is not a host address in {cidr}.", "InvalidInput")


def _dns(cidr: Range, servers: list[str] | None) -> list[str]:
    return list(dict.fromkeys(_of_family("dns_nameservers", cidr, one) for one in servers or ()))


@route("PUT", "/subnets/<id>", needs="member", takes=listing.body("subnet", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "subnet", _UPDATE, fixed=_CREATE)
    item = _canonical(item)

    def closure() -> SubnetRow:
        row = listing.own(request, get(request, id), "Subnet")
        external.subnets_change(row.network_id, request.context)
        if_match.check(request, row)
        cidr = ip_network(row.cidr)
        if "gateway_ip" in item and item["gateway_ip"] != row.gateway_ip:
            _change_gateway(row, cidr, item["gateway_ip"], item.get("allocation_pools"))
        if "allocation_pools" in item:
            addresses.check_pools(cidr, row.gateway_ip, item["allocation_pools"])
            row.allocation_pools = item["allocation_pools"]
        if "dns_nameservers" in item:
            row.dns_nameservers = _dns(cidr, item["dns_nameservers"])
        if "host_routes" in item:
            row.host_routes = _routes(cidr, item["host_routes"])
        if "enable_dhcp" in item:
            row.enable_dhcp = item["enable_dhcp"]
        for key in ("name", "description"):
            if key in item:
                setattr(row, key, item[key])
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        _check_modes(row)
        _check_among_others(row)
        revision.touch([row.network_id])
        return row

    row = request.store.write(closure)
    listing.tell(request, [row.network_id])
    return {"subnet": view(row)}


def _change_gateway(row: SubnetRow, cidr: Range, gateway: str | None, pools: list[addresses.Pool] | None) -> None:
    """`pools`: those that come with it, where they change too."""
    _check_gateway(cidr, gateway)
    old, new = (gateway_ports.holder(row.network_id, address) for address in (row.gateway_ip, gateway))
    if row.gateway_ip and addresses.is_taken(row, row.gateway_ip) and not gateway_ports.is_guest(old):
        raise errors.Conflict(
            f"gateway_ip: the current gateway, {row.gateway_ip}, is in use by a router.", "GatewayIpInUse"
        )
    if gateway is not None:
        may_route = gateway_ports.is_guest(new) and not addresses.has_physical_gateway(row)
        if addresses.is_taken(row, gateway) and not may_route:
            raise errors.Conflict(f"gateway_ip: {gateway} is in use by a port.", "GatewayIpInUse")
        addresses.check_pools(cidr, gateway, row.allocation_pools if pools is None else pools)
    row.gateway_ip = gateway


@route("DELETE", "/subnets/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> tuple[list[str], list[PortRow]]:
        row = listing.own(request, get(request, id), "Subnet")
        external.subnets_change(row.network_id, request.context)
        if_match.check(request, row)
        ports = making.take_back(row)
        row.delete_instance()
        return revision.touch([row.network_id]) + revision.ports_changed(ports), ports

    _tell(request, *request.store.write(closure))
