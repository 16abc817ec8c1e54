"""Internet gateways. Attaching one connects the VPC's router to the external network."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.ec2 import kinds, public_ips
from nova0.controller.ec2.account import Account, Item, in_use, invalid, random_id, unsupported
from nova0.controller.ec2.actions import tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import GATEWAY
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError
from nova0.controller.network.routing import routers as routing
from nova0.controller.network.routing.tables import RouterRow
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
    names = "internet-gateway-id owner-id attachment.vpc-id=Attachments.VpcId attachment.state=Attachments.State"
    return query.page("InternetGateways", items, names)


@action(_UPDATE_ROUTER)
def attach_internet_gateway(account: Account, internet_gateway_id: str, vpc_id: str) -> None:
    gateway, vpc = account.get(GATEWAY, internet_gateway_id), account.get(kinds.VPC, vpc_id)
    if attached := _vpc_id(account, gateway):
        raise AwsError("Resource.AlreadyAssociated", f"resource {gateway.id} is already attached to network {attached}")
    if any(_vpc_id(account, one) == vpc_id for one in account.all(GATEWAY).values()):
        raise invalid(f"Network {vpc_id} already has an internet gateway attached")
    network = public_ips.network(account)
    changes = routers.RouterChanges(gateway=routers.Gateway(network_id=network.id))
    router: RouterRow = routers.update(account.caller, vpc.data["router"], changes).row
    router.enable_snat = False  # As in AWS, only an instance with a public address can reach the outside.
    routing.saved(router)
    account.save(gateway.id, vpc=vpc_id)
    for id, record in account.records(kinds.INTERFACE.prefix).items():
        if record.data.get("wants_public_ip") == vpc_id:
            account.save(id, wants_public_ip=None)
            if port := account.find(kinds.INTERFACE, id):
                public_ips.assign(account, port, network.id)


@action(_UPDATE_ROUTER)
def detach_internet_gateway(account: Account, internet_gateway_id: str, vpc_id: str) -> None:
    if _vpc_id(account, account.get(GATEWAY, internet_gateway_id)) != vpc_id:
        raise AwsError("Gateway.NotAttached", f"resource {internet_gateway_id} is not attached to network {vpc_id}")
    if (router_id := account.get(kinds.VPC, vpc_id).data.get("router")) is None:
        raise unsupported("detaching the gateway of the default VPC")
    routers.update(account.caller, router_id, routers.RouterChanges(gateway=None))
    account.save(internet_gateway_id, vpc=None)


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
