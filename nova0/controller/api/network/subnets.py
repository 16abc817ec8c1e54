"""Subnets: the addresses of a network. It may have several, of IPv4 and IPv6."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from nova0.controller.api.network import if_match, listing
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import NetworkRow, SubnetRow
from nova0.controller.formats import validation as v
from nova0.controller.network import resources, sharing
from nova0.controller.network.service import subnets as service

RESOURCE = replace(
    resources.SUBNET,
    extensions={
        "subnet-dns-publish-fixed-ip": ("Subnet DNS publish fixed IP", "Fixed IPs get records in DNS zones."),
        "subnet-external-network": ("Subnets of external networks", "Members see them, marked by router:external."),
    },
)
_POOL = v.obj({"start": v.IP, "end": v.IP}, ["start", "end"])
_ROUTE = v.obj({"destination": v.CIDR, "nexthop": v.IP}, ["destination", "nexthop"])
_MODE = {"enum": ["slaac", "dhcpv6-stateless", "dhcpv6-stateful", None]}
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
    "dns_publish_fixed_ip": TRUTH,
}
_CREATE = v.obj(
    _CHANGEABLE
    | listing.OWNED
    | {
        "network_id": v.UUID,
        "cidr": {"anyOf": [v.CIDR, {"type": "null"}]},
        "ip_version": {"type": "integer", "enum": [4, 6]},
        **dict.fromkeys(service.IPV6_MODES, _MODE),
        "prefixlen": {"type": ["integer", "null"], "minimum": 8, "maximum": 126},
        "subnetpool_id": v.or_null(v.UUID),
        "use_default_subnetpool": TRUTH,
    },
    ["network_id", "ip_version"],
)
_UPDATE = v.obj(_CHANGEABLE)
_FILTERS = {
    **listing.columns(SubnetRow, "network_id", "cidr", "ip_version", "gateway_ip", "enable_dhcp", "subnetpool_id"),
    **listing.columns(SubnetRow, *service.IPV6_MODES, "dns_publish_fixed_ip"),
    **dict.fromkeys(("segment_id", "service_types")),
    "router:external": listing.whether(  # this and `shared` are its network's
        SubnetRow.network_id.in_(NetworkRow.select(NetworkRow.id).where(NetworkRow.external))
    ),
}
_SUBNET_RESPONSE = {
    "subnet": {
        "network_id": object,
        "ip_version": object,
        "cidr": object,
        "gateway_ip": object,
        "enable_dhcp": object,
        "allocation_pools": object,
        "dns_nameservers": object,
        "host_routes": object,
        "subnetpool_id": object,
        "ipv6_ra_mode": object,
        "ipv6_address_mode": object,
        "service_types": list,
    }
}


def views(rows: list[SubnetRow]) -> list[dict[str, Any]]:
    """Return the views of subnets. The caller must be in a transaction."""
    networks = NetworkRow.select(NetworkRow.id).where(NetworkRow.id.in_({row.network_id for row in rows}))
    external = {row.id for row in networks.where(NetworkRow.external)}
    return [_view(row, row.network_id in external) for row in rows]


def _views(request: Request, *rows: SubnetRow) -> list[dict[str, Any]]:
    return request.store.read(lambda: views(list(rows)))


def _view(row: SubnetRow, is_external: bool) -> dict[str, Any]:
    return listing.common(row) | {
        "network_id": row.network_id,
        "router:external": is_external,
        "ip_version": row.ip_version,
        "cidr": row.cidr,
        "gateway_ip": row.gateway_ip,
        "enable_dhcp": row.enable_dhcp,
        "allocation_pools": row.allocation_pools,
        "dns_nameservers": row.dns_nameservers,
        "dns_publish_fixed_ip": row.dns_publish_fixed_ip,
        "host_routes": row.host_routes,
        "subnetpool_id": row.subnetpool_id,
        "ipv6_ra_mode": row.ipv6_ra_mode,
        "ipv6_address_mode": row.ipv6_address_mode,
        "service_types": [],
    }


def _shared(request: Request) -> Any:
    networks = NetworkRow.select(NetworkRow.id).where(sharing.with_project(request.context.project_id))
    return SubnetRow.network_id.in_(networks)


@route("GET", "/subnets", needs="reader", query=listing.query("shared", *_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = service.visible(request)
    attributes = _FILTERS | {"shared": listing.whether(_shared(request))}
    return listing.page(request, "subnets", selected, attributes, views)


@route("GET", "/subnets/<id>", needs="reader", query=listing.FIELDS, returns={"subnet": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"subnet": listing.only_fields(request, _views(request, service.get(request, id))[0])}


@route("POST", "/subnets", needs="member", success=201, takes=listing.body("subnet", _CREATE, "subnets"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "subnet", _CREATE, "subnets")

    created = service.create(request, *(listing.parse(service.SubnetSpec, item) for item in items))
    return listing.answer_created("subnet", "subnets", _views(request, *created), many)


@route("PUT", "/subnets/<id>", needs="member", takes=listing.body("subnet", _UPDATE), returns=_SUBNET_RESPONSE)
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "subnet", _UPDATE, fixed=_CREATE)
    changes = listing.parse(service.SubnetChanges, item, dns_nameservers=[], host_routes=[])
    return {"subnet": _views(request, service.update(request, id, changes, precondition=if_match.of(request)))[0]}


@route("DELETE", "/subnets/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id, precondition=if_match.of(request))
