"""The rules that new security groups start with, in all projects. Groups that are there keep theirs."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import listing
from nova0.controller.api.network import security_group_rules as rules
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import DefaultRuleRow
from nova0.controller.network import groups

RESOURCE = Resource(
    name="default_security_group_rule",
    path="default-security-group-rules",
    title="Default security group rule",
    extensions={"security-groups-default-rules": ("Default rules for security groups", "Initial rules of new groups.")},
)
MOST = 50  # half of the rules that a project may have
_USES = {"used_in_default_sg": False, "used_in_non_default_sg": True}
_CREATE = v.obj(
    rules.ALLOWS
    | dict.fromkeys(_USES, TRUTH)
    | {
        "remote_group_id": v.missing(f"default rules with a remote group other than {groups.PARENT}", groups.PARENT),
        "remote_address_group_id": v.missing("default rules with a remote address group"),
    },
    ["direction"],
)
_COLUMNS = (*groups.COPIED, "remote_group_id", *_USES)
_FILTERS = listing.columns(DefaultRuleRow, *_COLUMNS) | {"remote_address_group_id": None}


def view(row: DefaultRuleRow) -> dict[str, Any]:
    return {name: getattr(row, name) for name in ("id", *_COLUMNS)} | {"remote_address_group_id": None}


def _get(id: str) -> DefaultRuleRow:
    row = DefaultRuleRow.one("id", id)
    if row is None:
        raise errors.NotFound.of(RESOURCE.title, id, "DefaultSecurityGroupRuleNotFound")
    return row


@route("GET", "/default-security-group-rules", needs="reader", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    selected = DefaultRuleRow.select()
    return listing.page(request, "default_security_group_rules", selected, _FILTERS, lambda rows: map(view, rows))


@route("GET", "/default-security-group-rules/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"default_security_group_rule": listing.only_fields(request, view(request.store.read(lambda: _get(id))))}


@route("POST", "/default-security-group-rules", needs="admin", success=201, takes=listing.body(RESOURCE.name, _CREATE))
def create(request: Request) -> dict[str, Any]:
    [item], _ = listing.wanted(request, RESOURCE.name, _CREATE)
    uses = {name: item.get(name, usual) for name, usual in _USES.items()}
    values = rules.checked(item)

    def closure() -> DefaultRuleRow:
        others = [view(row) for row in DefaultRuleRow.select()]
        for other in others:
            if rules.meaning(other) == rules.meaning(values) and any(uses[name] and other[name] for name in uses):
                message = f"Default security group rule already exists. Rule id is {other['id']}."
                raise errors.Conflict(message, "DefaultSecurityGroupRuleExists")
        if len(others) >= MOST:
            raise errors.Conflict(f"The limit of {MOST} default rules has been reached.", "OverQuota")
        return DefaultRuleRow.create(**{name: (values | uses)[name] for name in _COLUMNS})

    return {"default_security_group_rule": view(request.store.write(closure))}


@route("DELETE", "/default-security-group-rules/<id>", needs="admin", success=204)
def delete(request: Request, id: str) -> None:
    request.store.write(lambda: _get(id).delete_instance())
