"""Ports: a place on a network with a MAC, an address and security groups; servers get theirs by booting."""

from __future__ import annotations

from functools import cache, partial
from typing import Any

import peewee

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import if_match, limits, listing, networks, port_checks, port_extras, qos_policies
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, PortBindingRow, PortRow, RbacPolicyRow
from nova0.controller.db.sql.pages import FALSE, all_of, any_of
from nova0.controller.db.store import commits_first
from nova0.controller.network import addresses, bindings, making, revision, sharing
from nova0.controller.network.extensions import dns, ipv6
from nova0.controller.network.routing import floating, router_ports
from nova0.controller.network.wireguard import vpns

RESOURCE = Resource(
    name="port",
    path="ports",
    title="Port",
    table=PortRow,
    quota=500,
    extensions={
        "allowed-address-pairs": ("Allowed Address Pairs", "A port can use additional, shared addresses."),
        "extra_dhcp_opt": ("Neutron Extra DHCP options", "Per-port DHCP options."),
        "binding": ("Port Binding", "Where a port is bound."),
        "binding-extended": ("Port Bindings Extended", "A server's port is bound to several hosts, active on one."),
        "ip-substring-filtering": ("IP address substring filtering", "Filters ports by part of an IP address."),
        "port-security": ("Port Security", "Anti-spoofing that can be turned off for a port."),
    },
)
_FIXED = v.obj({"subnet_id": v.UUID, "ip_address": v.IP})
_MOST_ADDRESSES = 5  # that are asked for, as Neutron's max_fixed_ips_per_port
_IDS = {"type": "array", "items": v.UUID, "maxItems": 64, "uniqueItems": True}
_PLAIN = {**v.TEXT, "pattern": v.PRINTABLE}
_CHANGEABLE = {
    **listing.DESCRIBED,
    "admin_state_up": TRUTH,
    "security_groups": {"anyOf": [_IDS, {"type": "null"}]},
    "port_security_enabled": TRUTH,
    "fixed_ips": {"type": "array", "items": _FIXED, "maxItems": _MOST_ADDRESSES},
    "device_id": _PLAIN,
    "device_owner": _PLAIN,
    "mac_address": v.or_null(v.MAC),  # Null generates a new address.
    "binding:host_id": v.or_null(_PLAIN),
    "binding:vnic_type": v.missing("vNIC types other than normal", "normal"),
    "binding:profile": {**v.obj({}, extra=True), "type": ["object", "null"]},
    "allowed_address_pairs": port_extras.PAIRS,
    "data_plane_status": v.missing("data plane status"),
    "device_profile": v.missing("accelerators"),
    "dns_domain": v.missing("per-port DNS domains", ""),
    "dns_name": v.TEXT,
    "extra_dhcp_opts": port_extras.OPTIONS,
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
        "hardware_offload_type": v.missing("hardware offload"),
        "propagate_uplink_status": v.missing("uplink status propagation", False),
    },
    ["network_id"],
)
_UPDATE = v.obj(_CHANGEABLE)
_EXTRAS = {"allowed_address_pairs", "extra_dhcp_opts", "dns_name", "qos_policy_id"}
_IN_METADATA = {"security_groups", "port_security_enabled", "fixed_ips"}  # of a port's server
_ADDRESS_FILTERS_MOST = 16


def _as_kept(address: str) -> str:
    try:
        return addresses.canonical("fixed_ips", address)
    except errors.BadRequest:
        return address


