"""Describe actions for kinds of resource that cannot be created in nova0. Inventory and cleanup tools list them all."""

from __future__ import annotations

from inspect import Parameter, Signature
from typing import Any

from nova0.controller.ec2.account import Account, Item
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError

_ATTACHMENT = ("transit_gateway_attachment_ids", "InvalidTransitGatewayAttachmentID.NotFound")
# Each kind has the parameters that select resources, and the error code for a name or an ID in one of them.
KINDS = {
    "capacity_reservations": ("capacity_reservation_ids", "InvalidCapacityReservationId.NotFound"),
    "carrier_gateways": ("carrier_gateway_ids", "InvalidCarrierGatewayID.NotFound"),
    "client_vpn_endpoints": ("client_vpn_endpoint_ids", "InvalidClientVpnEndpointId.NotFound"),
    "customer_gateways": ("customer_gateway_ids", "InvalidCustomerGatewayID.NotFound"),
    "fleets": ("fleet_ids", "InvalidFleetId.NotFound"),
    "flow_logs": ("flow_log_ids", "InvalidFlowLogId.NotFound"),
    "hosts": ("host_ids", "InvalidHostID.NotFound"),
    "instance_connect_endpoints": ("instance_connect_endpoint_ids", "InvalidInstanceConnectEndpointId.NotFound"),
    "ipam_pools": ("ipam_pool_ids", "InvalidIpamPoolId.NotFound"),
    "ipams": ("ipam_ids", "InvalidIpamId.NotFound"),
    "managed_prefix_lists": ("prefix_list_ids", "InvalidPrefixListID.NotFound"),
    "placement_groups": ("group_ids group_names", "InvalidPlacementGroup.Unknown"),
    "prefix_lists": ("prefix_list_ids", "InvalidPrefixListId.NotFound"),
    "reserved_instances": ("reserved_instances_ids offering_class offering_type", "InvalidReservedInstancesId"),
    "spot_fleet_requests": ("spot_fleet_request_ids", "InvalidSpotFleetRequestId.NotFound"),
    "spot_instance_requests": ("spot_instance_request_ids", "InvalidSpotInstanceRequestID.NotFound"),
    "transit_gateway_attachments": _ATTACHMENT,
    "transit_gateway_peering_attachments": _ATTACHMENT,
    "transit_gateway_route_tables": ("transit_gateway_route_table_ids", "InvalidRouteTableID.NotFound"),
    "transit_gateway_vpc_attachments": _ATTACHMENT,
    "transit_gateways": ("transit_gateway_ids", "InvalidTransitGatewayID.NotFound"),
    "vpc_endpoint_service_configurations": ("service_ids", "InvalidVpcEndpointServiceId.NotFound"),
    "vpc_endpoints": ("vpc_endpoint_ids", "InvalidVpcEndpointId.NotFound"),
    "vpc_peering_connections": ("vpc_peering_connection_ids", "InvalidVpcPeeringConnectionID.NotFound"),
    "vpn_connections": ("vpn_connection_ids", "InvalidVpnConnectionID.NotFound"),
    "vpn_gateways": ("vpn_gateway_ids", "InvalidVpnGatewayID.NotFound"),
}
_LISTS = {  # The list in every other response has the name of its kind.
    "managed_prefix_lists": "PrefixLists",
    "spot_fleet_requests": "SpotFleetRequestConfigs",
    "vpc_endpoint_service_configurations": "ServiceConfigurations",
}


def _register(kind: str, parameters: str, not_found: str) -> None:
    def describe(account: Account, query: Query, **selectors: Any) -> Item:
        for ids in selectors.values():
            if isinstance(ids, list) and ids:
                raise AwsError(not_found, f"'{ids[0]}' does not exist. nova0 has no {kind.replace('_', ' ')}.")
        return query.page(_LISTS.get(kind, kind.title().replace("_", "")), {})

    names = ("account", "query", *parameters.split())
    signature = Signature([Parameter(name, Parameter.POSITIONAL_OR_KEYWORD, default=None) for name in names])
    describe.__name__, describe.__signature__ = f"describe_{kind}", signature  # type: ignore[attr-defined]
    action()(describe)


for _kind, _details in KINDS.items():
    _register(_kind, *_details)
