"""Networks. Each is a VXLAN of its own number, unless an admin lays it on a physical network of the hosts."""

from __future__ import annotations

from typing import Any

import peewee

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import if_match, limits, listing, qos_policies
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import NetworkRow, PortRow, RbacPolicyRow, SubnetRow
from nova0.controller.network import making, revision, sharing
from nova0.controller.network.extensions import dns, ipv6, qos
from nova0.controller.network.physical import segments
from nova0.controller.network.routing import external

RESOURCE = Resource(
    name="network",
    path="networks",
    title="Network",
    table=NetworkRow,
    quota=100,
    extensions={
        "external-net": ("Neutron external network", "Networks for gateways of routers and floating IPs."),
        "dns-integration": ("DNS Integration", "Ports have names, and networks a domain, which guests resolve."),
        "net-mtu": ("Network MTU", "Networks have an MTU."),
        "net-mtu-writable": ("Network MTU (writable)", "The MTU of a network can be set."),
        "provider": ("Provider Network", "Admins can map networks to flat or VLAN physical networks."),
    },
)
MIN_MTU = 576
_CHANGEABLE = {
    **listing.DESCRIBED,
    "admin_state_up": TRUTH,
    "shared": TRUTH,
    "port_security_enabled": TRUTH,
    "mtu": {"type": "integer", "minimum": MIN_MTU, "maximum": 9000},
    "router:external": TRUTH,
    "is_default": TRUTH,
    "dns_domain": v.TEXT,
    "qos_policy_id": v.or_null(v.TEXT),
}
_CREATE = v.obj(
    _CHANGEABLE
    | listing.OWNED
    | {
        "mtu": {"type": "integer", "minimum": 0, "maximum": 9000},  # 0 selects the default.
        "availability_zone_hints": {"type": "array", "maxItems": 1, "items": {"enum": ["nova"]}},
        "provider:network_type": v.missing("network types other than vxlan, flat and vlan", *segments.TYPES),
        "provider:physical_network": v.or_null({"type": "string", "maxLength": 64}),
        "provider:segmentation_id": {"type": "integer", "minimum": 1, "maximum": making.LAST_VNI},
        "pvlan": v.missing("private VLANs", False),
        "qinq": v.missing("guest VLAN tagging", False),
        "segments": v.missing("multi-segment networks", []),
        "vlan_qinq": v.missing("guest VLAN tagging", False),
        "vlan_transparent": v.missing("guest VLAN tagging", False),
    }
)
_UPDATE = v.obj(_CHANGEABLE | {key: one for key, one in _CREATE["properties"].items() if key.startswith("provider:")})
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


