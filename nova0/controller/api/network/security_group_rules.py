"""Rules of security groups. Each change is reported to every host that has a port it concerns."""

from __future__ import annotations

import ipaddress
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import address_groups, if_match, limits, listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.network import addresses, revision
from nova0.controller.network.groups import network_of
from nova0.controller.numbers import whole

RESOURCE = Resource(
    name="security_group_rule",
    path="security-group-rules",
    title="Security group rule",
    table=SecurityGroupRuleRow,
    quota=100,
)
_PORT = {"type": ["integer", "null"], "minimum": -999_999_999, "maximum": 999_999_999}
_ID = {"type": ["string", "null"], "maxLength": 255}
ALLOWS = {
    "direction": {"enum": ["ingress", "egress"]},
    "ethertype": {"enum": ["IPv4", "IPv6", "ipv4", "ipv6", None]},
    "protocol": {"type": ["string", "integer", "null"], "maxLength": 40, "minimum": -1, "maximum": 999},
    "port_range_min": _PORT,
    "port_range_max": _PORT,
    "remote_ip_prefix": {"anyOf": [v.CIDR, {"enum": ["", None]}]},
    "remote_group_id": _ID,
    "remote_address_group_id": _ID,
    "description": listing.DESCRIBED["description"] | {"type": ["string", "null"]},
}
_CREATE = v.obj(listing.OWNED | {"security_group_id": listing.TEXT} | ALLOWS, ["security_group_id", "direction"])
_DEFAULTS = SecurityGroupRow.select(SecurityGroupRow.id).where(SecurityGroupRow.name == "default")
_FILTERS = {
    **listing.columns(SecurityGroupRuleRow, "security_group_id", "direction", "ethertype", "protocol"),
    **listing.columns(SecurityGroupRuleRow, "port_range_min", "port_range_max", "remote_ip_prefix", "remote_group_id"),
    "remote_address_group_id": SecurityGroupRuleRow.remote_address_group_id,
    "belongs_to_default_sg": listing.whether(SecurityGroupRuleRow.security_group_id.in_(_DEFAULTS)),
}
_NUMBERS = {
    "ah": 51, "dccp": 33, "egp": 8, "esp": 50, "gre": 47, "icmp": 1, "icmpv6": 58, "igmp": 2, "ipip": 4,
    "ipv6-encap": 41, "ipv6-frag": 44, "ipv6-icmp": 58, "ipv6-nonxt": 59, "ipv6-opts": 60, "ipv6-route": 43,
    "ospf": 89, "pgm": 113, "rsvp": 46, "sctp": 132, "tcp": 6, "udp": 17, "udplite": 136, "vrrp": 112,
}  # fmt: skip
_WITH_PORTS = {6, 17, 33, 132, 136}
_ICMP = {1, 58}
_OF_IPV6 = {41, 43, 44, 58, 59, 60}
_ALL_PORTS = ((0, 65535), (1, 65535))
_EVERYWHERE = ("0.0.0.0/0", "::/0")
Known = dict[tuple[Any, ...], str]  # what a rule allows -> its id


def view(row: SecurityGroupRuleRow) -> dict[str, Any]:
    return listing.common(row) | {
        "security_group_id": row.security_group_id,
        "direction": row.direction,
        "ethertype": row.ethertype,
        "protocol": row.protocol,
        "port_range_min": row.port_range_min,
        "port_range_max": row.port_range_max,
        "remote_ip_prefix": row.remote_ip_prefix,
        "remote_group_id": row.remote_group_id,
        "remote_address_group_id": row.remote_address_group_id,
        "normalized_cidr": row.remote_ip_prefix and network_of(row.remote_ip_prefix),
        "belongs_to_default_sg": False,
    }


@route(
    "GET",
    "/security-group-rules",
    needs="reader",
    query=listing.query(*_FILTERS, "normalized_cidr"),
    query_strict="2.1",
)
def index(request: Request) -> dict[str, Any]:
    selected, prefix = listing.visible(request, SecurityGroupRuleRow), SecurityGroupRuleRow.remote_ip_prefix

    def normalized(asked: list[str]) -> Any:
        written = selected.select(prefix).distinct().tuples()
        found = prefix.in_([one for (one,) in written if one and network_of(one) in asked])
        return found | prefix.is_null() if "" in asked else found

    def views(rows: list[SecurityGroupRuleRow]) -> list[dict[str, Any]]:
        defaults = {one.id for one in _DEFAULTS.where(SecurityGroupRow.id.in_({row.security_group_id for row in rows}))}
        return [view(row) | {"belongs_to_default_sg": row.security_group_id in defaults} for row in rows]

    return listing.page(request, "security_group_rules", selected, _FILTERS | {"normalized_cidr": normalized}, views)


