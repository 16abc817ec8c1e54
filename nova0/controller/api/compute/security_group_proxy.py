"""Security groups through compute, to 2.35: the network service's own, in the words of Nova's older clients. Only rules
for what comes in are shown and made here."""

from __future__ import annotations

from typing import Any

from nova0.controller.api import paging
from nova0.controller.api.compute.network_errors import compute_statuses
from nova0.controller.api.compute.views.security_group import rule_view, views
from nova0.controller.api.network import if_match
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import SecurityGroupRow
from nova0.controller.formats import validation as v
from nova0.controller.network.service import security_group_rules as rules
from nova0.controller.network.service import security_groups
from nova0.controller.numbers import signed

_GROUPS, _RULES, _LAST = "/os-security-groups", "/os-security-group-rules", "2.35"
_NUMBER = {"type": "string", "pattern": "[0-9]{1,9}", "maxLength": 9}
_PORT = {"type": ["integer", "string", "null"], "minimum": -1, "maximum": 65535, "pattern": "-1|[0-9]+", "maxLength": 5}
_GROUP = {"name": v.NAME | {"pattern": v.VISIBLE}, "description": v.TEXT}
_PROTOCOL = v.obj({"protocol": v.or_null({"type": "string", "maxLength": 40})})
_RULE = {
    "parent_group_id": v.UUID,
    "ip_protocol": v.or_null(v.TEXT),
    "from_port": _PORT,
    "to_port": _PORT,
    "cidr": {"anyOf": [v.CIDR, {"enum": ["", None]}]},
    "group_id": v.or_null(v.TEXT),
}
_SECURITY_GROUP_RULE_RESPONSE = {
    "security_group_rule": {
        "id": object,
        "parent_group_id": object,
        "ip_protocol": object,
        "from_port": object,
        "to_port": object,
        "ip_range": (dict, {"cidr": object}),
        "group": ({"name": object, "tenant_id": object}, dict),
    }
}


def _shown(request: Request, id: str) -> dict[str, Any]:
    return {"security_group": request.store.read(lambda: views([security_groups.find(request, id)]))[0]}


@route(
    "GET",
    _GROUPS,
    until=_LAST,
    query={"all_tenants": v.TEXT, "limit": _NUMBER, "offset": _NUMBER},
    returns={"security_groups": object},
)
def index(request: Request) -> dict[str, Any]:
    security_groups.ensure_defaults(request, *request.query.all("project_id"), *request.query.all("tenant_id"))
    table, limit, offset = SecurityGroupRow, paging.limit_of(request.query), int(request.query.get("offset") or 0)
    selected = table.select().order_by(table.project_id, table.name, table.id).offset(offset).limit(limit)
    if not (request.context.is_admin and "all_tenants" in request.query):
        selected = selected.where(table.project_id == request.context.project_id)
    return {"security_groups": request.store.read(lambda: views(list(selected.clone())))}


@route("GET", f"{_GROUPS}/<id>", until=_LAST, returns={"security_group": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return _shown(request, id)


@route(
    "POST",
    _GROUPS,
    needs="member",
    until=_LAST,
    body=v.wrapped("security_group", _GROUP, ["name"], extra=True),
    returns={"security_group": object},
)
def create(request: Request) -> dict[str, Any]:
    spec = security_groups.SecurityGroupSpec(**v.known(request.body["security_group"], _GROUP))
    with compute_statuses():
        [group] = security_groups.create(request, spec)
    return _shown(request, group.row.id)


@route(
    "PUT",
    f"{_GROUPS}/<id>",
    needs="member",
    until=_LAST,
    body=v.wrapped("security_group", _GROUP, extra=True),
    returns={"security_group": object},
)
def update(request: Request, id: str) -> dict[str, Any]:
    changes = security_groups.SecurityGroupChanges(**v.known(request.body["security_group"], _GROUP))
    with compute_statuses():
        security_groups.update(request, id, changes, precondition=if_match.of(request))
    return _shown(request, id)


@route("DELETE", f"{_GROUPS}/<id>", needs="member", until=_LAST, success=202)
def delete(request: Request, id: str) -> None:
    with compute_statuses():
        security_groups.delete(request, id, precondition=if_match.of(request))


@route(
    "POST",
    _RULES,
    needs="member",
    until=_LAST,
    body=v.wrapped("security_group_rule", _RULE, ["parent_group_id"]),
    returns=_SECURITY_GROUP_RULE_RESPONSE,
)
def create_rule(request: Request) -> dict[str, Any]:
    """A port of -1 is any."""
    wanted = request.body["security_group_rule"]
    low, high = (signed(str(wanted.get(name))) for name in ("from_port", "to_port"))
    group, cidr = wanted.get("group_id") or None, wanted.get("cidr")
    rule = rules.RuleSpec(
        security_group_id=wanted["parent_group_id"],
        direction="ingress",
        ethertype="IPv6" if ":" in (cidr or "") else "IPv4",
        protocol=wanted.get("ip_protocol"),
        port_range_min=None if low == -1 else low,
        port_range_max=None if high == -1 else high,
        remote_ip_prefix=None if group else cidr or "0.0.0.0/0",
        remote_group_id=group,
    )
    v.check(_PROTOCOL, {"protocol": rule.protocol})
    with compute_statuses():
        [created] = rules.create(request, rule)
    remotes = request.store.read(lambda: {row.id: row for row in SecurityGroupRow.where("id = ?", group or "")})
    return {"security_group_rule": rule_view(created, remotes)}


@route("DELETE", f"{_RULES}/<id>", needs="member", until=_LAST, success=202)
def delete_rule(request: Request, id: str) -> None:
    with compute_statuses():
        rules.delete(request, id, precondition=if_match.of(request))
