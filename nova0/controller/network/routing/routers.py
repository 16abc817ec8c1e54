"""A router's interfaces, gateway and routes, refused in Neutron's words. Inside a store closure.

service/routers.py checks permissions and ends each change with `saved`.
"""

from __future__ import annotations

from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from nova0.controller import errors
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, PortBindingRow, PortRow, SubnetRow
from nova0.controller.network import addresses, revision
from nova0.controller.network.routing import candidates, changes, floating, gateway_addresses, router_ports
from nova0.controller.network.routing.router_ports import Held
from nova0.controller.network.routing.tables import FloatingIpRow, InterfaceRow, RouterRow

MOST_INTERFACES = 64  # each is a network on every host that runs the router
MOST_ROUTES = 30  # as Neutron's max_routes
Route = dict[str, str]  # {"destination", "nexthop"}


def saved(router: RouterRow) -> None:
    """Write it as a new revision, and notify hosts."""
    changes.save(router)
    changes.changed(router.id)


def remove(router: RouterRow) -> None:
    """With its gateway. ApiError 409 while it has interfaces."""
    if changes.networks_of(router.id):
        raise errors.Conflict(f"Router {router.id} still has ports", "RouterInUse")
    router.routes = []
    clear_gateway(router)
    changes.changed(router.id)
    router.delete_instance()


def add_subnet(router: RouterRow, subnet: SubnetRow) -> PortRow:
    """A new interface with the subnet's gateway address. ApiError 400, 409."""
    if not subnet.gateway_ip:
        raise errors.BadRequest("Bad router request: Subnet for router interface must have a gateway IP.")
    if ip_address(subnet.gateway_ip) not in ip_network(subnet.cidr):
        message = f"IP address {subnet.gateway_ip} is not a valid IP for the specified subnet {subnet.cidr}."
        raise errors.BadRequest(message, "InvalidIpForSubnet")
    _check_apart(router, subnet.id, subnet.cidr)
    if addresses.is_taken(subnet, subnet.gateway_ip):
        message = f"IP address {subnet.gateway_ip} already allocated in subnet {subnet.id}"
        raise errors.Conflict(message, "IpAddressAlreadyAllocated")
    port = router_ports.make(subnet.network_id, router_ports.INTERFACE, router.id, router.project_id)
    FixedAddressRow.create(subnet_id=subnet.id, ip_address=subnet.gateway_ip, port_id=port.id)
    _attach(router, port)
    return port


def add_port(router: RouterRow, port: PortRow) -> list[str]:
    """A port that nothing uses becomes an interface, and leaves its security groups. Returns the networks that this
    concerns. ApiError 400, 409."""
    if port.device_id or PortBindingRow.where("port_id = ?", port.id) or floating.leading_to([port.id]):
        raise errors.Conflict(
            f"Unable to complete operation on port {port.id} for network {port.network_id}. Port already has an "
            f"attached device {port.device_id or 'or a floating IP'}.",
            "PortInUse",
        )
    held = router_ports.held_by(port.id)
    if not held:
        raise errors.BadRequest("Bad router request: Router port must have at least one fixed IP.")
    if sum(one.interface.version == 4 for one in held) > 1:
        raise errors.BadRequest("Bad router request: Cannot have multiple IPv4 subnets on router port.")
    if int(port.mac_address[:2], 16) & 1:
        raise errors.BadRequest(f"Bad router request: Port {port.id} has a multicast address ({port.mac_address}).")
    for one in held:
        _check_apart(router, one.subnet_id, one.cidr)
    groups = list(port.security_groups)
    port.device_id, port.device_owner, port.status = router.id, router_ports.INTERFACE, "ACTIVE"
    port.security_groups, port.allowed_address_pairs, port.port_security_enabled = [], [], False
    port.revision, port.updated_at = port.revision + 1, now()
    port.save()
    _attach(router, port)
    return revision.ports_changed([port], groups)


