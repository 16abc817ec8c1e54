"""Route tables. The routes to network interfaces of all tables in use become static routes of the VPC's router."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import IPv4Network

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.ec2 import kinds, permissions
from nova0.controller.ec2.account import Account, Item, bad_combination, in_use, invalid, random_id, unsupported
from nova0.controller.ec2.actions import tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import ROUTE_TABLE
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError
from nova0.controller.network import server_ports
from nova0.controller.network.routing import router_ports
from nova0.controller.network.service import routers
from nova0.controller.servers.instances import require_local

MAX_TABLES = 200
MAX_ROUTES = 50
MAIN = ""  # The association of a main table has this in place of a subnet ID.
_FILTERS = (
    "owner-id vpc-id route-table-id association.main=Associations.Main association.subnet-id=Associations.SubnetId "
    "association.route-table-id=Associations.RouteTableId route.state=Routes.State route.origin=Routes.Origin "
    "association.route-table-association-id=Associations.RouteTableAssociationId route.gateway-id=Routes.GatewayId "
    "route.destination-cidr-block=Routes.DestinationCidrBlock route.instance-id=Routes.InstanceId"
)


@action()
def create_route_table(account: Account, vpc_id: str, tag_specifications: Sequence[Item] = ()) -> Item:
    account.get(kinds.VPC, vpc_id)
    if len(account.all(ROUTE_TABLE)) >= MAX_TABLES:
        raise AwsError("RouteTableLimitExceeded", f"An account can have at most {MAX_TABLES} route tables.")
    row = account.save(random_id("rtb"), vpc=vpc_id, routes={}, associations={})
    tags.add_requested(account, row.id, tag_specifications)
    return {"RouteTable": _describe(account, account.record(row.id))}


@action()
def delete_route_table(account: Account, route_table_id: str) -> None:
    if associations(account, account.get(ROUTE_TABLE, route_table_id)):
        raise in_use(route_table_id)
    account.forget(route_table_id)


@action()
def describe_route_tables(account: Account, query: Query, route_table_ids: Sequence[str] = ()) -> Item:
    items = {id: _describe(account, row) for id, row in account.select(ROUTE_TABLE, route_table_ids).items()}
    return query.page("RouteTables", items, _FILTERS)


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
    old, subnet_id = _dissociate(account, association_id)
    id = _associate(account, account.get(ROUTE_TABLE, route_table_id), subnet_id, old.data["vpc"])
    return {"NewAssociationId": id, "AssociationState": {"State": "associated"}}


@action()
def create_route(
    account: Account,
    route_table_id: str,
    destination_cidr_block: str,
    gateway_id: str = "",
    instance_id: str = "",
    network_interface_id: str = "",
) -> Item:
    table = account.get(ROUTE_TABLE, route_table_id)
    vpc, destination = account.get(kinds.VPC, table.data["vpc"]), permissions.checked_range(destination_cidr_block, 4)
    if IPv4Network(destination).subnet_of(IPv4Network(vpc.data["cidr"])):
        raise invalid(f"Cannot create a route for {destination}, which is within the VPC's range {vpc.data['cidr']}.")
    target = _target(account, vpc, gateway_id, instance_id, network_interface_id)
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
    destination_cidr_block: str,
    gateway_id: str = "",
    instance_id: str = "",
    network_interface_id: str = "",
) -> None:
    delete_route(account, route_table_id, destination_cidr_block)
    create_route(account, route_table_id, destination_cidr_block, gateway_id, instance_id, network_interface_id)


@action()
def delete_route(account: Account, route_table_id: str, destination_cidr_block: str) -> None:
    table, destination = account.get(ROUTE_TABLE, route_table_id), permissions.checked_range(destination_cidr_block, 4)
    if destination == account.get(kinds.VPC, table.data["vpc"]).data["cidr"]:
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
    """Update the static routes of a VPC's router. Routes that were added through the Network API are kept."""
    vpc, targets = account.get(kinds.VPC, vpc_id), dict[str, str]()
    for table in list(account.all(ROUTE_TABLE).values()):
        if table.data["vpc"] == vpc_id and associations(account, table):
            for destination, target in table.data["routes"].items():
                if _is_active(account, vpc_id, target) and targets.setdefault(destination, target) != target:
                    raise unsupported(f"different targets for {destination} in the route tables of one VPC")
    wanted = [
        {"destination": destination, "nexthop": router_ports.held_by(account.get(kinds.INTERFACE, target).id)[0].ip}
        for destination, target in sorted(targets.items())
        if target.startswith("eni-")
    ]
    if wanted != vpc.data.get("routes", []):
        routers.remove_routes(account.caller, vpc.data["router"], vpc.data.get("routes", []))
        routers.add_routes(account.caller, vpc.data["router"], wanted)
        account.save(vpc_id, routes=wanted)


def _target(account: Account, vpc: RecordRow, gateway_id: str, instance_id: str, interface_id: str) -> str:
    if sum(map(bool, (gateway_id, instance_id, interface_id))) != 1:
        raise bad_combination("A route needs exactly one of GatewayId, InstanceId and NetworkInterfaceId.")
    if gateway_id:
        if account.get(kinds.GATEWAY, gateway_id).data.get("vpc") != vpc.id:
            raise invalid(f"The route table and the gateway {gateway_id} belong to different networks.")
        return gateway_id
    if "router" not in vpc.data:
        raise unsupported("routes to instances in the default VPC")
    if instance_id:
        if len(ports := server_ports.rows_of(require_local(account.get(kinds.INSTANCE, instance_id)).uuid)) != 1:
            raise AwsError("InvalidInstanceID", f"{instance_id} must have exactly one network interface.")
        interface_id = kinds.INTERFACE.id_of(ports[0].id)
    account.get(kinds.INTERFACE, interface_id)
    if not _is_active(account, vpc.id, interface_id):
        raise invalid(f"The route table and the interface {interface_id} belong to different networks.")
    return interface_id


def _is_active(account: Account, vpc_id: str, target: str) -> bool:
    if target.startswith("igw-"):
        return bool(account.record(target).data.get("vpc") == vpc_id)
    held = router_ports.held_by(port.id) if (port := account.find(kinds.INTERFACE, target)) else []
    return bool(held) and kinds.vpc_of(account, kinds.SUBNET.id_of(held[0].subnet_id)) == vpc_id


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
    local = {"DestinationCidrBlock": vpc.data["cidr"], "GatewayId": "local", "Origin": "CreateRouteTable"}
    routes: list[Item] = [local | {"State": "active"}]
    for destination, target in table.data["routes"].items():
        route = {"DestinationCidrBlock": destination, "Origin": "CreateRoute"}
        route["GatewayId" if target.startswith("igw-") else "NetworkInterfaceId"] = target
        if (port := account.find(kinds.INTERFACE, target)) and (server := InstanceRow.one("uuid", port.device_id)):
            route |= {"InstanceId": kinds.instance_id(server), "InstanceOwnerId": account.id}
        routes.append(route | {"State": "active" if _is_active(account, vpc.id, target) else "blackhole"})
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
