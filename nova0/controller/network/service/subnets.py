"""Manages the IPv4 and IPv6 subnets of networks."""

from __future__ import annotations

from copy import copy
from ipaddress import ip_address, ip_network
from typing import Any, TypeVar

from msgspec import UNSET, UnsetType

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import NetworkRow, SubnetRow
from nova0.controller.network import addresses, allocation, gateway_ports, published_names, quotas, resources, revision
from nova0.controller.network.addresses import Range
from nova0.controller.network.extensions import ipv6
from nova0.controller.network.routing import external, routers
from nova0.controller.network.service import access, networks, subnet_pools
from nova0.controller.network.service.arguments import Precondition, Spec, or_default, unconditional
from nova0.controller.network.service.host_updates import notify_hosts
from nova0.controller.network.subnet_pools import allocate

IPV6_MODES = ("ipv6_address_mode", "ipv6_ra_mode")
MAX_ROUTES = 16  # Host routes plus routes to sibling subnets. More do not fit in a 576-byte DHCP response.
S = TypeVar("S", bound="SubnetChanges")


class SubnetChanges(Spec, kw_only=True):
    name: str | None = None
    description: str | None = None
    gateway_ip: str | UnsetType | None = UNSET  # None means that the subnet has no gateway.
    enable_dhcp: bool | None = None
    allocation_pools: list[addresses.Pool] | None = None
    dns_publish_fixed_ip: bool | None = None
    dns_nameservers: list[str] | None = None
    host_routes: list[routers.Route] | None = None


class SubnetSpec(SubnetChanges, kw_only=True):
    network_id: str
    project_id: str | None = None
    tenant_id: str | None = None
    cidr: str | None = None
    ip_version: int | None = None
    ipv6_address_mode: ipv6.Mode | None = None
    ipv6_ra_mode: ipv6.Mode | None = None
    prefixlen: int | None = None
    subnetpool_id: str | None = None
    use_default_subnetpool: bool | None = None


@service_call("network GET /subnets", needs="reader", resource="subnet")
def visible(caller: Caller) -> Any:
    return access.visible(caller, SubnetRow, _of_other_projects(caller))


@service_call("network GET /subnets/{id}", needs="reader", resource="subnet")
def get(caller: Caller, id: str) -> SubnetRow:
    return caller.store.read(lambda: find(caller, id))


def find(caller: Caller, subnet_id: str) -> SubnetRow:
    return access.find(caller, SubnetRow, subnet_id, "Subnet", _of_other_projects(caller))


def _of_other_projects(caller: Caller) -> Any:
    return SubnetRow.network_id.in_(NetworkRow.select(NetworkRow.id).where(networks.of_other_projects(caller)))


@service_call("network POST /subnets", needs="member", resource="subnet")
def create(caller: Caller, *specs: SubnetSpec) -> list[SubnetRow]:
    def transaction() -> tuple[list[SubnetRow], set[str], list[str]]:
        rows = [insert(caller, spec) for spec in specs]
        changes = [allocation.give_automatic(row) for row in rows if ipv6.is_automatic(row)]
        servers = {server for ports in changes for server in ports.servers}
        return rows, servers, revision.ports_changed(port for ports in changes for port in ports.samples)

    rows, servers, affected = caller.store.write(transaction)
    _notify(caller, affected + [row.network_id for row in rows], servers)
    return rows


def insert(caller: Caller, spec: SubnetSpec) -> SubnetRow:
    network = access.owned(caller, networks.find(caller, spec.network_id), "Network")
    external.subnets_change(network.id, caller.context)
    named = spec.project_id or spec.tenant_id
    project_id = access.owner(caller, spec.project_id, spec.tenant_id) if named else network.project_id
    quotas.check(resources.SUBNET, project_id)
    spec = _canonical(spec)
    cidr, pool_id = _range(caller, spec, project_id)
    if cidr.version == 6:
        networks.check_mtu_for_ipv6(network)
    gateway = spec.gateway_ip if spec.gateway_ip is not UNSET else addresses.default_gateway(cidr)
    _check_gateway(cidr, gateway)
    pools = or_default(spec.allocation_pools, addresses.default_pools(cidr, gateway))
    addresses.check_pools(cidr, gateway, pools)
    row = SubnetRow.create(
        network_id=network.id,
        project_id=project_id,
        name=or_default(spec.name, ""),
        description=or_default(spec.description, ""),
        cidr=str(cidr),
        ip_version=cidr.version,
        **{name: getattr(spec, name) for name in IPV6_MODES},
        subnetpool_id=pool_id,
        gateway_ip=gateway,
        enable_dhcp=or_default(spec.enable_dhcp, True),
        allocation_pools=pools,
        dns_publish_fixed_ip=bool(spec.dns_publish_fixed_ip),
        dns_nameservers=_dns(cidr, spec.dns_nameservers),
        host_routes=_routes(cidr, spec.host_routes),
    )
    _check_modes(row)
    _check_siblings(row)
    revision.touch([network.id])
    if network.external:
        routers.address_gateways(row)
    return row


