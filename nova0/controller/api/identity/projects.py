"""Projects and their tags. A project's member may look at it; the rest is for admins."""

from __future__ import annotations

import time
import uuid
from contextlib import suppress
from typing import Any
from urllib.parse import quote

import peewee

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.http import connections
from nova0.controller.api.identity import attributes, domains
from nova0.controller.api.identity.listing import DESCRIPTION, REFERENCE, TEXT, collection, filters, matching, narrowed
from nova0.controller.api.identity.rows import found
from nova0.controller.api.network import resources
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.sql.joined import TAG_FILTERS
from nova0.controller.identity import removal
from nova0.objects.states import TaskState

SERVERS_GONE_S = 10.0

_FIELDS = {
    "name": {"type": "string", "minLength": 1, "maxLength": 64, "pattern": v.VISIBLE},
    "description": DESCRIPTION,
    "enabled": {"type": "boolean"},
    "domain_id": REFERENCE,
    "parent_id": REFERENCE,
    "is_domain": v.missing("projects that are domains", False),
    "options": attributes.IMMUTABLE,
    "tags": domains.TAGS,
}
_CREATE = v.wrapped("project", _FIELDS, ["name"], extra=True)
_UPDATE = v.wrapped("project", _FIELDS, extra=True)


def view(request: Request, row: ProjectRow) -> dict[str, Any]:
    return {
        **row.extra,
        "id": row.id,
        "name": row.name,
        "domain_id": row.domain_id,
        "parent_id": row.domain_id,
        "is_domain": False,
        "description": row.description,
        "enabled": row.enabled,
        "tags": row.tags,
        "options": row.options,
        "links": {"self": f"{request.prefix}/projects/{row.id}"},
    }


def get(project_id: str) -> ProjectRow:
    """Inside a store closure; ApiError 404."""
    return found(ProjectRow, project_id, "project")


@route(
    "GET",
    "/projects",
    needs="admin",
    query=filters("name", "domain_id", "enabled", "parent_id", "is_domain") | {name: TEXT for name in TAG_FILTERS},
)
def index(request: Request) -> dict[str, Any]:
    asked = {name: set(request.query.values.pop(name, [""])[-1].split(",")) - {""} for name in TAG_FILTERS}
    rows = narrowed(
        request, ProjectRow, *(ProjectRow.tags.tag_filter(name, tags) for name, tags in asked.items() if tags)
    )
    return collection(request, "projects", matching(request, [view(request, row) for row in rows]))


_FAMILY = ("parents_as_ids", "parents_as_list", "subtree_as_ids", "subtree_as_list")


@route("GET", "/projects/<project_id>", needs="any", query={name: TEXT for name in _FAMILY})
def show(request: Request, project_id: str) -> dict[str, Any]:
    """Projects have no projects in them, so above one is its domain, and below it nothing."""
    for family in ("parents", "subtree"):
        if f"{family}_as_ids" in request.query and f"{family}_as_list" in request.query:
            raise errors.BadRequest(f"Use either {family}_as_ids or {family}_as_list, not both.")
    shown = _shown(request, project_id)
    if "parents_as_ids" in request.query:
        shown["parents"] = {shown["domain_id"]: None}
    if "parents_as_list" in request.query:
        shown["parents"] = []  # of projects alone
    if "subtree_as_ids" in request.query:
        shown["subtree"] = None
    if "subtree_as_list" in request.query:
        shown["subtree"] = []
    return {"project": shown}


def _shown(request: Request, project_id: str) -> dict[str, Any]:
    if not request.context.is_admin and project_id != request.context.project_id:
        raise errors.Forbidden("You are not authorized to perform the requested action: identity:get_project.")
    return view(request, request.store.read(lambda: get(project_id)))


