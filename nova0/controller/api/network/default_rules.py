"""The rules that new security groups start with, in all projects. Groups that are there keep theirs."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.network import listing
from nova0.controller.api.network import security_group_rules as rules
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import DefaultRuleRow
from nova0.controller.formats import validation as v
from nova0.controller.network import groups
from nova0.controller.network.service import default_rules as service

RESOURCE = Resource(
    name="default_security_group_rule",
    path="default-security-group-rules",
    title="Default security group rule",
    extensions={"security-groups-default-rules": ("Default rules for security groups", "Initial rules of new groups.")},
)
_CREATE = v.obj(
    rules.ALLOWS
    | dict.fromkeys(service.USES, TRUTH)
    | {
        "remote_group_id": v.missing(f"default rules with a remote group other than {groups.PARENT}", groups.PARENT),
        "remote_address_group_id": v.missing("default rules with a remote address group"),
    },
    ["direction"],
)
_FILTERS = listing.columns(DefaultRuleRow, *service.COLUMNS) | {"remote_address_group_id": None}
_DEFAULT_SECURITY_GROUP_RULE_RESPONSE = {"default_security_group_rule": {"remote_address_group_id": None}}


def view(row: DefaultRuleRow) -> dict[str, Any]:
    return {name: getattr(row, name) for name in ("id", *service.COLUMNS)} | {"remote_address_group_id": None}


@route("GET", "/default-security-group-rules", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = service.visible(request)
    return listing.page(request, "default_security_group_rules", selected, _FILTERS, lambda rows: map(view, rows))


@route(
    "GET",
    "/default-security-group-rules/<id>",
    needs="reader",
    query=listing.FIELDS,
    returns={"default_security_group_rule": object},
)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"default_security_group_rule": listing.only_fields(request, view(service.get(request, id)))}


@route(
    "POST",
    "/default-security-group-rules",
    needs="admin",
    success=201,
    takes=listing.body(RESOURCE.name, _CREATE),
    returns=_DEFAULT_SECURITY_GROUP_RULE_RESPONSE,
)
def create(request: Request) -> dict[str, Any]:
    [item], _ = listing.wanted(request, RESOURCE.name, _CREATE)
    return {"default_security_group_rule": view(service.create(request, listing.parse(service.DefaultRuleSpec, item)))}


@route("DELETE", "/default-security-group-rules/<id>", needs="admin", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id)