def view(request: Request, row: NetworkRow, subnets: list[str]) -> dict[str, Any]:
    shown = listing.common(row) | {
        "admin_state_up": row.admin_state_up,
        "status": "ACTIVE" if row.admin_state_up else "DOWN",
        "shared": sharing.is_shared(row, request.context.project_id),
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


def get(request: Request, network_id: str) -> NetworkRow:
    """Inside a store closure: a network the caller may use, or that is external for them. ApiError 404."""
    return listing.get(request, NetworkRow, network_id, "Network", of_other_projects(request))


def of_other_projects(request: Request) -> Any:
    """Return an SQL condition for the shared and the external networks that the caller can read."""
    return sharing.with_project(request.context.project_id) | external.for_project(request.context.project_id)


def _subnets(network_id: str) -> list[str]:
    return [row.id for row in SubnetRow.select().where(SubnetRow.network_id == network_id)]


@route("GET", "/networks", needs="reader", query=listing.query("shared", *_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    def views(rows: list[NetworkRow]) -> list[dict[str, Any]]:
        subnets: dict[str, list[str]] = {}
        for subnet in SubnetRow.select().where(SubnetRow.network_id.in_([row.id for row in rows])):
            subnets.setdefault(subnet.network_id, []).append(subnet.id)
        return [view(request, row, subnets.get(row.id, [])) for row in rows]

    shared = sharing.with_project(request.context.project_id)
    attributes = _FILTERS | {
        "shared": NetworkRow.shared if "shared" in request.query.all("sort_key") else listing.whether(shared)
    }
    attributes |= _OF_ADMINS if request.context.is_admin else {}
    return listing.page(
        request, "networks", listing.visible(request, NetworkRow, of_other_projects(request)), attributes, views
    )


@route("GET", "/networks/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    found = request.store.read(lambda: view(request, get(request, id), _subnets(id)))
    return {"network": listing.only_fields(request, found)}


@route("POST", "/networks", needs="member", success=201, takes=listing.body("network", _CREATE, "networks"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "network", _CREATE, "networks")

    def closure() -> list[dict[str, Any]]:
        return [view(request, make(request, item), []) for item in items]

    return listing.answer_created("network", "networks", request.store.write(closure), many)


def make(request: Request, item: dict[str, Any]) -> NetworkRow:
    """In a transaction, of a checked body."""
    item = {key: value for key, value in item.items() if (key, value) != ("mtu", 0)}
    if item.get("mtu", MIN_MTU) < MIN_MTU:
        raise errors.BadRequest(f"mtu: {item['mtu']} is less than the minimum of {MIN_MTU}.", "InvalidInput")
    _only_admin(request, item)
    project_id = listing.owner(request, item)
    limits.check(RESOURCE, project_id)
    hints = item.get("availability_zone_hints", [])
    policy_id = qos_policies.chosen(request, item) or qos.default_of(project_id)
    kind, physical, vni = (item.get(key) for key in _OF_ADMINS)
    values = _values(item) | segments.columns(kind, physical, vni, item.get("mtu"))
    row = making.network(project_id=project_id, zone_hints=hints, qos_policy_id=policy_id, **values)
    if row.shared:
        sharing.grant(row, sharing.EVERYBODY, project_id)
    if row.physical_network is None and vni is not None and vni != row.vni:
        if making.has_vni(vni):
            raise errors.Conflict(f"provider:segmentation_id: {vni} is in use.", "TunnelIdInUse")
        row.vni = vni
    _set_external(request, row, item)
    row.save()
    return row


def _set_external(request: Request, row: NetworkRow, item: dict[str, Any]) -> None:
    for key, is_now in (("router:external", row.external), ("is_default", row.is_default)):
        if item.get(key, is_now) != is_now and not request.context.is_admin:
            raise errors.Forbidden(f"{key}: only an admin may set it.", "PolicyNotAuthorized")
    if item.get("router:external") and not row.external:
        external.grant(row, sharing.EVERYBODY, row.project_id)
    elif item.get("router:external") is False and row.external:
        external.revoke(row)
    if "is_default" in item:
        external.set_default(row, item["is_default"])


def _values(item: dict[str, Any]) -> dict[str, Any]:
    columns = ("name", "description", "mtu", "admin_state_up", "shared", "port_security_enabled")
    domain = {"dns_domain": dns.checked_domain(item["dns_domain"])} if "dns_domain" in item else {}
    return {key: item[key] for key in columns if key in item} | domain


def check_mtu_for_ipv6(row: NetworkRow) -> None:
    """ApiError 409 where it is too small."""
    if row.mtu < ipv6.LEAST_MTU:
        message = f"mtu: network {row.id} needs at least {ipv6.LEAST_MTU} for an IPv6 subnet, not {row.mtu}."
        raise errors.Conflict(message, "NetworkMTUSubnetConflict")


def _only_admin(request: Request, item: dict[str, Any]) -> None:
    for key, value in item.items():
        if not request.context.is_admin and ((key == "shared" and value) or key.startswith("provider:")):
            raise errors.Forbidden(f"{key}: only an admin may set it.", "PolicyNotAuthorized")


@route("PUT", "/networks/<id>", needs="member", takes=listing.body("network", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "network", _UPDATE, fixed=_CREATE)

    def closure() -> dict[str, Any]:
        row = listing.own(request, get(request, id), "Network")
        if_match.check(request, row)
        _only_admin(request, item)
        for key, current in zip(_OF_ADMINS, segments.shown(row), strict=True):
            if item.get(key) not in (None, current):
                raise errors.BadRequest(f"Cannot update read-only attribute {key}", "HTTPBadRequest")
        values = _values(item)
        if row.shared and values.get("shared") is False:
            sharing.revoke(row, sharing.EVERYBODY, "InvalidSharedSetting")
        elif values.get("shared") and not row.shared:
            sharing.grant(row, sharing.EVERYBODY, row.project_id)
        _set_external(request, row, item)
        for key, value in values.items():
            setattr(row, key, value)
        if "mtu" in values:
            segments.check_mtu(row)
        row.qos_policy_id = qos_policies.chosen(request, item, row.qos_policy_id)
        if any(subnet.ip_version == 6 for subnet in making.subnets_of(id)):
            check_mtu_for_ipv6(row)
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        return view(request, row, _subnets(id))

    changed = request.store.write(closure)
    listing.tell(request, [id])
    return {"network": changed}


@route("DELETE", "/networks/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> None:
        row = listing.own(request, get(request, id), "Network")
        if_match.check(request, row)
        external.subnets_change(id, request.context)
        remove(row)

    request.store.write(closure)


def remove(row: NetworkRow) -> None:
    """In a transaction, with its subnets and policies. ApiError 409."""
    external.drop_unused(row)
    if PortRow.select().where(PortRow.network_id == row.id).exists():
        raise errors.Conflict(
            f"Unable to complete operation on network {row.id}. "
            "There are one or more ports still in use on the network.",
            "NetworkInUse",
        )
    revision.touch([row.id])
    SubnetRow.delete().where(SubnetRow.network_id == row.id).execute()
    RbacPolicyRow.delete().where(RbacPolicyRow.object_id == row.id).execute()
    row.delete_instance()
