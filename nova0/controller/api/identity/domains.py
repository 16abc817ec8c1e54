"""Domains: the outermost namespace of users and projects. An enabled one can't be deleted."""

from __future__ import annotations

import uuid
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.identity import access, attributes
from nova0.controller.api.identity.listing import DESCRIPTION, collection, filters, matching, narrowed
from nova0.controller.api.identity.rows import found, saved
from nova0.controller.api.network import resources
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import DomainRow, GroupRow, ProjectRow, RoleRow, UserRow
from nova0.controller.identity import login, removal

_TAG = {"type": "string", "minLength": 1, "maxLength": 255, "pattern": r"[^,/\x00-\x1f\x7f]*"}
TAGS = {"type": "array", "items": _TAG, "maxItems": 80, "uniqueItems": True}
_FIELDS = {
    "name": v.NAME | {"maxLength": 64, "pattern": v.VISIBLE},
    "description": DESCRIPTION,
    "enabled": {"type": "boolean"},
    "options": attributes.IMMUTABLE,
    "tags": TAGS,
}
_ID = {"type": ["string", "null"], "maxLength": 32, "pattern": "[0-9a-f]{32}"}
_CREATE = v.wrapped("domain", _FIELDS | {"explicit_domain_id": _ID}, ["name"], extra=True)
_UPDATE = v.wrapped("domain", _FIELDS, extra=True)


def view(request: Request, row: DomainRow) -> dict[str, Any]:
    return {
        **row.extra,
        "id": row.id,
        "name": row.name,
        "description": row.description,
        "enabled": row.enabled,
        "tags": row.tags,
        "options": row.options,
        "links": {"self": f"{request.prefix}/domains/{row.id}"},
    }


def get(domain_id: str) -> DomainRow:
    """Inside a store closure; ApiError 404."""
    return found(DomainRow, domain_id, "domain")


@route("GET", "/domains", needs="reader", query=filters("name", "enabled"))
def index(request: Request) -> dict[str, Any]:
    return collection(request, "domains", matching(request, [view(request, row) for row in listed(request)]))


def listed(request: Request) -> list[DomainRow]:
    """Those that the caller may see, by the query's name in any case."""
    own = access.listed_domain(request, "list_domains")
    if asked := request.query.get("name"):
        named = request.store.read(lambda: login.domain_named(asked))
        request.query.values["name"] = [named.name if named else asked]
    return [row for row in narrowed(request, DomainRow) if own in (None, row.id)]


@route("GET", "/domains/<domain_id>", needs="any")
def show(request: Request, domain_id: str) -> dict[str, Any]:
    if domain_id not in (request.who.user_domain[0], (request.who.project_domain or [None])[0]):
        access.require(request, "get_domain", domain_id)
    return {"domain": view(request, request.store.read(lambda: get(domain_id)))}


@route("POST", "/domains", needs="admin", success=201, body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    id = request.body["domain"].pop("explicit_domain_id", None)
    return {"domain": view(request, request.store.write(lambda: make(request.body["domain"], id)))}


@route("PATCH", "/domains/<domain_id>", needs="admin", body=_UPDATE)
def update(request: Request, domain_id: str) -> dict[str, Any]:
    return {"domain": view(request, request.store.write(lambda: change(get(domain_id), request.body["domain"])))}


@route("DELETE", "/domains/<domain_id>", needs="admin", success=204)
def delete(request: Request, domain_id: str) -> None:
    request.store.write(lambda: remove(get(domain_id)))


def make(wanted: dict[str, Any], id: str | None = None) -> DomainRow:
    """This and the next two: in a transaction. The API of projects does them, too."""
    if id and (DomainRow.one("id", id) or ProjectRow.one("id", id)):
        raise errors.Conflict(f"explicit_domain_id: a domain or project already has the ID {id}. Choose another ID.")
    return _saved(DomainRow(id=id or uuid.uuid4().hex), wanted, new=True)


def change(row: DomainRow, wanted: dict[str, Any]) -> DomainRow:
    attributes.may_change(row, "domain", wanted)
    if row.id == "default" and wanted.get("enabled") is False:
        raise errors.Forbidden("The default domain can't be disabled: every user of this cloud is in it.")
    return _saved(row, wanted, new=False)


def remove(row: DomainRow) -> None:
    attributes.may_delete(row, "domain")
    if row.enabled:
        raise errors.Forbidden("Cannot delete a domain that is enabled, please disable it first.")
    for table, remove_one in ((UserRow, removal.user), (GroupRow, removal.group), (RoleRow, removal.role)):
        for one in table.where("domain_id = ?", row.id):
            remove_one(one.id)
    for project in ProjectRow.where("domain_id = ?", row.id):
        remove_project(project)
    removal.grants(row.id)
    row.delete_instance()


def remove_project(row: ProjectRow) -> None:
    """In a transaction. ApiError 403, 409."""
    attributes.may_delete(row, "project")
    try:
        removal.project(row.id, resources.tables())
    except removal.StillUsed as left:
        raise errors.Conflict(str(left)) from None


def _saved(row: DomainRow, wanted: dict[str, Any], new: bool) -> DomainRow:
    for key in ("name", "description", "enabled", "tags"):
        if key in wanted:
            setattr(row, key, wanted[key])
    row.description = row.description or ""
    attributes.take(row, "domain", wanted, _FIELDS)
    return saved(row, "domain", row.name, new=new)
