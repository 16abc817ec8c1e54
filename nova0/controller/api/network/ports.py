"""Ports: a place on a network with a MAC, an address and security groups; servers get theirs by booting."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import peewee

from nova0.controller import errors
from nova0.controller.api.network import if_match, listing
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, PortBindingRow, PortRow
from nova0.controller.db.sql.pages import FALSE, all_of, any_of
from nova0.controller.formats import validation as v
from nova0.controller.network import resources
from nova0.controller.network.extensions import dns, port_extras
from nova0.controller.network.service import ports as service
from nova0.controller.network.service.port_specs import PortChanges, PortSpec

RESOURCE = replace(
    resources.PORT,
    extensions={
        "allowed-address-pairs": ("Allowed Address Pairs", "A port can use additional, shared addresses."),
        "dns-domain-ports": ("dns_domain for ports", "A port can choose the DNS zone of its records."),
        "extra_dhcp_opt": ("Neutron Extra DHCP options", "Per-port DHCP options."),
        "binding": ("Port Binding", "Where a port is bound."),
        "binding-extended": ("Port Bindings Extended", "A server's port is bound to several hosts, active on one."),
        "ip-substring-filtering": ("IP address substring filtering", "Filters ports by part of an IP address."),
        "aap-reject-multicast": ("Reject multicast address pairs", "An address pair cannot be a multicast address."),
        "l3-port-ip-change-not-allowed": ("Fixed router port addresses", "A router's port keeps its addresses."),
        "port-mac-address-regenerate": ("Port MAC address regenerate", "A null mac_address generates a new one."),
        "port-security-groups-filtering": ("Port filtering on security groups", "Filters ports by security group."),
        "tag-ports-during-bulk-creation": ("Tag Ports During Bulk Creation", "A port can be created with tags."),
        "port-security": ("Port Security", "Anti-spoofing that can be turned off for a port."),
    },
)
_FIXED = v.obj({"subnet_id": v.UUID, "ip_address": v.IP})
_MAC_AS_SENT = {"anyOf": [v.MAC]}  # `values.plain` would normalise a plain v.MAC.
_PAIR = v.obj({"ip_address": v.CIDR, "mac_address": _MAC_AS_SENT}, ["ip_address"])
_OPTION = v.obj(
    {"opt_name": v.TEXT, "opt_value": v.or_null(v.TEXT), "ip_version": {"enum": [4, 6, "4", "6"]}},
    ["opt_name", "opt_value"],
)
_PAIRS = v.or_null({"type": "array", "items": _PAIR, "maxItems": 256})
_OPTIONS = v.or_null({"type": "array", "items": _OPTION, "maxItems": port_extras.MAX_OPTIONS})
_IDS = {"type": "array", "items": v.UUID, "maxItems": 64, "uniqueItems": True}
_PLAIN = {**v.TEXT, "pattern": v.PRINTABLE}
_CHANGEABLE = {
    **listing.DESCRIBED,
    "admin_state_up": TRUTH,
    "security_groups": {"anyOf": [_IDS, {"type": "null"}]},
    "port_security_enabled": TRUTH,
    "fixed_ips": {"type": "array", "items": _FIXED, "maxItems": service.MAX_FIXED_IPS},
    "device_id": _PLAIN,
    "device_owner": _PLAIN,
    "mac_address": v.or_null(v.MAC),  # Null generates a new address.
    "binding:host_id": v.or_null(_PLAIN),
    "binding:vnic_type": v.missing("vNIC types other than normal", "normal"),
    "binding:profile": {**v.obj({}, extra=True), "type": ["object", "null"]},
    "allowed_address_pairs": _PAIRS,
    "data_plane_status": v.missing("data plane status"),
    "device_profile": v.missing("accelerators"),
    "dns_domain": v.or_null(v.TEXT),
    "dns_name": v.TEXT,
    "extra_dhcp_opts": _OPTIONS,
    "hints": v.missing("port hints", {}),
    "mac_learning_enabled": v.missing("MAC learning", False),
    "numa_affinity_policy": v.missing("port NUMA affinity policies"),
    "qos_policy_id": v.or_null(v.TEXT),
    "trusted": v.missing("trusted virtual functions", False),
}
_CREATE = v.obj(
    _CHANGEABLE
    | listing.OWNED
    | {
        "network_id": v.UUID,
        "tags": listing.TAGS,
        "hardware_offload_type": v.missing("hardware offload"),
        "propagate_uplink_status": v.missing("uplink status propagation", False),
    },
    ["network_id"],
)
_UPDATE = v.obj(_CHANGEABLE)
_ADDRESS_FILTERS_MOST = 16


def _addressed(asked: list[str]) -> Any:
    """SQL: a port has all of ip_address=..., ip_address_substr=..., subnet_id=..."""
    if len(asked) > _ADDRESS_FILTERS_MOST:
        raise errors.BadRequest(f"fixed_ips: at most {_ADDRESS_FILTERS_MOST} filters are allowed.", "HTTPBadRequest")
    table, conditions = FixedAddressRow, []
    for name, _, value in (one.partition("=") for one in asked):
        known = {
            "ip_address": table.ip_address == service.normalized(value),
            "ip_address_substr": table.ip_address.contains(value),
            "subnet_id": table.subnet_id == value,
        }
        conditions.append(known.get(name, FALSE))
    each = all_of(peewee.fn.COUNT(table.id).filter(one) > 0 for one in conditions)
    return PortRow.id.in_(table.select(table.port_id).where(any_of(conditions)).group_by(table.port_id).having(each))


_NETWORKS_POLICY = NetworkRow.select(NetworkRow.qos_policy_id).where(NetworkRow.id == PortRow.network_id)
_ON_DOWN_NETWORK = PortRow.network_id.in_(NetworkRow.select(NetworkRow.id).where(~NetworkRow.admin_state_up))
_SET_DOWN = (PortRow.status == "ACTIVE") & (~PortRow.admin_state_up | _ON_DOWN_NETWORK)
_FILTERS = {
    **listing.columns(PortRow, "network_id", "mac_address", "device_id", "device_owner"),
    "status": peewee.Case(None, [(_SET_DOWN, "DOWN")], PortRow.status),
    **listing.columns(PortRow, "admin_state_up", "port_security_enabled", "dns_name", "dns_domain", "qos_policy_id"),
    **dict.fromkeys(("binding:host_id", "binding:vif_type")),
    "binding:vnic_type": PortRow.vnic_type,
    "security_groups": PortRow.security_groups.has_any,
    "qos_network_policy_id": peewee.fn.COALESCE(_NETWORKS_POLICY, ""),
    "fixed_ips": _addressed,
}
_HOST = PortBindingRow.select(PortBindingRow.host).where(PortBindingRow.port_id == PortRow.id, PortBindingRow.active)
_OF_ADMINS = {
    "binding:host_id": peewee.fn.COALESCE(_HOST, PortRow.named_host),
    "binding:vif_type": peewee.Case(None, [(peewee.fn.EXISTS(_HOST), "tap")], "unbound"),
}


def view(request: Request, port: service.Port) -> dict[str, Any]:
    row, fixed, host = port.row, port.fixed_ips, port.host
    shown = listing.common(row) | {
        "network_id": row.network_id,
        "mac_address": row.mac_address,
        "admin_state_up": row.admin_state_up,
        "device_id": row.device_id,
        "device_owner": row.device_owner,
        "security_groups": row.security_groups,
        "port_security_enabled": row.port_security_enabled,
        "fixed_ips": [{"subnet_id": one.subnet_id, "ip_address": one.ip_address} for one in fixed],
        "allowed_address_pairs": port_extras.pairs_as_sent(row),
        "extra_dhcp_opts": row.extra_dhcp_opts,
        "dns_name": row.dns_name,
        "dns_domain": row.dns_domain,
        "qos_policy_id": row.qos_policy_id,
        "binding:vnic_type": row.vnic_type,
    }
    if request.context.is_admin:
        shown |= {
            "binding:host_id": host or row.named_host,
            "binding:profile": row.binding_profile,
            "binding:vif_type": "tap" if host else "unbound",
            "binding:vif_details": {"port_filter": True} if host else {},
        }
    assigned = [
        {"ip_address": one.ip_address, "hostname": dns.short(row.dns_name, name), "fqdn": f"{name}."}
        for name in port.dns_names[:1]
        for one in fixed
    ]
    return shown | {
        "dns_assignment": assigned,
        "qos_network_policy_id": port.network_qos_policy_id,
        "status": port.status,
    }


@route("GET", "/ports", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    macs = request.query.all("mac_address")
    if macs:
        request.query.values["mac_address"] = [v.plain_mac(one) or one for one in macs]
    attributes = _FILTERS | (_OF_ADMINS if request.context.is_admin else {})
    selected = service.visible(request)
    return listing.page(
        request,
        "ports",
        selected,
        attributes,
        lambda rows: (view(request, port) for port in service.describe(request, rows)),
    )


@route("GET", "/ports/<id>", needs="reader", query=listing.FIELDS, returns={"port": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"port": listing.only_fields(request, view(request, service.get(request, id)))}


@route("POST", "/ports", needs="member", success=201, takes=listing.body("port", _CREATE, "ports"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "port", _CREATE, "ports")

    created = service.create(request, *(listing.parse(PortSpec, item) for item in items))
    return listing.answer_created("port", "ports", [view(request, one) for one in created], many)


@route("PUT", "/ports/<id>", needs="member", takes=listing.body("port", _UPDATE), returns={"port": object})
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "port", _UPDATE, fixed=_CREATE)
    changes = listing.parse(
        PortChanges,
        item,
        mac_address="",
        host="",
        profile={},
        security_groups=[],
        allowed_address_pairs=[],
        extra_dhcp_opts=[],
        qos_policy_id="",
    )
    return {"port": view(request, service.update(request, id, changes, precondition=if_match.of(request)))}
