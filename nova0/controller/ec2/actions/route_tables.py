"""Route tables.

The routes to network interfaces of all tables in use become static routes of the VPC's router. isolation.py enforces
the routes to gateways.
"""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.ec2 import isolation, kinds, permissions, public_ips, topology
from nova0.controller.ec2.account import Account, Item, bad_combination, in_use, invalid, random_id, unsupported
from nova0.controller.ec2.actions import nat_gateways, tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import ROUTE_TABLE
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.ec2.topology import MAIN
from nova0.controller.errors import AwsError
from nova0.controller.network import server_ports
from nova0.controller.network.routing import router_ports
from nova0.controller.network.service import routers
from nova0.controller.servers.instances import require_local

MAX_TABLES = 200
MAX_ROUTES = 50
_TARGETS = {
    "igw": "GatewayId",
    "eigw": "EgressOnlyInternetGatewayId",
    "nat": "NatGatewayId",
    "eni": "NetworkInterfaceId",
}


@action()
def create_route_table(
    account: Account, vpc_id: str, tag_specifications: Sequence[Item] = (), client_token: str = ""
) -> Item:
    account.get(kinds.VPC, vpc_id)
    if len(account.all(ROUTE_TABLE)) >= MAX_TABLES:
        raise AwsError("RouteTableLimitExceeded", f"An account can have at most {MAX_TABLES} route tables.")
    row = account.save(random_id("rtb"), vpc=vpc_id, routes={}, associations={})
    tags.add_requested(account, row.id, tag_specifications)
    return {"RouteTable": _describe(account, account.record(row.id)), "ClientToken": client_token or None}


@action()
def delete_route_table(account: Account, route_table_id: str) -> None:
    if associations(account, account.get(ROUTE_TABLE, route_table_id)):
        raise in_use(route_table_id)
    account.forget(route_table_id)


@action()
def describe_route_tables(account: Account, query: Query, route_table_ids: Sequence[str] = ()) -> Item:
    items = {id: _describe(account, row) for id, row in account.select(ROUTE_TABLE, route_table_ids).items()}
    return query.page("RouteTables", items)


@action()
def associate_route_table(account: Account, route_table_id: str, subnet_id: str) -> Item:
    table = account.get(ROUTE_TABLE, route_table_id)
    account.get(kinds.SUBNET, subnet_id)
    for other in account.all(ROUTE_TABLE).values():
        for id in (id for id, target in associations(account, other).items() if target == subnet_id):
            if other.id != table.id:
                raise AwsError("Resource.AlreadyAssociated", f"{subnet_id} is already associated with {other.id}.")
            return {"AssociationId": id, "AssociationState": {"State": "associated"}}
    vpc_id = kinds.vpc_of(account, subnet_id)
    return {"AssociationId": _associate(account, table, subnet_id, vpc_id), "AssociationState": {"State": "associated"}}


@action()
def disassociate_route_table(account: Account, association_id: str) -> None:
    table, subnet_id = _dissociate(account, association_id)
    if subnet_id == MAIN:
        raise invalid(f"cannot disassociate the main route table association {association_id}")
    apply(account, table.data["vpc"])


@action()
def replace_route_table_association(account: Account, association_id: str, route_table_id: str) -> Item:
    if association_id not in associations(account, table := account.get(ROUTE_TABLE, route_table_id)):
        old, subnet_id = _dissociate(account, association_id)
        association_id = _associate(account, table, subnet_id, old.data["vpc"])
    return {"NewAssociationId": association_id, "AssociationState": {"State": "associated"}}


@action()
def create_route(
    account: Account,
    route_table_id: str,
    destination_cidr_block: str = "",
    destination_ipv6_cidr_block: str = "",
    gateway_id: str = "",
    instance_id: str = "",
    network_interface_id: str = "",
    nat_gateway_id: str = "",
    egress_only_internet_gateway_id: str = "",
) -> Item:
    table = account.get(ROUTE_TABLE, route_table_id)
    vpc = account.get(kinds.VPC, table.data["vpc"])
    destination = permissions.either_range("DestinationCidrBlock", destination_cidr_block, destination_ipv6_cidr_block)
    if topology.is_within(destination, topology.ranges_of(vpc)):
        raise invalid(f"Cannot create a route for {destination}, which is within a CIDR block of {vpc.id}.")
    gateways = [one for one in (gateway_id, nat_gateway_id, egress_only_internet_gateway_id) if one]
    if len(gateways) + bool(instance_id) + bool(network_interface_id) != 1:
        raise bad_combination("A route needs exactly one gateway, instance or network interface as its target.")
    if gateways:
        target = _checked_gateway(account, vpc, destination, gateways[0])
    else:
        target = _checked_interface(account, vpc, destination, instance_id, network_interface_id)
    if table.data["routes"].get(destination, target) != target:
        raise AwsError("RouteAlreadyExists", f"The route identified by {destination} already exists.")
    if len(routes := table.data["routes"] | {destination: target}) > MAX_ROUTES:
        raise AwsError("RouteLimitExceeded", f"A route table can have at most {MAX_ROUTES} routes.")
    account.save(table.id, routes=routes)
    apply(account, vpc.id)
    return {"Return": True}


