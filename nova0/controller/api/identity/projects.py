"""Projects, which may lie in one another, and their tags. A domain is a project, too: one with `is_domain`."""

from __future__ import annotations

from typing import Any
from urllib.parse import quote

from peewee import fn

from nova0.controller import errors
from nova0.controller.api.http import connections
from nova0.controller.api.identity import domains
from nova0.controller.api.identity.bodies import IMMUTABLE, parse
from nova0.controller.api.identity.listing import (
    DESCRIPTION,
    REFERENCE,
    TEXT,
    filters,
    flag,
    page,
)
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import DomainRow, ProjectRow
from nova0.controller.db.sql.joined import TAG_FILTERS
from nova0.controller.db.sql.pages import all_of
from nova0.controller.formats import validation as v
from nova0.controller.identity.service import projects as service

_FIELDS = {
    "name": {"type": "string", "minLength": 1, "maxLength": 64, "pattern": v.VISIBLE},
    "description": DESCRIPTION,
    "enabled": {"type": "boolean"},
    "domain_id": REFERENCE,
    "parent_id": REFERENCE,
    "is_domain": {"type": "boolean"},
    "options": IMMUTABLE,
    "tags": service.TAGS,
}
_CREATE = v.wrapped("project", _FIELDS, ["name"], extra=True)
_UPDATE = v.wrapped("project", _FIELDS, extra=True)
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}
_PROJECT_RESPONSE = {
    "project": {
        "id": object,
        "name": object,
        "domain_id": object,
        "parent_id": object,
        "is_domain": object,
        "description": object,
        "enabled": object,
        "tags": object,
        "options": object,
        "links": {"self": str},
    }
}


def view(request: Request, row: ProjectRow | DomainRow) -> dict[str, Any]:
    return {
        **row.extra,
        "id": row.id,
        "name": row.name,
        **service.position(row),
        "description": row.description,
        "enabled": row.enabled,
        "tags": row.tags,
        "options": row.options,
        "links": {"self": f"{request.prefix}/projects/{row.id}"},
    }


@route(
    "GET",
    "/projects",
    needs="reader",
    query=filters("name", "domain_id", "enabled", "parent_id", "is_domain") | {name: TEXT for name in TAG_FILTERS},
    returns=_LINKS_RESPONSE,
)
def index(request: Request) -> dict[str, Any]:
    visible = service.visible(request)
    asked = {name: set(request.query.values.pop(name, [""])[-1].split(",")) - {""} for name in TAG_FILTERS}
    tagged = [ProjectRow.tags.tag_filter(name, tags) for name, tags in asked.items() if tags]
    if flag(request, "is_domain") and tagged:
        raise errors.BadRequest("is_domain: domains cannot be filtered by tags.")
    if flag(request, "is_domain"):
        return page(request, "projects", domains.selected(request), view)
    parent_id = fn.COALESCE(ProjectRow.parent_id, ProjectRow.domain_id)
    return page(request, "projects", visible.where(all_of(tagged)), view, parent_id=parent_id)


_FAMILY = ("parents_as_ids", "parents_as_list", "subtree_as_ids", "subtree_as_list")


@route(
    "GET", "/projects/<project_id>", needs="any", query={name: TEXT for name in _FAMILY}, returns={"project": object}
)
def show(request: Request, project_id: str) -> dict[str, Any]:
    """The lists have only those on which the caller has a role, as Keystone's."""
    parents, subtree = _detail(request, "parents"), _detail(request, "subtree")
    found = service.get(request, project_id, parents=parents, subtree=subtree)
    shown = view(request, found.project)
    if parents == "ids":
        shown["parents"] = None
        for id in reversed(found.parent_ids):
            shown["parents"] = {id: shown["parents"]}
    elif parents:
        shown["parents"] = [{"project": view(request, row)} for row in found.parents]
    if subtree == "ids":
        shown["subtree"] = _nested(found.project.id, found.subtree_ids)
    elif subtree:
        shown["subtree"] = [{"project": view(request, row)} for row in found.subtree]
    return {"project": shown}


def _detail(request: Request, relatives: str) -> service.Detail:
    as_ids, as_list = flag(request, f"{relatives}_as_ids"), flag(request, f"{relatives}_as_list")
    if as_ids and as_list:
        raise errors.BadRequest(f"Use either {relatives}_as_ids or {relatives}_as_list, not both.")
    return "ids" if as_ids else "rows" if as_list else None


def _nested(top: str, parents: dict[str, str | None]) -> dict[str, Any] | None:
    children: dict[str, list[str]] = {}
    for id, parent in parents.items():
        children.setdefault(parent or top, []).append(id)

    def inside(id: str) -> dict[str, Any] | None:
        return {child: inside(child) for child in children.get(id, ())} or None

    return inside(top)


@route("POST", "/projects", needs="manager", success=201, body=_CREATE, returns=_PROJECT_RESPONSE)
def create(request: Request) -> dict[str, Any]:
    wanted = parse(service.ProjectAttributes, request.body["project"])
    return {"project": view(request, service.create(request, wanted))}


@route("PATCH", "/projects/<project_id>", needs="manager", body=_UPDATE, returns=_PROJECT_RESPONSE)
def update(request: Request, project_id: str) -> dict[str, Any]:
    wanted = parse(service.ProjectAttributes, request.body["project"])
    return {"project": view(request, service.update(request, project_id, wanted))}


@route("DELETE", "/projects/<project_id>", needs="manager", success=204)
def delete(request: Request, project_id: str) -> None:
    def sleep(seconds: float) -> bool:
        try:
            connections.of(request.environ).wait(None, seconds)
        except connections.GaveWay:
            return False
        return True

    service.delete(request, project_id, sleep=sleep)


@route("GET", "/projects/<project_id>/tags", needs="any", returns={"tags": object})
def list_tags(request: Request, project_id: str) -> dict[str, Any]:
    return {"tags": service.list_tags(request, project_id)}


@route(
    "PUT",
    "/projects/<project_id>/tags",
    needs="manager",
    body=v.obj({"tags": service.TAGS}, ["tags"]),
    returns={"tags": list},
)
def replace_tags(request: Request, project_id: str) -> dict[str, Any]:
    return {"tags": service.replace_tags(request, project_id, request.body["tags"])}


@route("DELETE", "/projects/<project_id>/tags", needs="manager", success=204)
def clear_tags(request: Request, project_id: str) -> None:
    service.clear_tags(request, project_id)


@route("GET", "/projects/<project_id>/tags/<tag>", needs="any", success=204)
def has_tag(request: Request, project_id: str, tag: str) -> None:
    service.check_tag(request, project_id, tag)


@route("PUT", "/projects/<project_id>/tags/<tag>", needs="manager", success=201, returns=None)
def add_tag(request: Request, project_id: str, tag: str) -> Answer:
    service.add_tag(request, project_id, tag)
    return Answer(None, headers={"Location": f"{request.prefix}/projects/{project_id}/tags/{quote(tag)}"})


@route("DELETE", "/projects/<project_id>/tags/<tag>", needs="manager", success=204)
def remove_tag(request: Request, project_id: str, tag: str) -> None:
    service.remove_tag(request, project_id, tag)