@service_call("network PUT /subnets/{id}", needs="member", resource="subnet")
def update(caller: Caller, id: str, spec: SubnetChanges, *, precondition: Precondition = unconditional) -> SubnetRow:
    spec = _canonical(spec)

    def transaction() -> SubnetRow:
        row = access.owned(caller, find(caller, id), "Subnet")
        external.subnets_change(row.network_id, caller.context)
        precondition(row)
        cidr = ip_network(row.cidr)
        if spec.gateway_ip is not UNSET and spec.gateway_ip != row.gateway_ip:
            _change_gateway(row, cidr, spec.gateway_ip, spec.allocation_pools)
        if spec.allocation_pools is not None:
            addresses.check_pools(cidr, row.gateway_ip, spec.allocation_pools)
            row.allocation_pools = spec.allocation_pools
        if spec.dns_nameservers is not None:
            row.dns_nameservers = _dns(cidr, spec.dns_nameservers)
        if spec.host_routes is not None:
            row.host_routes = _routes(cidr, spec.host_routes)
        spec.copy_to(row, "name", "description", "enable_dhcp", "dns_publish_fixed_ip")
        if spec.dns_publish_fixed_ip is not None:
            published_names.network_changed(row.network_id)
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        _check_modes(row)
        _check_siblings(row)
        revision.touch([row.network_id])
        return row

    row = caller.store.write(transaction)
    notify_hosts(caller, [row.network_id])
    return row


@service_call("network DELETE /subnets/{id}", needs="member", resource="subnet")
def delete(caller: Caller, id: str, *, precondition: Precondition = unconditional) -> None:
    def transaction() -> tuple[list[str], set[str]]:
        row = access.owned(caller, find(caller, id), "Subnet")
        external.subnets_change(row.network_id, caller.context)
        precondition(row)
        ports = allocation.take_back(row)
        row.delete_instance()
        return revision.touch([row.network_id]) + revision.ports_changed(ports.samples), ports.servers

    _notify(caller, *caller.store.write(transaction))


def _notify(caller: Caller, network_ids: list[str], servers: set[str]) -> None:
    notify_hosts(caller, network_ids)
    if servers:
        caller.services.guests.update_metadata(*servers)  # The metadata includes the addresses.


def _canonical(spec: S) -> S:
    """Return a copy with the gateway and the pools in their stored form."""
    found = copy(spec)
    if isinstance(spec.gateway_ip, str):
        found.gateway_ip = addresses.canonical("gateway_ip", spec.gateway_ip)
    if spec.allocation_pools is not None:
        found.allocation_pools = [
            {end: addresses.canonical("allocation_pools", text) for end, text in pool.items()}
            for pool in spec.allocation_pools
        ]
    return found


def _check_modes(row: SubnetRow) -> None:
    modes = {name: getattr(row, name) for name in IPV6_MODES if getattr(row, name)}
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


def _range(caller: Caller, spec: SubnetSpec, project_id: str) -> tuple[Range, str | None]:
    """Return the CIDR of a new subnet, and the ID of the pool that it is allocated from."""
    if spec.cidr and spec.prefixlen:
        raise errors.BadRequest("cidr and prefixlen must not be supplied together.", "InvalidInput")
    cidr = addresses.range_for_guests("cidr", spec.cidr) if spec.cidr else None
    pool = subnet_pools.find(caller, spec.subnetpool_id) if spec.subnetpool_id else None
    version = or_default(spec.ip_version, 4)
    if spec.use_default_subnetpool and (pool or not (pool := subnet_pools.default(caller, version))):
        message = "use_default_subnetpool requires a default subnet pool and cannot be combined with subnetpool_id."
        raise errors.BadRequest(message, "InvalidInput")
    if cidr and cidr.version != version:
        raise errors.BadRequest(f"cidr: {cidr} does not match the ip_version {version}.", "InvalidInput")
    if pool and pool.ip_version != version:
        message = f"ip_version: Cannot allocate IPv{version} subnet from IPv{pool.ip_version} subnet pool."
        raise errors.BadRequest(message, "InvalidInput")
    if pool:
        cidr = allocate(pool, project_id, cidr or spec.prefixlen or pool.default_prefixlen)
    if cidr is None:
        raise errors.BadRequest("cidr or subnetpool_id must be specified.", "InvalidInput")
    if not 8 <= cidr.prefixlen <= cidr.max_prefixlen - 2:
        raise errors.BadRequest(f"cidr: {cidr} must have a prefix of /8 to /{cidr.max_prefixlen - 2}.", "InvalidInput")
    return cidr, pool.id if pool else None


def _check_siblings(row: SubnetRow) -> None:
    """Raise BadRequest if a saved subnet conflicts with another subnet of its network."""
    others = [
        other
        for other in allocation.subnets_of(row.network_id)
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
    if any(len(others) + len(one.host_routes) > MAX_ROUTES for one in (row, *others)):
        raise errors.BadRequest(
            f"host_routes: including the routes to the other subnets of network {row.network_id}, a subnet would "
            f"exceed the DHCP limit of {MAX_ROUTES} routes. Use fewer routes, or another network.",
            "InvalidInput",
        )


def _of_family(field: str, cidr: Range, text: str) -> str:
    """Normalize an address or a CIDR, which must have the subnet's IP version."""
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
    """Validate a gateway. An IPv4 gateway may be outside the CIDR, because guests get an on-link route to it."""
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


def _change_gateway(row: SubnetRow, cidr: Range, gateway: str | None, pools: list[addresses.Pool] | None) -> None:
    """Set the gateway. `pools` are the new allocation pools, if they change too."""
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