def _attach(router: RouterRow, port: PortRow) -> None:
    """An interface has one MAC on all hosts, which no switch of a physical network could follow."""
    if NetworkRow.known("id", port.network_id).physical_network is not None:
        raise errors.BadRequest(
            "Bad router request: nova0 does not support router interfaces on provider networks. Make network "
            f"{port.network_id} external and set it as the router's gateway."
        )
    for subnet in (SubnetRow.known("id", held.subnet_id) for held in router_ports.held_by(port.id)):
        if subnet.ipv6_address_mode and not subnet.ipv6_ra_mode:
            raise errors.BadRequest(
                f"Bad router request: Subnet {subnet.id} has no ipv6_ra_mode, so it expects router advertisements from "
                "a router outside the cloud."
            )
    if len(changes.networks_of(router.id)) >= MOST_INTERFACES:
        raise errors.BadRequest(f"Bad router request: Router {router.id} has {MOST_INTERFACES} interfaces already.")
    InterfaceRow.create(port_id=port.id, router_id=router.id, network_id=port.network_id)


def _held(router: RouterRow) -> list[Held]:
    return router_ports.held_inside(router.id) + router_ports.held_by(router.gateway_port_id)


def _check_apart(router: RouterRow, subnet_id: str, cidr: str) -> None:
    for one in _held(router):
        if one.subnet_id == subnet_id:
            raise errors.BadRequest(f"Bad router request: Router already has a port on subnet {subnet_id}.")
        if ip_network(cidr).overlaps(ip_network(one.cidr)):
            raise errors.BadRequest(
                f"Bad router request: Cidr {cidr} of subnet {subnet_id} overlaps with cidr {one.cidr} of subnet "
                f"{one.subnet_id}."
            )


def remove_interface(router: RouterRow, port_id: str | None, subnet_id: str | None) -> tuple[str, list[Held]]:
    """A port of it, or its address in a subnet; a port goes with its last. Returns the network, and the addresses that
    went. ApiError 400, 404, 409."""
    inside = router_ports.held_inside(router.id)
    going = [one for one in inside if (one.port_id == port_id if port_id else one.subnet_id == subnet_id)]
    if not going and port_id:
        message = f"Router {router.id} does not have an interface with id {port_id}"
        raise errors.NotFound(message, "RouterInterfaceNotFound")
    if not going:
        message = f"Router {router.id} has no interface on subnet {subnet_id}"
        raise errors.NotFound(message, "RouterInterfaceNotFoundForSubnet")
    if subnet_id and all(one.subnet_id != subnet_id for one in going):
        message = f"Subnet on port {port_id} does not match the requested subnet {subnet_id}."
        raise errors.BadRequest(message, "SubnetMismatchForPort")
    for one in going:
        needed = f"Router interface for subnet {one.subnet_id} on router {router.id} cannot be deleted, as it is"
        if _leads_a_route(router, one):
            raise errors.Conflict(f"{needed} required by one or more routes.", "RouterInterfaceInUseByRoute")
        if any(ip_address(fixed) in one.interface.network for fixed in floating.fixed_behind(router.id)):
            raise errors.Conflict(f"{needed} required by one or more floating IPs.", "RouterInterfaceInUseByFloatingIP")
        table = FixedAddressRow
        table.delete().where(table.port_id == one.port_id, table.subnet_id == one.subnet_id).execute()
    interface = InterfaceRow.known("port_id", going[0].port_id)
    if not router_ports.held_by(interface.port_id):
        interface.delete_instance()
        router_ports.remove(interface.port_id)
    revision.touch([interface.network_id])
    return interface.network_id, going


def _leads_a_route(router: RouterRow, held: Held) -> bool:
    return any(ip_address(route["nexthop"]) in held.interface.network for route in router.routes)