@route("GET", "/security-group-rules/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    row = request.store.read(lambda: listing.get(request, SecurityGroupRuleRow, id, "Security group rule"))
    return {"security_group_rule": listing.only_fields(request, view(row))}


@route(
    "POST",
    "/security-group-rules",
    needs="member",
    success=201,
    takes=listing.body("security_group_rule", _CREATE, "security_group_rules"),
)
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "security_group_rule", _CREATE, "security_group_rules")

    def closure() -> tuple[list[str], list[dict[str, Any]]]:
        known: dict[str, Known] = {}
        rows = [_create(request, item, known) for item in items]
        for group_id in known:
            revision.group_changed(group_id)
        return revision.touch(revision.networks_using(known)), [view(row) for row in rows]

    affected, made = request.store.write(closure)
    listing.tell(request, affected)
    return listing.answer_created("security_group_rule", "security_group_rules", made, many)


def _create(request: Request, item: dict[str, Any], known: dict[str, Known]) -> SecurityGroupRuleRow:
    """`known`: what the rules of groups allow, read once for a request."""
    group = listing.get(request, SecurityGroupRow, item["security_group_id"], "Security group")
    for name in listing.OWNED:
        if item.get(name, group.project_id) != group.project_id:
            raise errors.BadRequest(
                f"{name}: a rule must belong to the project of its security group, {group.project_id}."
            )
    limits.check(RESOURCE, group.project_id)
    values = checked(item)
    if values["remote_group_id"]:
        listing.get(request, SecurityGroupRow, values["remote_group_id"], "Security group")
    if values["remote_address_group_id"]:
        address_groups.get(request, values["remote_address_group_id"])
    if group.id not in known:
        known[group.id] = _allowed_by(group.id)
    other = known[group.id].get(meaning(values))
    if other is not None:
        raise errors.Conflict(f"Security group rule already exists. Rule id is {other}.", "SecurityGroupRuleExists")
    row: SecurityGroupRuleRow = SecurityGroupRuleRow.create(
        security_group_id=group.id, project_id=group.project_id, **values
    )
    known[group.id][meaning(values)] = row.id
    return row


_MEANT = (
    *("direction", "ethertype", "remote_group_id", "remote_address_group_id"),
    *("protocol", "port_range_min", "port_range_max", "remote_ip_prefix"),
)


def _allowed_by(group_id: str) -> Known:
    table = SecurityGroupRuleRow
    rows: Any = table.select(table.id, *(getattr(table, column) for column in _MEANT)).where(
        table.security_group_id == group_id
    )
    return {meaning(values): values["id"] for values in rows.dicts()}


def meaning(rule: dict[str, Any]) -> tuple[Any, ...]:
    """What a rule allows, however it is written: a protocol by name or number, all ports or none, every address.
    Only IPv6 has number 58, and means it by "icmp", too."""
    *plain, protocol, low, high, prefix = (rule[column] for column in _MEANT)
    number = _number(protocol)
    ports = (None, None) if number in _WITH_PORTS and (low, high) in _ALL_PORTS else (low, high)
    network = network_of(prefix) if prefix else None
    return *plain, 1 if number == 58 else number, ports, None if network in _EVERYWHERE else network


def _number(protocol: str | None) -> int | None:
    """Of a protocol as a rule keeps it."""
    return None if protocol is None else _NUMBERS[protocol] if protocol in _NUMBERS else int(protocol)


