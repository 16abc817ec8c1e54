"""Adds an inbound rule that applies to one server. The Network API lists and deletes it like any other rule."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network.service import security_group_rules
from nova0.controller.network.service.rule_checks import RuleAttributes

_PORT = v.or_null({"type": "integer", "minimum": 1, "maximum": 65535})
_RULE = {
    "protocol": {"enum": ["tcp", "udp", "icmp"]},
    "port_range_min": _PORT,
    "port_range_max": _PORT,
    "remote_ip_prefix": v.CIDR,
}


@route(
    "POST",
    "/servers/<server_id>/firewall-rules",
    needs="member",
    success=201,
    also=(409,),
    body=v.wrapped("rule", _RULE, ["protocol", "remote_ip_prefix"]),
    returns={"rule": {"id": str, "security_group_id": str}},
)
def create(request: Request, server_id: str) -> dict[str, Any]:
    rule = request.body["rule"]
    ethertype = "IPv6" if ":" in rule["remote_ip_prefix"] else "IPv4"
    attributes = RuleAttributes(direction="ingress", ethertype=ethertype, **rule)
    row = security_group_rules.create_for_server(request, server_id, attributes)
    return {"rule": {"id": row.id, "security_group_id": row.security_group_id}}