@action()
def replace_route(
    account: Account,
    route_table_id: str,
    destination_cidr_block: str = "",
    destination_ipv6_cidr_block: str = "",
    gateway_id: str = "",
    instance_id: str = "",
    network_interface_id: str = "",
    nat_gateway_id: str = "",
    egress_only_internet_gateway_id: str = "",
) -> None:
    route = (account, route_table_id, destination_cidr_block, destination_ipv6_cidr_block)
    delete_route(*route)
    create_route(*route, gateway_id, instance_id, network_interface_id, nat_gateway_id, egress_only_internet_gateway_id)


@action()
def delete_route(
    account: Account, route_table_id: str, destination_cidr_block: str = "", destination_ipv6_cidr_block: str = ""
) -> None:
    table = account.get(ROUTE_TABLE, route_table_id)
    destination = permissions.either_range("DestinationCidrBlock", destination_cidr_block, destination_ipv6_cidr_block)
    if destination in topology.ranges_of(account.get(kinds.VPC, table.data["vpc"])):
        raise invalid(f"cannot remove local route {destination} in route table {table.id}")
    if destination not in table.data["routes"]:
        raise AwsError("InvalidRoute.NotFound", f"no route with destination {destination} in route table {table.id}")
    account.save(table.id, routes={key: value for key, value in table.data["routes"].items() if key != destination})
    apply(account, table.data["vpc"])


def create_main(account: Account, vpc_id: str, routes: dict[str, str]) -> None:
    account.save(random_id("rtb"), vpc=vpc_id, routes=routes, associations={random_id("rtbassoc"): MAIN})


def associations(account: Account, table: RecordRow) -> dict[str, str]:
    """Return the subnet IDs by association ID, without the subnets that have been deleted."""
    known = account.all(kinds.SUBNET)
    return {id: subnet_id for id, subnet_id in table.data["associations"].items() if subnet_id in (MAIN, *known)}


def apply(account: Account, vpc_id: str) -> None:
    """Make the hosts follow a VPC's route tables. Static routes that were added through the Network API are kept."""
    vpc, nexthops = account.get(kinds.VPC, vpc_id), dict[str, str | None]()
    tables = [table for table in topology.parts(account, ROUTE_TABLE, vpc_id) if associations(account, table)]
    for destination, target in sorted({route for table in tables for route in table.data["routes"].items()}):
        nexthop = _nexthop(account, vpc_id, destination, target)
        if _is_active(account, vpc_id, destination, target) and nexthops.setdefault(destination, nexthop) != nexthop:
            raise unsupported(f"both an instance and another target for {destination} in the route tables of one VPC")
    wanted = [{"destination": destination, "nexthop": nexthop} for destination, nexthop in nexthops.items() if nexthop]
    if wanted != vpc.data.get("routes", []):
        routers.remove_routes(account.caller, vpc.data["router"], vpc.data.get("routes", []))
        routers.add_routes(account.caller, vpc.data["router"], wanted)
        account.save(vpc_id, routes=wanted)
    connect_to_nat_gateways(account, vpc)
    isolation.notify(account, vpc_id)


def connect_to_nat_gateways(account: Account, vpc: RecordRow) -> None:
    """Attach each subnet of the default VPC that has no router to the router of the NAT gateway that it routes to."""
    if "router" in vpc.data or not vpc.data.get("had_nat_gateway"):
        return
    addresses = {row.id: topology.nat_address(row) for row in topology.parts(account, kinds.NAT_GATEWAY, vpc.id)}
    for id, subnet in topology.subnets_in(account, vpc.id).items():
        address = next(filter(None, map(addresses.get, topology.routes_of(account, id).values())), None)
        if address and not public_ips.routers_of(subnet) and public_ips.can_reach(account, subnet, address.network_id):
            routers.add_interface(account.caller, str(address.router_id), subnet_id=subnet.id)


