"""Projects, which may lie in one another, and their tags. A domain is a project, too: one with `is_domain`."""

from __future__ import annotations

import time
import uuid
from collections.abc import Iterable
from contextlib import suppress
from typing import Any
from urllib.parse import quote

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.http import connections
from nova0.controller.api.identity import access, attributes, domains
from nova0.controller.api.identity.listing import (
    DESCRIPTION,
    REFERENCE,
    TEXT,
    collection,
    filters,
    flag,
    matching,
    narrowed,
)
from nova0.controller.api.identity.rows import found, saved
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.identity_tables import DomainRow, ProjectRow
from nova0.controller.db.sql.joined import TAG_FILTERS
from nova0.controller.identity import assignments
from nova0.controller.network.extensions import dns
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.states import TaskState

SERVERS_GONE_S = 10.0

_FIELDS = {
    "name": {"type": "string", "minLength": 1, "maxLength": 64, "pattern": v.VISIBLE},
    "description": DESCRIPTION,
    "enabled": {"type": "boolean"},
    "domain_id": REFERENCE,
    "parent_id": REFERENCE,
    "is_domain": {"type": "boolean"},
    "options": attributes.IMMUTABLE,
    "tags": domains.TAGS,
}
_PLACE = ("domain_id", "parent_id", "is_domain")
_CREATE = v.wrapped("project", _FIELDS, ["name"], extra=True)
_UPDATE = v.wrapped("project", _FIELDS, extra=True)


def view(request: Request, row: ProjectRow | DomainRow) -> dict[str, Any]:
    return {
        **row.extra,
        "id": row.id,
        "name": row.name,
        "domain_id": row.domain_id if isinstance(row, ProjectRow) else None,
        "parent_id": (row.parent_id or row.domain_id) if isinstance(row, ProjectRow) else None,
        "is_domain": isinstance(row, DomainRow),
        "description": row.description,
        "enabled": row.enabled,
        "tags": row.tags,
        "options": row.options,
        "links": {"self": f"{request.prefix}/projects/{row.id}"},
    }


def get(project_id: str) -> ProjectRow:
    """Inside a store closure; ApiError 404."""
    return found(ProjectRow, project_id, "project")


def with_a_role(user_id: str) -> list[ProjectRow]:
    """Inside a store closure: all on which the user has one, by name."""
    ids = assignments.targets(user_id, "project")
    return list(ProjectRow.select().where(ProjectRow.id.in_(ids)).order_by(ProjectRow.name))


def _reached(request: Request, action: str, id: str, role: str = "reader") -> ProjectRow | DomainRow:
    """Inside a store closure: see `access.reached`. A member sees its own; only an administrator changes a domain."""
    if role == "reader" and id == request.context.project_id:
        return get(id)
    if domain := DomainRow.one("id", id):
        access.require(request, action, id, role if role == "reader" else "admin")
        return domain
    return access.reached(request, action, ProjectRow, id, role)


@route(
    "GET",
    "/projects",
    needs="reader",
    query=filters("name", "domain_id", "enabled", "parent_id", "is_domain") | {name: TEXT for name in TAG_FILTERS},
)
def index(request: Request) -> dict[str, Any]:
    within = access.listed_domain(request, "list_projects")
    asked = {name: set(request.query.values.pop(name, [""])[-1].split(",")) - {""} for name in TAG_FILTERS}
    tagged = [ProjectRow.tags.tag_filter(name, tags) for name, tags in asked.items() if tags]
    if flag(request, "is_domain") and tagged:
        raise errors.BadRequest("is_domain: domains cannot be filtered by tags.")
    rows = (
        domains.listed(request) if flag(request, "is_domain") else narrowed(request, ProjectRow, *tagged, within=within)
    )
    return collection(request, "projects", matching(request, [view(request, row) for row in rows]))


_FAMILY = ("parents_as_ids", "parents_as_list", "subtree_as_ids", "subtree_as_list")


