"""Security groups: what may reach a port and what it may reach. Closed to the outside until a rule opens it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from nova0.controller.api.network import if_match, listing
from nova0.controller.api.network.security_group_rules import view as rule_view
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.formats import validation as v
from nova0.controller.network import resources
from nova0.controller.network.service import security_groups as service

RESOURCE = replace(
    resources.SECURITY_GROUP,
    extensions={
        "security-group": ("security-group", "Security groups."),
        "security-groups-normalized-cidr": ("Normalized CIDR of rules", "A rule shows its remote network address."),
        "security-groups-rules-belongs-to-default-sg": ("Default group rules", "Marks the rules of default groups."),
        "stateful-security-group": ("Stateful security group", "Security groups can be stateful or stateless."),
    },
)
_FIELDS = {
    "name": listing.DESCRIBED["name"],
    "description": listing.DESCRIBED["description"],
    "stateful": TRUTH,
}
_CREATE = v.obj(_FIELDS | listing.OWNED)
_UPDATE = v.obj(_FIELDS)


def view(row: SecurityGroupRow, rules: list[SecurityGroupRuleRow]) -> dict[str, Any]:
    return listing.common(row) | {
        "stateful": row.stateful,
        "shared": False,
        "security_group_rules": [rule_view(rule, row.name == "default") for rule in rules],
    }


@route("GET", "/security-groups", needs="reader", query=listing.query("stateful", "shared"), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    service.ensure_defaults(request, *request.query.all("project_id"), *request.query.all("tenant_id"))

    def views(rows: list[SecurityGroupRow]) -> list[dict[str, Any]]:
        theirs = SecurityGroupRuleRow.security_group_id.in_([row.id for row in rows])
        rules: dict[str, list[SecurityGroupRuleRow]] = {}
        for rule in SecurityGroupRuleRow.select().where(theirs).order_by(SecurityGroupRuleRow.created_at):
            rules.setdefault(rule.security_group_id, []).append(rule)
        return [view(row, rules.get(row.id, [])) for row in rows]

    attributes = {"stateful": SecurityGroupRow.stateful, "shared": False}
    return listing.page(request, "security_groups", service.visible(request), attributes, views)


@route("GET", "/security-groups/<id>", needs="reader", query=listing.FIELDS, returns={"security_group": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"security_group": listing.only_fields(request, view(*service.get(request, id)))}


@route(
    "POST",
    "/security-groups",
    needs="member",
    success=201,
    takes=listing.body("security_group", _CREATE, "security_groups"),
)
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "security_group", _CREATE, "security_groups")

    created = service.create(request, *(listing.parse(service.SecurityGroupSpec, item) for item in items))
    return listing.answer_created("security_group", "security_groups", [view(*one) for one in created], many)


@route(
    "PUT",
    "/security-groups/<id>",
    needs="member",
    takes=listing.body("security_group", _UPDATE),
    returns={"security_group": object},
)
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "security_group", _UPDATE, fixed=_CREATE)

    changes = listing.parse(service.SecurityGroupChanges, item)
    return {"security_group": view(*service.update(request, id, changes, precondition=if_match.of(request)))}


@route("DELETE", "/security-groups/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id, precondition=if_match.of(request))