def _checked_gateway(account: Account, vpc: RecordRow, destination: str, id: str) -> str:
    """The ID decides the kind, because AWS also accepts the other gateways as a GatewayId."""
    kind = {"nat": kinds.NAT_GATEWAY, "eigw": kinds.EGRESS_GATEWAY}.get(id.partition("-")[0], kinds.GATEWAY)
    if kind is kinds.NAT_GATEWAY and (id not in account.all(kind) or "deleted_at" in account.record(id).data):
        raise AwsError("InvalidNatGatewayID.NotFound", f"The natGateway ID '{id}' does not exist")
    if account.get(kind, id).data.get("vpc") != vpc.id:
        raise invalid(f"The route table and the gateway {id} belong to different networks.")
    if kind is kinds.NAT_GATEWAY and ":" in destination:
        raise unsupported("IPv6 routes to a NAT gateway (NAT64)")
    if kind is kinds.EGRESS_GATEWAY and ":" not in destination:
        raise invalid("A route to an egress-only internet gateway needs an IPv6 destination.")
    return id


def _checked_interface(account: Account, vpc: RecordRow, destination: str, instance_id: str, interface_id: str) -> str:
    if "router" not in vpc.data:
        raise unsupported("routes to instances in the default VPC")
    if instance_id:
        if len(ports := server_ports.rows_of(require_local(account.get(kinds.INSTANCE, instance_id)).uuid)) != 1:
            raise AwsError("InvalidInstanceID", f"{instance_id} must have exactly one network interface.")
        interface_id = kinds.INTERFACE.id_of(ports[0].id)
    topology.unmanaged(account.get(kinds.INTERFACE, interface_id))
    if not _nexthop(account, vpc.id, destination, interface_id):
        raise invalid(f"The interface {interface_id} has no IPv{topology.version_of(destination)} address in {vpc.id}.")
    return interface_id


def _nexthop(account: Account, vpc_id: str, destination: str, target: str) -> str | None:
    """Return the address of a route's target, if that is a network interface in the VPC."""
    port = account.find(kinds.INTERFACE, target) if target.startswith("eni-") else None
    if not (port and (subnet_id := topology.subnet_of(port)) and kinds.vpc_of(account, subnet_id) == vpc_id):
        return None
    return next((one.ip for one in router_ports.held_in_family(port.id, topology.version_of(destination))), None)


def _is_active(account: Account, vpc_id: str, destination: str, target: str) -> bool:
    if target.startswith("eni-"):
        return bool(_nexthop(account, vpc_id, destination, target))
    if (gateway := account.record(target)).data.get("vpc") != vpc_id:
        return False
    return gateway.kind != "nat" or nat_gateways.state_of(gateway) in ("pending", "available")


def _destination(cidr: str) -> Item:
    return {"DestinationIpv6CidrBlock" if ":" in cidr else "DestinationCidrBlock": cidr}


def _associate(account: Account, table: RecordRow, subnet_id: str, vpc_id: str) -> str:
    if table.data["vpc"] != vpc_id:
        raise invalid(f"The route table {table.id} belongs to another VPC.")
    id = random_id("rtbassoc")
    account.save(table.id, associations=associations(account, account.record(table.id)) | {id: subnet_id})
    apply(account, vpc_id)
    return id


def _dissociate(account: Account, association_id: str) -> tuple[RecordRow, str]:
    for table in account.all(ROUTE_TABLE).values():
        if association_id in (current := associations(account, table)):
            subnet_id = current.pop(association_id)
            return account.save(table.id, associations=current), subnet_id
    raise AwsError("InvalidAssociationID.NotFound", f"The association ID '{association_id}' does not exist")


def _describe(account: Account, table: RecordRow) -> Item:
    vpc = account.get(kinds.VPC, table.data["vpc"])
    local = {"GatewayId": "local", "Origin": "CreateRouteTable", "State": "active"}
    routes = [_destination(cidr) | local for cidr in topology.ranges_of(vpc)]
    for destination, target in table.data["routes"].items():
        route = _destination(destination) | {"Origin": "CreateRoute", _TARGETS[target.partition("-")[0]]: target}
        if (port := account.find(kinds.INTERFACE, target)) and (server := InstanceRow.one("uuid", port.device_id)):
            route |= {"InstanceId": kinds.instance_id(server), "InstanceOwnerId": account.id}
        routes.append(route | {"State": "active" if _is_active(account, vpc.id, destination, target) else "blackhole"})
    return {
        "RouteTableId": table.id,
        "VpcId": vpc.id,
        "OwnerId": account.id,
        "Routes": routes,
        "PropagatingVgws": [],
        "Associations": [
            {"RouteTableAssociationId": id, "RouteTableId": table.id, "AssociationState": {"State": "associated"}}
            | {"Main": subnet_id == MAIN, "SubnetId": subnet_id or None}
            for id, subnet_id in associations(account, table).items()
        ],
        "Tags": tags.shown(account, table.id),
    }