def checked(item: dict[str, Any]) -> dict[str, Any]:
    """The rule as it is kept. ApiError 400 naming the field that does not fit the others."""
    ethertype = {"ipv4": "IPv4", "ipv6": "IPv6"}[(item.get("ethertype") or "IPv4").lower()]
    protocol = _protocol(item.get("protocol"))
    if _number(protocol) in _OF_IPV6 and ethertype == "IPv4":
        raise errors.BadRequest(
            f"Invalid ethertype {ethertype} for protocol {protocol}.", "SecurityGroupEthertypeConflictWithProtocol"
        )
    low, high = _ports(protocol, item.get("port_range_min"), item.get("port_range_max"))
    prefix, group = item.get("remote_ip_prefix"), item.get("remote_group_id")
    if sum(map(bool, (prefix, group, item.get("remote_address_group_id")))) > 1:
        raise errors.BadRequest(
            "Only one of remote_ip_prefix or remote_group_id or remote_address_group_id may be provided.",
            "SecurityGroupMultipleRemoteEntites",
        )
    if prefix:
        address = ipaddress.ip_interface(addresses.canonical("remote_ip_prefix", prefix))
        if f"IPv{address.version}" != ethertype:
            raise errors.BadRequest(
                f"Conflicting value ethertype {ethertype} for CIDR {prefix}: remote_ip_prefix is IPv{address.version}.",
                "SecurityGroupRuleParameterConflict",
            )
        prefix = str(address)
    return {
        "direction": item["direction"],
        "ethertype": ethertype,
        "protocol": protocol,
        "port_range_min": low,
        "port_range_max": high,
        "remote_ip_prefix": prefix or None,
        "remote_group_id": group or None,
        "remote_address_group_id": item.get("remote_address_group_id") or None,
        "description": item.get("description") or "",
    }


def _protocol(given: str | int | None) -> str | None:
    if given is None:
        return None
    text = str(given).lower()
    if text in ("any", "0", "-1"):
        return None
    if text in _NUMBERS:
        return text
    number = whole(text, most=255)
    if number is not None:
        return str(number)
    raise errors.BadRequest(
        f"protocol: {given} is not supported; use a name such as tcp, udp, icmp or a number from 0 to 255.",
        "SecurityGroupRuleInvalidProtocol",
    )


def _ports(protocol: str | None, low: Any, high: Any) -> tuple[int | None, int | None]:
    if low is None and high is None:
        return None, None
    if _number(protocol) in _ICMP:
        return _icmp(low, high)
    for name, value in (("port_range_min", low), ("port_range_max", high)):
        if value is not None and not 0 <= value <= 65535:
            raise errors.BadRequest(f"{name}: Invalid value for port {value}", "SecurityGroupInvalidPortValue")
    if protocol is None:
        raise errors.BadRequest(
            "port_range_min: a port range requires a protocol.", "SecurityGroupProtocolRequiredWithPorts"
        )
    if _number(protocol) not in _WITH_PORTS:
        raise errors.BadRequest(
            f"port_range_min: protocol {protocol} has no ports.", "SecurityGroupInvalidProtocolForPort"
        )
    if 0 in (low, high) and (low, high) not in _ALL_PORTS:
        raise errors.BadRequest("port_range_min: Invalid value for port 0", "SecurityGroupInvalidPortValue")
    if low is None or high is None or low > high:
        raise errors.BadRequest(
            f"For TCP/UDP protocols, port_range_min must be <= port_range_max; got {low} and {high}.",
            "SecurityGroupInvalidPortRange",
        )
    return low, high


def _icmp(kind: int | None, code: int | None) -> tuple[int, int | None]:
    """Type and code, which stand where other protocols have ports."""
    for what, name, value in (("type", "port_range_min", kind), ("code", "port_range_max", code)):
        if value is not None and not 0 <= value <= 255:
            raise errors.BadRequest(
                f"{name}: Invalid value for ICMP {what} {value}. It must be 0 to 255.", "SecurityGroupInvalidIcmpValue"
            )
    if kind is None:
        raise errors.BadRequest(
            f"port_range_min: ICMP code (port-range-max) {code} is provided but ICMP type (port-range-min) is missing.",
            "SecurityGroupMissingIcmpType",
        )
    return kind, code


@route("DELETE", "/security-group-rules/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> list[str]:
        row = listing.get(request, SecurityGroupRuleRow, id, "Security group rule")
        if_match.check(request, row)
        row.delete_instance()
        revision.group_changed(row.security_group_id)
        return revision.touch(revision.networks_using([row.security_group_id]))

    listing.tell(request, request.store.write(closure))
