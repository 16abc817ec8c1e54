"""NAT gateways. Each is a port with an elastic IP, which the VPC's router uses for the subnets that route to it."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import PortRow
from nova0.controller.ec2 import isolation, kinds, public_ips, topology
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid, missing, random_id
from nova0.controller.ec2.actions import addresses, tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import ADDRESS, INTERFACE, NAT_GATEWAY
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.network.service import floating_ips, port_removal, ports
from nova0.controller.network.service.port_specs import PortSpec

MAX_GATEWAYS = 100
PENDING_S = 120  # AWS takes about this long, so configurations get away with attaching the internet gateway later.


@action(fixed={"AvailabilityMode": ("zonal",)})
def create_nat_gateway(
    account: Account,
    subnet_id: str,
    allocation_id: str = "",
    connectivity_type: str = "public",
    private_ip_address: str = "",
    tag_specifications: Sequence[Item] = (),
    client_token: str = "",
) -> Item:
    subnet, vpc_id = account.get(kinds.SUBNET, subnet_id), kinds.vpc_of(account, subnet_id)
    public_ip = _checked_address(account, connectivity_type, allocation_id)
    if subnet.project_id != account.project_id:
        raise invalid(f"A NAT gateway cannot be in {subnet_id}, which belongs to another account.")
    if sum("deleted_at" not in one.data for one in account.all(NAT_GATEWAY).values()) >= MAX_GATEWAYS:
        raise AwsError("NatGatewayLimitExceeded", f"An account can have at most {MAX_GATEWAYS} NAT gateways.")
    isolation.require_hosts("A NAT gateway")
    id = random_id("nat")
    spec = PortSpec(
        network_id=subnet.network_id,
        description=f"Interface for NAT Gateway {id}",
        device_id=id,
        device_owner=topology.NAT_OWNER,
        security_groups=[],
        fixed_ips=[{"subnet_id": subnet.id} | ({"ip_address": private_ip_address} if private_ip_address else {})],
    )
    [port] = ports.create(account.caller, spec)
    account.save(
        id,
        vpc=vpc_id,
        subnet=subnet_id,
        port=port.row.id,
        private_ip=port.fixed_ips[0].ip_address,
        allocation=allocation_id or None,
        public_ip=public_ip,
        is_waiting=bool(public_ip),
    )
    account.save(vpc_id, had_nat_gateway=True)  # This is never reset, so that a deletion cannot open a subnet.
    if topology.parts(account, kinds.GATEWAY, vpc_id):
        connect_pending(account, vpc_id)
    isolation.notify(account, vpc_id)
    tags.add_requested(account, id, tag_specifications)
    item = _describe(account, account.record(id)) | {"State": "pending"}
    return {"NatGateway": item, "ClientToken": client_token or None}


@action()
def delete_nat_gateway(account: Account, nat_gateway_id: str) -> Item:
    gateway = account.get(NAT_GATEWAY, nat_gateway_id)
    if PortRow.one("id", gateway.data["port"]):
        port_removal.delete(account.caller, gateway.data["port"])  # This frees the elastic IP and updates the router.
    account.save(gateway.id, deleted_at=gateway.data.get("deleted_at", now()))
    return {"NatGatewayId": gateway.id}


@action()
def describe_nat_gateways(account: Account, query: Query, nat_gateway_ids: Sequence[str] = ()) -> Item:
    items = {id: _describe(account, row) for id, row in account.select(NAT_GATEWAY, nat_gateway_ids).items()}
    return query.page("NatGateways", items)


def connect_pending(account: Account, vpc_id: str) -> None:
    """Associate the elastic IPs of a VPC's pending NAT gateways. A gateway whose address was taken meanwhile fails."""
    for gateway in topology.parts(account, NAT_GATEWAY, vpc_id):
        if state_of(gateway) == "pending":
            account.save(gateway.id, is_waiting=False)
            if (address := account.find(ADDRESS, gateway.data["allocation"])) and not address.router_id:
                port = PortRow.known("id", gateway.data["port"])
                public_ips.prepare(account, port, address.network_id)
                floating_ips.update(account.caller, address.id, floating_ips.FloatingIpChanges(port_id=port.id))


def state_of(gateway: RecordRow) -> str:
    if "deleted_at" in gateway.data:
        return "deleted"
    if not PortRow.one("id", gateway.data["port"]):
        return "failed"
    if gateway.data["is_waiting"] and now() < gateway.created_at + PENDING_S:
        return "pending"
    return "available" if not gateway.data["public_ip"] or topology.nat_address(gateway) else "failed"


def _checked_address(account: Account, connectivity_type: str, allocation_id: str) -> str | None:
    """Return the public address of a new gateway. A private gateway has none."""
    if connectivity_type not in ("public", "private"):
        raise invalid(f"Invalid value '{connectivity_type}' for ConnectivityType.")
    if connectivity_type == "private":
        if allocation_id:
            raise bad_combination("A private NAT gateway cannot have an AllocationId.")
        return None
    if not allocation_id:
        raise missing("AllocationId")
    if (row := account.get(ADDRESS, allocation_id)).router_id:
        raise AwsError("Resource.AlreadyAssociated", f"Elastic IP address [{allocation_id}] is already associated")
    return str(row.address)


def _describe(account: Account, gateway: RecordRow) -> Item:
    data, state, row = gateway.data, state_of(gateway), topology.nat_address(gateway)
    address = {
        "AllocationId": data["allocation"],
        "AssociationId": row and addresses.association_id_of(row),
        "NetworkInterfaceId": INTERFACE.id_of(data["port"]),
        "PrivateIp": data["private_ip"],
        "PublicIp": data["public_ip"],
        "IsPrimary": True,
        "Status": {"pending": "associating", "failed": "failed"}.get(state, "succeeded"),
    }
    code, message = "InternalError", "The network interface or the elastic IP was taken from the NAT gateway."
    if data["is_waiting"]:
        code, message = "Gateway.NotAttached", f"Network {data['vpc']} has no Internet gateway attached"
    return {
        "NatGatewayId": gateway.id,
        "VpcId": data["vpc"],
        "SubnetId": data["subnet"],
        "State": state,
        "ConnectivityType": "public" if data["public_ip"] else "private",
        "AvailabilityMode": "zonal",
        "CreateTime": timestamp(gateway.created_at),
        "DeleteTime": timestamp(data["deleted_at"]) if state == "deleted" else None,
        "NatGatewayAddresses": [address],
        "Tags": tags.shown(account, gateway.id),
        **({"FailureCode": code, "FailureMessage": message} if state == "failed" else {}),
    }