@route("GET", "/projects/<project_id>", needs="any", query={name: TEXT for name in _FAMILY})
def show(request: Request, project_id: str) -> dict[str, Any]:
    """The lists have only those on which the caller has a role, as Keystone's."""
    for family in ("parents", "subtree"):
        if flag(request, f"{family}_as_ids") and flag(request, f"{family}_as_list"):
            raise errors.BadRequest(f"Use either {family}_as_ids or {family}_as_list, not both.")

    def listed(ids: Iterable[str]) -> list[dict[str, Any]]:
        mine = assignments.targets(request.who.user_id, "project")
        return [{"project": view(request, get(id))} for id in ids if id in mine]

    def closure() -> dict[str, Any]:
        row = _reached(request, "get_project", project_id)
        shown = view(request, row)
        above = [*assignments.parents(row), row.domain_id] if isinstance(row, ProjectRow) else []
        if flag(request, "parents_as_ids"):
            shown["parents"] = None
            for id in reversed(above):
                shown["parents"] = {id: shown["parents"]}
        if flag(request, "parents_as_list"):
            shown["parents"] = listed(above)
        if flag(request, "subtree_as_ids"):
            shown["subtree"] = _nested(row.id, assignments.below(row.id))
        if flag(request, "subtree_as_list"):
            shown["subtree"] = listed(assignments.below(row.id))
        return shown

    return {"project": request.store.read(closure)}


def _nested(top: str, parents: dict[str, str | None]) -> dict[str, Any] | None:
    children: dict[str, list[str]] = {}
    for id, parent in parents.items():
        children.setdefault(parent or top, []).append(id)

    def inside(id: str) -> dict[str, Any] | None:
        return {child: inside(child) for child in children.get(id, ())} or None

    return inside(top)


