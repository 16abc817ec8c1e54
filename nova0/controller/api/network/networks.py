"""Networks. Each is a VXLAN of its own number, unless an admin lays it on a physical network of the hosts."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import peewee

from nova0.controller.api.network import if_match, listing
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import NetworkRow, SubnetRow
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.network import allocation, resources, sharing
from nova0.controller.network.physical import segments
from nova0.controller.network.service import networks as service

RESOURCE = replace(
    resources.NETWORK,
    extensions={
        "external-net": ("Neutron external network", "Networks for gateways of routers and floating IPs."),
        "dns-integration": ("DNS Integration", "Ports have names, and networks a domain, which guests resolve."),
        "net-mtu": ("Network MTU", "Networks have an MTU."),
        "net-mtu-writable": ("Network MTU (writable)", "The MTU of a network can be set."),
        "provider": ("Provider Network", "Admins can map networks to flat or VLAN physical networks."),
    },
)
_CHANGEABLE = {
    **listing.DESCRIBED,
    "admin_state_up": TRUTH,
    "shared": TRUTH,
    "port_security_enabled": TRUTH,
    "mtu": {"type": "integer", "minimum": 0, "maximum": 9000},  # 0 selects the default.
    "router:external": TRUTH,
    "is_default": TRUTH,
    "dns_domain": v.TEXT,
    "qos_policy_id": v.or_null(v.TEXT),
}
_SEGMENT = {
    "provider:network_type": v.missing("network types other than vxlan, flat and vlan", *segments.TYPES),
    "provider:physical_network": v.or_null({"type": "string", "maxLength": 64}),
    "provider:segmentation_id": {"type": "integer", "minimum": 1, "maximum": allocation.LAST_VNI},
}
# Gophercloud sends 0 and "" for the attributes that a segment lacks.
_LISTED_SEGMENT = _SEGMENT | {
    "provider:segmentation_id": v.or_null(_SEGMENT["provider:segmentation_id"] | {"minimum": 0})
}
_CREATE = v.obj(
    _CHANGEABLE
    | _SEGMENT
    | listing.OWNED
    | {
        "availability_zone_hints": {"type": "array", "maxItems": 1, "items": {"enum": ["nova"]}},
        "pvlan": v.missing("private VLANs", False),
        "qinq": v.missing("guest VLAN tagging", False),
        "segments": v.or_null({"type": "array", "maxItems": 100, "items": v.obj(_LISTED_SEGMENT)}),
        "vlan_qinq": v.missing("guest VLAN tagging", False),
        "vlan_transparent": v.missing("guest VLAN tagging", False),
    }
)
_UPDATE = v.obj(_CHANGEABLE | _SEGMENT)
_FILTERS = {
    **listing.columns(NetworkRow, "admin_state_up", "is_default", "mtu", "port_security_enabled"),
    **listing.columns(NetworkRow, "dns_domain", "qos_policy_id"),
    **dict.fromkeys(("provider:network_type", "provider:physical_network", "provider:segmentation_id")),
    **dict.fromkeys(("ipv4_address_scope", "ipv6_address_scope")),
    **dict.fromkeys(("pvlan", "qinq", "vlan_transparent"), False),
    "status": peewee.Case(None, [(NetworkRow.admin_state_up, "ACTIVE")], "DOWN"),
    "router:external": NetworkRow.external,
}
_IN_TUNNEL = NetworkRow.physical_network.is_null()
_OF_ADMINS = {
    "provider:network_type": peewee.Case(None, [(_IN_TUNNEL, "vxlan"), (NetworkRow.vlan > 0, "vlan")], "flat"),
    "provider:physical_network": NetworkRow.physical_network,
    "provider:segmentation_id": peewee.Case(
        None, [(_IN_TUNNEL, NetworkRow.vni), (NetworkRow.vlan > 0, NetworkRow.vlan)]
    ).cast("INTEGER"),
}


def view(request: Request, network: service.Network) -> dict[str, Any]:
    row, subnets, shared = network
    shown = listing.common(row) | {
        "admin_state_up": row.admin_state_up,
        "status": "ACTIVE" if row.admin_state_up else "DOWN",
        "shared": shared,
        "router:external": row.external,
        "is_default": row.is_default,
        "port_security_enabled": row.port_security_enabled,
        "mtu": row.mtu,
        "dns_domain": row.dns_domain,
        "qos_policy_id": row.qos_policy_id,
        "subnets": subnets,
        "availability_zones": ["nova"],
        "availability_zone_hints": row.zone_hints,
        "ipv4_address_scope": None,
        "ipv6_address_scope": None,
    }
    if request.context.is_admin:
        shown |= zip(_OF_ADMINS, segments.shown(row), strict=True)
    return shown


@route("GET", "/networks", needs="reader", query=listing.query("shared", *_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    def views(rows: list[NetworkRow]) -> list[dict[str, Any]]:
        subnets: dict[str, list[str]] = {}
        for subnet in SubnetRow.select().where(SubnetRow.network_id.in_([row.id for row in rows])):
            subnets.setdefault(subnet.network_id, []).append(subnet.id)
        return [view(request, service.describe(request, row, subnets.get(row.id, []))) for row in rows]

    shared = sharing.with_project(request.context.project_id)
    attributes = _FILTERS | {
        "shared": NetworkRow.shared if "shared" in request.query.all("sort_key") else listing.whether(shared)
    }
    attributes |= _OF_ADMINS if request.context.is_admin else {}
    return listing.page(request, "networks", service.visible(request), attributes, views)


@route("GET", "/networks/<id>", needs="reader", query=listing.FIELDS, returns={"network": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"network": listing.only_fields(request, view(request, service.get(request, id)))}


@route("POST", "/networks", needs="member", success=201, takes=listing.body("network", _CREATE, "networks"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "network", _CREATE, "networks")

    created = service.create(request, *(listing.parse(service.NetworkSpec, _with_segment(item)) for item in items))
    return listing.answer_created("network", "networks", [view(request, one) for one in created], many)


def _with_segment(item: dict[str, Any]) -> dict[str, Any]:
    """Move the attributes of the only entry of `segments` to the top level."""
    if not (listed := item.get("segments")):
        return item
    if len(listed) > 1:
        raise BadRequest("segments: nova0 does not support multi-segment networks yet.", "InvalidInput")
    if any(map(item.get, _SEGMENT)):
        raise BadRequest(
            "segments: do not combine it with provider attributes.", "SegmentsSetInConjunctionWithProviders"
        )
    return item | {key: value for key, value in listed[0].items() if value}


@route("PUT", "/networks/<id>", needs="member", takes=listing.body("network", _UPDATE), returns={"network": object})
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "network", _UPDATE, fixed=_CREATE)

    changes = listing.parse(service.NetworkChanges, item, qos_policy_id="")
    return {"network": view(request, service.update(request, id, changes, precondition=if_match.of(request)))}


@route("DELETE", "/networks/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id, precondition=if_match.of(request))