@route("POST", "/projects", needs="admin", success=201, body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    wanted = request.body["project"]
    domain_id = wanted.get("domain_id") or request.who.user_domain[0]
    parent = wanted.get("parent_id")
    if parent not in (None, domain_id):
        raise errors.BadRequest(f"parent_id {parent}: projects inside projects are not offered; leave it out.")

    def closure() -> ProjectRow:
        domains.get(domain_id)
        row = ProjectRow(
            id=uuid.uuid4().hex,
            name=wanted["name"],
            domain_id=domain_id,
            description=wanted.get("description") or "",
            enabled=wanted.get("enabled", True),
            tags=wanted.get("tags", []),
        )
        attributes.take(row, "project", wanted, _FIELDS)
        try:
            row.save(force_insert=True)
            return row
        except peewee.IntegrityError:
            raise _taken(wanted["name"]) from None

    return {"project": view(request, request.store.write(closure))}


@route("PATCH", "/projects/<project_id>", needs="admin", body=_UPDATE)
def update(request: Request, project_id: str) -> dict[str, Any]:
    wanted = request.body["project"]

    def closure() -> ProjectRow:
        row = get(project_id)
        attributes.may_change(row, "project", wanted)
        if wanted.get("domain_id", row.domain_id) != row.domain_id:
            raise errors.BadRequest("domain_id of a project can't be changed.")
        if wanted.get("parent_id", row.domain_id) != row.domain_id:
            raise errors.Forbidden("parent_id of a project can't be changed.")
        for key in ("name", "description", "enabled", "tags"):
            if wanted.get(key) is not None:
                setattr(row, key, wanted[key])
        attributes.take(row, "project", wanted, _FIELDS)
        try:
            row.save()
        except peewee.IntegrityError:
            raise _taken(wanted["name"]) from None
        return row

    return {"project": view(request, request.store.write(closure))}


@route("DELETE", "/projects/<project_id>", needs="admin", success=204)
def delete(request: Request, project_id: str) -> None:
    def closure() -> None:
        attributes.may_delete(get(project_id), "project")
        try:
            removal.project(project_id, resources.tables())
        except removal.StillUsed as left:
            raise errors.Conflict(str(left)) from None

    # Clients delete a project right after its servers.
    going = InstanceRow.select().where(
        InstanceRow.project_id == project_id, InstanceRow.task_state == TaskState.DELETING
    )
    until = time.monotonic() + SERVERS_GONE_S
    with suppress(connections.GaveWay):
        while request.store.read(going.exists) and time.monotonic() < until:
            connections.of(request.environ).wait(None, 0.2)
    request.store.write(closure)


def _change_tags(request: Request, project_id: str, change: Any) -> list[str]:
    def closure() -> list[str]:
        row = get(project_id)
        attributes.may_change(row, "project", {"tags": None})
        row.tags = list(dict.fromkeys(change(list(row.tags))))
        v.check(domains.TAGS, row.tags)
        row.save()
        return row.tags

    return request.store.write(closure)


@route("GET", "/projects/<project_id>/tags", needs="any")
def list_tags(request: Request, project_id: str) -> dict[str, Any]:
    return {"tags": _shown(request, project_id)["tags"]}


@route("PUT", "/projects/<project_id>/tags", needs="admin", body=v.obj({"tags": domains.TAGS}, ["tags"]))
def replace_tags(request: Request, project_id: str) -> dict[str, Any]:
    return {"tags": _change_tags(request, project_id, lambda _: request.body["tags"])}


@route("DELETE", "/projects/<project_id>/tags", needs="admin", success=204)
def clear_tags(request: Request, project_id: str) -> None:
    _change_tags(request, project_id, lambda _: [])


@route("GET", "/projects/<project_id>/tags/<tag>", needs="any", success=204)
def has_tag(request: Request, project_id: str, tag: str) -> None:
    if tag not in _shown(request, project_id)["tags"]:
        raise errors.ApiError(404, f"Could not find project tag: {tag}.")


@route("PUT", "/projects/<project_id>/tags/<tag>", needs="admin", success=201)
def add_tag(request: Request, project_id: str, tag: str) -> Answer:
    v.check(domains.TAGS, [tag])
    _change_tags(request, project_id, lambda tags: [*tags, tag])
    return Answer(None, headers={"Location": f"{request.prefix}/projects/{project_id}/tags/{quote(tag)}"})


@route("DELETE", "/projects/<project_id>/tags/<tag>", needs="admin", success=204)
def remove_tag(request: Request, project_id: str, tag: str) -> None:
    def change(tags: list[str]) -> list[str]:
        if tag not in tags:
            raise errors.ApiError(404, f"Could not find project tag: {tag}.")
        return [one for one in tags if one != tag]

    _change_tags(request, project_id, change)


def _taken(name: str) -> errors.ApiError:
    return errors.Conflict(
        "Conflict occurred attempting to store project - it is not permitted to have two projects "
        f"within a domain with the same name: {name}."
    )