@route("POST", "/projects", needs="manager", success=201, body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    wanted = request.body["project"]

    def closure() -> ProjectRow | DomainRow:
        if wanted.get("is_domain"):
            access.require(request, "create_project", None, "admin")
            if wanted.get("domain_id") or wanted.get("parent_id"):
                raise errors.BadRequest("is_domain: a domain cannot have a parent. Omit domain_id and parent_id.")
            return domains.make(_of_a_domain(wanted))
        parent = ProjectRow.one("id", wanted.get("parent_id") or "")
        above = parent.domain_id if parent else wanted.get("parent_id")
        domain_id = wanted.get("domain_id") or above or access.own_domain(request)
        access.require(request, "create_project", domain_id, "manager")
        if above and (above != domain_id or DomainRow.one("id", above) is None):
            raise errors.BadRequest(f"parent_id {wanted['parent_id']}: there is no such project in that domain.")
        access.room_in_domain(request, ProjectRow, domains.get(domain_id).id, "projects")
        if parent and len(assignments.parents(parent)) + 2 > assignments.DEEPEST:
            raise errors.Forbidden(f"parent_id: projects can be nested at most {assignments.DEEPEST} levels deep.")
        if parent and not parent.enabled:
            raise errors.BadRequest(f"parent_id {parent.id}: the parent project is disabled.")
        return _saved(
            request, ProjectRow(id=uuid.uuid4().hex, domain_id=domain_id, parent_id=parent and parent.id), wanted, True
        )

    return {"project": view(request, request.store.write(closure))}


@route("PATCH", "/projects/<project_id>", needs="manager", body=_UPDATE)
def update(request: Request, project_id: str) -> dict[str, Any]:
    wanted = request.body["project"]

    def closure() -> tuple[ProjectRow | DomainRow, list[str]]:
        row = _reached(request, "update_project", project_id, "manager")
        before = view(request, row)
        for key in _PLACE:
            if wanted.get(key, before[key]) != before[key]:
                raise errors.ApiError(403 if key == "parent_id" else 400, f"{key} of a project can't be changed.")
        if isinstance(row, DomainRow):
            return domains.change(row, _of_a_domain(wanted)), []
        attributes.may_change(row, "project", wanted)
        if wanted.get("enabled") is False or wanted.get("name", row.name) != row.name:
            access.may_shut(request, "update_project", row.id)
        if wanted.get("enabled") is False and ProjectRow.where("parent_id = ? AND enabled LIMIT 1", row.id):
            raise errors.Forbidden(f"Cannot disable project {row.id}: disable its child projects first.")
        if wanted.get("enabled") and row.parent_id and not get(row.parent_id).enabled:
            raise errors.Forbidden(f"Cannot enable project {row.id}: enable its parent first.")
        renamed = dns.project_renamed(row.id) if wanted.get("name", row.name) != row.name else []
        return _saved(request, row, wanted, False), renamed

    changed, networks = request.store.write(closure)
    if networks:
        request.services.guests.networks_changed(networks)  # its name is in those of its guests
    return {"project": view(request, changed)}


def _of_a_domain(wanted: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in wanted.items() if key not in _PLACE}


def _saved(request: Request, row: ProjectRow, wanted: dict[str, Any], new: bool) -> ProjectRow:
    access.may_set_expiry(request, "project", row, wanted)
    for key in ("name", "description", "enabled", "tags"):
        if key in wanted:
            setattr(row, key, wanted[key])
    row.description = row.description or ""
    attributes.take(row, "project", wanted, _FIELDS)
    return saved(row, "project", row.name, new=new)


@route("DELETE", "/projects/<project_id>", needs="manager", success=204)
def delete(request: Request, project_id: str) -> None:
    def reached() -> ProjectRow | DomainRow:
        return _reached(request, "delete_project", project_id, "manager")

    def closure() -> None:
        row = reached()
        if isinstance(row, DomainRow):
            domains.remove(row)
        elif ProjectRow.where("parent_id = ? LIMIT 1", row.id):
            raise errors.Forbidden(f"Cannot delete the project {row.id}: delete its child projects first.")
        else:
            access.may_shut(request, "delete_project", row.id)
            domains.remove_project(row)

    request.store.read(reached)
    # Clients delete a project right after its servers and volumes.
    going = InstanceRow.select().where(
        InstanceRow.project_id == project_id, InstanceRow.task_state == TaskState.DELETING
    )
    volumes = VolumeRow.select().where(VolumeRow.project_id == project_id, VolumeRow.status == "deleting")
    until = time.monotonic() + SERVERS_GONE_S
    with suppress(connections.GaveWay):
        while request.store.read(lambda: going.exists() or volumes.exists()) and time.monotonic() < until:
            connections.of(request.environ).wait(None, 0.2)
    request.store.write(closure)


def _tags(request: Request, project_id: str) -> Any:
    return request.store.read(lambda: _reached(request, "get_project", project_id)).tags


def _change_tags(request: Request, project_id: str, change: Any) -> list[str]:
    def closure() -> list[str]:
        row = _reached(request, "update_project", project_id, "manager")
        attributes.may_change(row, "project", {"tags": None})
        row.tags = list(dict.fromkeys(change(list(row.tags))))
        v.check(domains.TAGS, row.tags)
        row.save()
        return row.tags

    return request.store.write(closure)


@route("GET", "/projects/<project_id>/tags", needs="any")
def list_tags(request: Request, project_id: str) -> dict[str, Any]:
    return {"tags": _tags(request, project_id)}


@route("PUT", "/projects/<project_id>/tags", needs="manager", body=v.obj({"tags": domains.TAGS}, ["tags"]))
def replace_tags(request: Request, project_id: str) -> dict[str, Any]:
    return {"tags": _change_tags(request, project_id, lambda _: request.body["tags"])}


@route("DELETE", "/projects/<project_id>/tags", needs="manager", success=204)
def clear_tags(request: Request, project_id: str) -> None:
    _change_tags(request, project_id, lambda _: [])


@route("GET", "/projects/<project_id>/tags/<tag>", needs="any", success=204)
def has_tag(request: Request, project_id: str, tag: str) -> None:
    if tag not in _tags(request, project_id):
        raise errors.ApiError(404, f"Could not find project tag: {tag}.")


@route("PUT", "/projects/<project_id>/tags/<tag>", needs="manager", success=201)
def add_tag(request: Request, project_id: str, tag: str) -> Answer:
    v.check(domains.TAGS, [tag])
    _change_tags(request, project_id, lambda tags: [*tags, tag])
    return Answer(None, headers={"Location": f"{request.prefix}/projects/{project_id}/tags/{quote(tag)}"})


@route("DELETE", "/projects/<project_id>/tags/<tag>", needs="manager", success=204)
def remove_tag(request: Request, project_id: str, tag: str) -> None:
    def change(tags: list[str]) -> list[str]:
        if tag not in tags:
            raise errors.ApiError(404, f"Could not find project tag: {tag}.")
        return [one for one in tags if one != tag]

    _change_tags(request, project_id, change)