def set_gateway(router: RouterRow, network_id: str, fixed: list[dict[str, str]], liveness: candidates.Liveness) -> None:
    """Connect the router to an external network, with the addresses in `fixed` or any. Raises ApiError 400 or 409."""
    if router.external_network_id != network_id:
        clear_gateway(router)
        port = router_ports.make(network_id, router_ports.GATEWAY, router.id)
    elif (
        router_ports.is_as_asked(router.gateway_port_id, fixed)
        if fixed
        else router_ports.held_by(router.gateway_port_id)
    ):
        return
    else:
        port = PortRow.known("id", router.gateway_port_id)
    router.gateway_port_id = None  # it is not in its own way
    if fixed:
        gateway_addresses.replace(port, fixed)
    else:
        gateway_addresses.allocate_defaults(port)
    for held in router_ports.held_by(port.id):
        _check_apart(router, held.subnet_id, held.cidr)
    router.external_network_id, router.gateway_port_id = network_id, port.id
    set_routes(router, router.routes)
    router.save()
    for router_id, choice in candidates.due(network_id, candidates.hosts_on(network_id), liveness).items():
        if router_id == router.id or not choice.on_link:  # those off the link have one host between them
            candidates.keep(router_id, choice)
    router.on_link, router.generation = RouterRow.known("id", router.id).on_link, changes.next_generation()


def address_gateways(subnet: SubnetRow) -> None:
    """Give an address of a new external subnet to each gateway on its network that has none of that IP version."""
    known = addresses.Used()
    for router in RouterRow.where("external_network_id = ? ORDER BY created_at, id", subnet.network_id):
        if gateway_addresses.allocate_if_missing(PortRow.known("id", router.gateway_port_id), subnet, known):
            router.generation = changes.next_generation()
            saved(router)


def clear_gateway(router: RouterRow) -> None:
    """ApiError 409 while floating addresses or routes need it."""
    if router.gateway_port_id is None:
        return
    needed = f"Gateway cannot be updated for router {router.id}, since a gateway to external network "
    needed += f"{router.external_network_id} is required by one or more"
    if FloatingIpRow.where("router_id = ? LIMIT 1", router.id):
        raise errors.Conflict(f"{needed} floating IPs.", "RouterExternalGatewayInUseByFloatingIp")
    if any(_leads_a_route(router, one) for one in router_ports.held_by(router.gateway_port_id)):
        raise errors.Conflict(f"{needed} routes.", "RouterInterfaceInUseByRoute")
    router_ports.remove(router.gateway_port_id)
    candidates.keep(router.id, candidates.Choice(False, ()))
    router.external_network_id = router.gateway_port_id = None
    router.on_link, router.generation = False, changes.next_generation()


def plain_routes(routes: list[Route]) -> list[Route]:
    """Each as it is kept and compared. ApiError 400."""
    found = []
    for route in routes:
        try:
            destination, nexthop = ip_network(route["destination"]), ip_address(route["nexthop"])
        except ValueError as error:
            raise _invalid(route, str(error)) from None
        if destination.version != nexthop.version or "%" in route["destination"] + route["nexthop"]:
            raise _invalid(route, "destination and nexthop must have the same IP version and no scope ID")
        found.append({"destination": str(destination), "nexthop": str(nexthop)})
    return found


def set_routes(router: RouterRow, routes: list[Route]) -> None:
    """In place of those it has; of `plain_routes`. ApiError 400."""
    if len(routes) > MOST_ROUTES:
        raise errors.BadRequest(
            f"Unable to complete operation for {router.id}. The number of routes exceeds the maximum {MOST_ROUTES}.",
            "RoutesExhausted",
        )
    held = [one.interface for one in _held(router)]
    external = [one.interface.network for one in router_ports.held_by(router.gateway_port_id)]
    for route in routes:
        nexthop = ip_address(route["nexthop"])
        if routes.count(route) > 1:
            raise _invalid(route, "the route is specified twice")
        if not any(nexthop in one.network and nexthop not in _no_hosts(one.network) for one in held):
            raise _invalid(route, "the nexthop is not connected with router")
        if any(nexthop == one.ip for one in held):
            raise _invalid(route, "the nexthop is used by router")
        if route not in router.routes and any(nexthop in network for network in external):
            raise _invalid(route, "nova0 does not support a nexthop on the external network")
    router.routes = routes


def _no_hosts(cidr: IPv4Network | IPv6Network) -> tuple[object, ...]:
    return cidr.network_address, cidr.broadcast_address


def _invalid(route: Route, why: str) -> errors.ApiError:
    message = f"Invalid format for routes: {route['destination']} via {route['nexthop']}, {why}"
    return errors.BadRequest(message, "InvalidRoutes")
