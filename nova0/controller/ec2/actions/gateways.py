"""Internet gateways and egress-only internet gateways. Either one connects the VPC's router to the external network."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.ec2 import isolation, kinds, public_ips, topology
from nova0.controller.ec2.account import Account, Item, in_use, invalid, random_id, unsupported
from nova0.controller.ec2.actions import nat_gateways, tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import EGRESS_GATEWAY, GATEWAY
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError
from nova0.controller.network.routing import routers as routing
from nova0.controller.network.routing.tables import FloatingIpRow, RouterRow
from nova0.controller.network.service import routers

MAX_GATEWAYS = 100
_UPDATE_ROUTER = "network PUT /routers/{id}"


@action()
def create_internet_gateway(account: Account, tag_specifications: Sequence[Item] = ()) -> Item:
    if len(account.all(GATEWAY)) >= MAX_GATEWAYS:
        raise AwsError("InternetGatewayLimitExceeded", f"An account can have at most {MAX_GATEWAYS} gateways.")
    id = account.save(random_id("igw"), vpc=None).id
    tags.add_requested(account, id, tag_specifications)
    return {"InternetGateway": _describe(account, account.record(id))}


@action()
def delete_internet_gateway(account: Account, internet_gateway_id: str) -> None:
    if _vpc_id(account, account.get(GATEWAY, internet_gateway_id)):
        raise in_use(internet_gateway_id)
    account.forget(internet_gateway_id)


@action()
def describe_internet_gateways(account: Account, query: Query, internet_gateway_ids: Sequence[str] = ()) -> Item:
    items = {id: _describe(account, row) for id, row in account.select(GATEWAY, internet_gateway_ids).items()}
    return query.page("InternetGateways", items)


@action(_UPDATE_ROUTER)
def attach_internet_gateway(account: Account, internet_gateway_id: str, vpc_id: str) -> None:
    gateway, vpc = account.get(GATEWAY, internet_gateway_id), account.get(kinds.VPC, vpc_id)
    if attached := _vpc_id(account, gateway):
        raise AwsError("Resource.AlreadyAssociated", f"resource {gateway.id} is already attached to network {attached}")
    if any(_vpc_id(account, one) == vpc_id for one in account.all(GATEWAY).values()):
        raise invalid(f"Network {vpc_id} already has an internet gateway attached")
    network_id = _connect(account, vpc)
    account.save(gateway.id, vpc=vpc_id)
    for id, record in account.records(kinds.INTERFACE.prefix).items():
        if record.data.get("wants_public_ip") == vpc_id:
            account.save(id, wants_public_ip=None)
            if port := account.find(kinds.INTERFACE, id):
                public_ips.assign(account, port, network_id)
    nat_gateways.connect_pending(account, vpc_id)


@action(_UPDATE_ROUTER)
def detach_internet_gateway(account: Account, internet_gateway_id: str, vpc_id: str) -> None:
    if _vpc_id(account, account.get(GATEWAY, internet_gateway_id)) != vpc_id:
        raise AwsError("Gateway.NotAttached", f"resource {internet_gateway_id} is not attached to network {vpc_id}")
    if (router_id := account.get(kinds.VPC, vpc_id).data.get("router")) is None:
        raise unsupported("detaching the gateway of the default VPC")
    if FloatingIpRow.where("router_id = ? LIMIT 1", router_id):
        raise AwsError("DependencyViolation", f"Network {vpc_id} has public addresses. Disassociate them first.")
    account.save(internet_gateway_id, vpc=None)
    _disconnect(account, vpc_id)


@action(_UPDATE_ROUTER)
def create_egress_only_internet_gateway(
    account: Account, vpc_id: str, tag_specifications: Sequence[Item] = (), client_token: str = ""
) -> Item:
    if "router" not in (vpc := account.get(kinds.VPC, vpc_id)).data:
        raise unsupported("an egress-only internet gateway in the default VPC")
    if topology.parts(account, EGRESS_GATEWAY, vpc_id):
        raise AwsError("ResourceLimitExceeded", f"Network {vpc_id} already has an egress-only internet gateway.")
    if not topology.parts(account, GATEWAY, vpc_id):
        _connect(account, vpc)
    gateway = account.save(random_id("eigw"), vpc=vpc_id)
    tags.add_requested(account, gateway.id, tag_specifications)
    return {"EgressOnlyInternetGateway": _describe_egress_only(account, gateway), "ClientToken": client_token or None}


@action(_UPDATE_ROUTER)
def delete_egress_only_internet_gateway(account: Account, egress_only_internet_gateway_id: str) -> Item:
    gateway = account.get(EGRESS_GATEWAY, egress_only_internet_gateway_id)
    account.forget(gateway.id)
    _disconnect(account, gateway.data["vpc"])
    return {"ReturnCode": True}


@action()
def describe_egress_only_internet_gateways(
    account: Account, query: Query, egress_only_internet_gateway_ids: Sequence[str] = ()
) -> Item:
    """An unknown ID is not an error here. Terraform expects an empty list for a deleted gateway."""
    rows = account.all(EGRESS_GATEWAY)
    ids = rows.keys() & (egress_only_internet_gateway_ids or rows)
    return query.page("EgressOnlyInternetGateways", {id: _describe_egress_only(account, rows[id]) for id in ids})


def _connect(account: Account, vpc: RecordRow) -> str:
    """Connect a VPC's router to the external network, and return that network's ID."""
    changes = routers.RouterChanges(gateway=routers.Gateway(network_id=public_ips.network(account).id))
    router: RouterRow = routers.update(account.caller, vpc.data["router"], changes).row
    router.enable_snat = False  # As in AWS, an instance needs a public address or a NAT gateway to reach the outside.
    routing.saved(router)
    return str(router.external_network_id)


def _disconnect(account: Account, vpc_id: str) -> None:
    """Disconnect a VPC's router from the external network, unless a gateway of the other kind remains."""
    if not any(topology.parts(account, kind, vpc_id) for kind in (GATEWAY, EGRESS_GATEWAY)):
        routers.update(account.caller, account.record(vpc_id).data["router"], routers.RouterChanges(gateway=None))
    isolation.notify(account, vpc_id)


def _describe_egress_only(account: Account, gateway: RecordRow) -> Item:
    return {
        "EgressOnlyInternetGatewayId": gateway.id,
        "Attachments": [{"VpcId": gateway.data["vpc"], "State": "attached"}],
        "Tags": tags.shown(account, gateway.id),
    }


def _vpc_id(account: Account, gateway: RecordRow) -> str | None:
    return gateway.data["vpc"] if gateway.data["vpc"] in account.all(kinds.VPC) else None


def _describe(account: Account, gateway: RecordRow) -> Item:
    vpc_id = _vpc_id(account, gateway)
    return {
        "InternetGatewayId": gateway.id,
        "OwnerId": account.id,
        "Attachments": [{"VpcId": vpc_id, "State": "available"}] if vpc_id else [],
        "Tags": tags.shown(account, gateway.id),
    }