def _addressed(asked: list[str]) -> Any:
    """SQL: a port has all of ip_address=..., ip_address_substr=..., subnet_id=..."""
    if len(asked) > _ADDRESS_FILTERS_MOST:
        raise errors.BadRequest(f"fixed_ips: at most {_ADDRESS_FILTERS_MOST} filters are allowed.", "HTTPBadRequest")
    table, conditions = FixedAddressRow, []
    for name, _, value in (one.partition("=") for one in asked):
        known = {
            "ip_address": table.ip_address == _as_kept(value),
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
    **listing.columns(PortRow, "admin_state_up", "port_security_enabled", "dns_name", "qos_policy_id"),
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


def view(request: Request, row: PortRow, fixed: list[FixedAddressRow], host: str = "") -> dict[str, Any]:
    """`host`: where it is active, which is shown to admins."""
    shown = listing.common(row) | {
        "network_id": row.network_id,
        "mac_address": row.mac_address,
        "admin_state_up": row.admin_state_up,
        "device_id": row.device_id,
        "device_owner": row.device_owner,
        "security_groups": row.security_groups,
        "port_security_enabled": row.port_security_enabled,
        "fixed_ips": [{"subnet_id": one.subnet_id, "ip_address": one.ip_address} for one in fixed],
        "allowed_address_pairs": row.allowed_address_pairs,
        "extra_dhcp_opts": row.extra_dhcp_opts,
        "dns_name": row.dns_name,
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
    return shown


def _views(request: Request, rows: list[PortRow]) -> list[dict[str, Any]]:
    """What is shown of each, their addresses, hosts and names read together."""
    ids = [row.id for row in rows]
    fixed: dict[str, list[FixedAddressRow]] = {}
    for one in FixedAddressRow.select().where(FixedAddressRow.port_id.in_(ids)).order_by(FixedAddressRow.id):
        commits_first()
        fixed.setdefault(one.port_id, []).append(one)
    hosts = bindings.hosts_of(ids) if request.context.is_admin else {}
    names = dns.of_ports(rows)
    read = NetworkRow.select(NetworkRow.id, NetworkRow.qos_policy_id, NetworkRow.admin_state_up)
    read = read.where(NetworkRow.qos_policy_id.is_null(False) | ~NetworkRow.admin_state_up)
    unusual = list(read.where(NetworkRow.id.in_({row.network_id for row in rows})))
    policies = {one.id: one.qos_policy_id for one in unusual}
    down = {one.id for one in unusual if not one.admin_state_up}
    shown = []
    for row in rows:
        commits_first()
        has = fixed.get(row.id, [])
        assigned = [
            {"ip_address": one.ip_address, "hostname": dns.short(row.dns_name, name), "fqdn": f"{name}."}
            for name in names.get(row.id, ())[:1]
            for one in has
        ]
        more = {"dns_assignment": assigned, "qos_network_policy_id": policies.get(row.network_id)}
        more["status"] = row.shown_status(row.network_id not in down)
        shown.append(view(request, row, has, hosts.get(row.id, "")) | more)
    return shown


def _fixed(port_id: str) -> list[FixedAddressRow]:
    return list(FixedAddressRow.select().where(FixedAddressRow.port_id == port_id).order_by(FixedAddressRow.id))


def _get(request: Request, id: str) -> PortRow:
    return listing.get(request, PortRow, id, "Port", sharing.ports_on_networks_of(request.context.project_id))


@route("GET", "/ports", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    macs = request.query.all("mac_address")
    if macs:
        request.query.values["mac_address"] = [v.plain_mac(one) or one for one in macs]
    attributes = _FILTERS | (_OF_ADMINS if request.context.is_admin else {})
    # The second condition keeps the database from paging by the project's index, so it is added only where needed.
    project_id = request.context.project_id
    has_guests = not request.context.is_admin and request.store.read(lambda: sharing.shares_a_network(project_id))
    selected = listing.visible(request, PortRow, *([sharing.ports_on_networks_of(project_id)] if has_guests else []))
    return listing.page(request, "ports", selected, attributes, lambda rows: _views(request, rows))


@route("GET", "/ports/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    [found] = request.store.read(lambda: _views(request, [_get(request, id)]))
    return {"port": listing.only_fields(request, found)}


@route("POST", "/ports", needs="member", success=201, takes=listing.body("port", _CREATE, "ports"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "port", _CREATE, "ports")

    def closure() -> tuple[list[str], list[dict[str, Any]]]:
        known: addresses.Used = {}
        network_of = cache(partial(networks.get, request))
        rows = [_create(request, network_of(item["network_id"]), item, known) for item in items]
        return revision.ports_changed(rows), _views(request, rows)

    affected, made = request.store.write(closure)
    listing.tell(request, affected)
    return listing.answer_created("port", "ports", made, many)


def _create(request: Request, network: NetworkRow, item: dict[str, Any], known: addresses.Used) -> PortRow:
    sharing.check_plugs_into(network, request.context)
    port_checks.only_admin(request, item)
    port_checks.not_a_servers(item)
    project_id = listing.owner(request, item)
    limits.check(RESOURCE, project_id)
    secure = item.get("port_security_enabled", network.port_security_enabled)
    port_checks.own_network(request, network, item)
    groups = port_checks.groups_for(request, project_id, item.get("security_groups"), secure)
    values: dict[str, Any] = {
        key: item[key] for key in ("name", "description", "device_id", "device_owner") if key in item
    }
    if item.get("mac_address"):
        values["mac_address"] = port_checks.free_mac(network.id, item["mac_address"])
    row = making.port(
        network,
        fixed=item.get("fixed_ips", [{}]),
        known=known,
        project_id=project_id,
        admin_state_up=item.get("admin_state_up", True),
        security_groups=groups,
        port_security_enabled=secure,
        named_host=item.get("binding:host_id") or "",
        binding_profile=item.get("binding:profile") or {},
        **values,
    )
    if item.keys() & _EXTRAS:
        _take_extras(request, network, row, item)
        row.save()
    return row


def _take_extras(request: Request, network: NetworkRow, row: PortRow, item: dict[str, Any]) -> None:
    """Onto a row that the caller saves."""
    if "allowed_address_pairs" in item:
        row.allowed_address_pairs = port_extras.pairs(network, row.mac_address, item["allowed_address_pairs"] or [])
    if row.allowed_address_pairs and not row.port_security_enabled:
        raise errors.Conflict(
            "allowed_address_pairs: Port Security must be enabled in order to have allowed address pairs on a port.",
            "AddressPairAndPortSecurityRequired",
        )
    row.extra_dhcp_opts = port_extras.options(row.extra_dhcp_opts, item.get("extra_dhcp_opts") or [])
    if item.get("dns_name", row.dns_name) != row.dns_name:
        row.dns_name = dns.checked_name(item["dns_name"], network, row.project_id)
    row.qos_policy_id = qos_policies.chosen(request, item, row.qos_policy_id)


@route("PUT", "/ports/<id>", needs="member", takes=listing.body("port", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "port", _UPDATE, fixed=_CREATE)
    keeps_addresses = "fixed_ips" in item and _must_keep_addresses(request, id)

    def closure() -> tuple[list[str], list[dict[str, Any]]]:
        row = listing.own(request, _get(request, id), "Port")
        if_match.check(request, row)
        if item.get("mac_address", "") is None:
            item["mac_address"] = making.new_mac(row.network_id)
        router_ports.check_update(row, item)
        vpns.check_update(row, item)
        before = list(row.security_groups)
        port_checks.only_admin(request, item)
        port_checks.not_under_a_guest(row, item)
        port_checks.not_a_servers(item, row)
        kept = {one.ip_address for one in _fixed(id)} if keeps_addresses else set()
        _update(request, row, item)
        if kept and not kept <= {one.ip_address for one in _fixed(id)}:
            message = f"fixed_ips: the host of port {id} is unreachable and may still use its addresses. Retry later."
            raise errors.Conflict(message, "PortInUse")
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        floating.check_targets(id)
        return revision.ports_changed([row], before), _views(request, [row])

    affected, [changed] = request.store.write(closure)
    listing.tell(request, affected)
    if _IN_METADATA & item.keys() and changed["device_owner"].startswith("compute:"):
        request.services.guests.update_metadata(changed["device_id"])
    return {"port": changed}


def _must_keep_addresses(request: Request, id: str) -> bool:
    """Return whether another project could get a freed address of the port before the port's host stops using it."""

    def host_if_shared() -> str | None:
        is_shared = RbacPolicyRow.where("object_id = ? LIMIT 1", _get(request, id).network_id)
        return bindings.hosts_of([id]).get(id) if is_shared else None

    host = request.store.read(host_if_shared)
    return host is not None and not request.services.hosts.status_of(host).alive


def _update(request: Request, row: PortRow, item: dict[str, Any]) -> None:
    network = NetworkRow.known("id", row.network_id)
    port_checks.own_network(request, network, item)
    for key in ("name", "description", "device_id", "device_owner", "admin_state_up", "port_security_enabled"):
        if key in item:
            setattr(row, key, item[key])
    if other_mac := item.get("mac_address", row.mac_address) != row.mac_address:
        row.mac_address = port_checks.free_mac(row.network_id, item["mac_address"])
    if "binding:profile" in item:
        row.binding_profile = item["binding:profile"] or {}
    if "binding:host_id" in item and request.context.is_admin and not row.device_owner.startswith("compute:"):
        row.named_host = item["binding:host_id"] or ""
    groups = item.get("security_groups", row.security_groups)
    row.security_groups = port_checks.groups_for(
        request, row.project_id, [] if groups is None else groups, row.port_security_enabled
    )
    _take_extras(request, network, row, item)
    if "fixed_ips" in item and row.device_owner not in router_ports.OWNERS:
        _readdress(row, item["fixed_ips"])
    elif other_mac and any(map(ipv6.is_automatic, making.subnets_of(row.network_id))):
        _readdress(row, [{"ip_address": one.ip_address} for one in _fixed(row.id)])


def _readdress(row: PortRow, fixed: list[dict[str, str]]) -> None:
    """It keeps what it has of the addresses asked for, and of any others as many as are asked for without a name.
    Those that are made of its MAC are made again."""
    automatic = {subnet.id for subnet in making.subnets_of(row.network_id) if ipv6.is_automatic(subnet)}
    has = _fixed(row.id)
    made = {one.ip_address: {"subnet_id": one.subnet_id} for one in has if one.subnet_id in automatic}
    named = [_as_kept(one.get("ip_address", "")) for one in fixed]
    spare = [one for one in has if one.ip_address not in named and one.subnet_id not in automatic]
    wanted = [dict(made.get(address, one)) for address, one in zip(named, fixed, strict=True)]
    for one in sorted(wanted, key=lambda one: "subnet_id" not in one):
        kept = next((had for had in spare if one.get("subnet_id", had.subnet_id) == had.subnet_id), None)
        if kept and "ip_address" not in one:
            one["ip_address"] = kept.ip_address
            spare.remove(kept)
    addresses.give_back([row.id])
    making.give_addresses(row, wanted)
