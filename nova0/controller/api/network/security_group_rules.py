"""Rules of security groups. Each change is reported to every host that has a port it concerns."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.network import if_match, listing
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.formats import validation as v
from nova0.controller.network import resources
from nova0.controller.network.groups import network_of
from nova0.controller.network.service import security_group_rules as service

RESOURCE = resources.SECURITY_GROUP_RULE
_PORT = {"type": ["integer", "null"], "minimum": -999_999_999, "maximum": 999_999_999}
_ID = {"type": ["string", "null"], "maxLength": 255}
ALLOWS = {
    "direction": {"enum": ["ingress", "egress"]},
    "ethertype": {"enum": ["IPv4", "IPv6", "ipv4", "ipv6", "IPV4", "IPV6", None]},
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


def _views(rows: list[SecurityGroupRuleRow]) -> list[dict[str, Any]]:
    """Return the views of rules. The caller must be in a transaction."""
    defaults = {one.id for one in _DEFAULTS.where(SecurityGroupRow.id.in_({row.security_group_id for row in rows}))}
    return [view(row, row.security_group_id in defaults) for row in rows]


def view(row: SecurityGroupRuleRow, in_default_group: bool) -> dict[str, Any]:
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
        "belongs_to_default_sg": in_default_group,
    }


@route(
    "GET",
    "/security-group-rules",
    needs="reader",
    query=listing.query(*_FILTERS, "normalized_cidr"),
    query_strict="2.1",
)
def index(request: Request) -> dict[str, Any]:
    selected, prefix = service.visible(request), SecurityGroupRuleRow.remote_ip_prefix

    def normalized(asked: list[str]) -> Any:
        written = selected.select(prefix).distinct().tuples()
        found = prefix.in_([one for (one,) in written if one and network_of(one) in asked])
        return found | prefix.is_null() if "" in asked else found

    return listing.page(request, "security_group_rules", selected, _FILTERS | {"normalized_cidr": normalized}, _views)


@route(
    "GET", "/security-group-rules/<id>", needs="reader", query=listing.FIELDS, returns={"security_group_rule": object}
)
def show(request: Request, id: str) -> dict[str, Any]:
    row = service.get(request, id)
    return {"security_group_rule": listing.only_fields(request, request.store.read(lambda: _views([row]))[0])}


@route(
    "POST",
    "/security-group-rules",
    needs="member",
    success=201,
    takes=listing.body("security_group_rule", _CREATE, "security_group_rules"),
)
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "security_group_rule", _CREATE, "security_group_rules")

    created = service.create(request, *(listing.parse(service.RuleSpec, item) for item in items))
    views = request.store.read(lambda: _views(created))
    return listing.answer_created("security_group_rule", "security_group_rules", views, many)


@route("DELETE", "/security-group-rules/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id, precondition=if_match.of(request))
