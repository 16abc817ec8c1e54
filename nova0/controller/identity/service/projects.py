"""Projects, their hierarchy and their tags. A domain can also be addressed as a project."""

from __future__ import annotations

import time
import uuid
from collections.abc import Callable, Iterable
from typing import Any, Literal

import gevent
from msgspec import UNSET, Struct, UnsetType
from msgspec.structs import replace

from nova0.controller import errors, ownership
from nova0.controller.auth import assignments
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import DomainRow, ProjectRow
from nova0.controller.formats import validation as v
from nova0.controller.hooks import Hook
from nova0.controller.identity import access, attributes
from nova0.controller.identity.attributes import or_default
from nova0.controller.identity.rows import commit, get_row, not_found, save_unique
from nova0.controller.identity.service import domains

RENAMED: Hook[[str], list[str]] = Hook("project_renamed")  # It returns the IDs of the networks that have changed.

DELETION_WAIT_S = 10.0
_TAG = {"type": "string", "minLength": 1, "maxLength": 255, "pattern": r"[^,/\x00-\x1f\x7f]*"}
TAGS = {"type": "array", "items": _TAG, "maxItems": 80, "uniqueItems": True}

Detail = Literal["ids", "rows"] | None


class ProjectAttributes(domains.DomainAttributes, kw_only=True):
    domain_id: str | UnsetType | None = UNSET
    parent_id: str | UnsetType | None = UNSET
    is_domain: bool | UnsetType = UNSET


class Hierarchy(Struct):
    """A project and its relatives. The lists of rows contain only projects on which the caller has a role."""

    project: ProjectRow | DomainRow
    parent_ids: list[str]  # The nearest parent is first, and the domain is last.
    parents: list[ProjectRow]
    subtree_ids: dict[str, str | None]  # Maps each descendant to its parent.
    subtree: list[ProjectRow]


@service_call("identity GET /projects", needs="reader", resource="project")
def visible(caller: Caller) -> Any:
    return access.listable(caller, "list_projects", ProjectRow)


@service_call("identity GET /projects/{id}", needs="any", resource="project")
def get(caller: Caller, project_id: str, *, parents: Detail = None, subtree: Detail = None) -> Hierarchy:
    """Return a project, and the requested details of its parents and descendants from the same snapshot."""

    def assigned(ids: Iterable[str]) -> list[ProjectRow]:
        own = assignments.targets(caller.context.user_id, "project")
        return [find(id) for id in ids if id in own]

    def closure() -> Hierarchy:
        row = _get_authorized(caller, "get_project", project_id)
        above = [*assignments.parents(row), row.domain_id] if isinstance(row, ProjectRow) else []
        below = assignments.below(row.id) if subtree else {}
        return Hierarchy(
            row,
            above,
            assigned(above) if parents == "rows" else [],
            below,
            assigned(below) if subtree == "rows" else [],
        )

    return caller.store.read(closure)


@service_call("identity POST /projects", needs="manager", resource="project")
def create(caller: Caller, wanted: ProjectAttributes) -> ProjectRow | DomainRow:

    def closure() -> ProjectRow | DomainRow:
        if wanted.is_domain:
            access.require(caller, "create_project", None, "admin")
            if wanted.domain_id or wanted.parent_id:
                raise errors.BadRequest("is_domain: a domain cannot have a parent. Omit domain_id and parent_id.")
            return domains.insert(wanted)
        parent = ProjectRow.one("id", wanted.parent_id or "")
        above = parent.domain_id if parent else wanted.parent_id
        domain_id = wanted.domain_id or above or access.own_domain(caller)
        access.require(caller, "create_project", domain_id, "manager")
        if above and (above != domain_id or DomainRow.one("id", above) is None):
            raise errors.BadRequest(f"parent_id {wanted.parent_id}: there is no such project in that domain.")
        access.check_domain_limit(caller, ProjectRow, domains.find(domain_id).id, "projects")
        if parent and len(assignments.parents(parent)) + 2 > assignments.DEEPEST:
            raise errors.Forbidden(f"parent_id: projects can be nested at most {assignments.DEEPEST} levels deep.")
        if parent and not parent.enabled:
            raise errors.BadRequest(f"parent_id {parent.id}: the parent project is disabled.")
        return _save(
            caller, ProjectRow(id=uuid.uuid4().hex, domain_id=domain_id, parent_id=parent and parent.id), wanted, True
        )

    return commit(caller, closure)


@service_call("identity PATCH /projects/{id}", needs="manager", resource="project")
def update(caller: Caller, project_id: str, wanted: ProjectAttributes) -> ProjectRow | DomainRow:

    def closure() -> tuple[ProjectRow | DomainRow, list[str]]:
        row = _get_authorized(caller, "update_project", project_id, "manager")
        for key, current in position(row).items():
            if getattr(wanted, key) not in (UNSET, current):
                raise errors.ApiError(403 if key == "parent_id" else 400, f"{key} of a project can't be changed.")
        if isinstance(row, DomainRow):
            return domains.change(row, replace(wanted, domain_id=UNSET, parent_id=UNSET, is_domain=UNSET)), []
        attributes.check_mutable(row, "project", wanted)
        if wanted.enabled is False or or_default(wanted.name, row.name) != row.name:
            access.check_project_shutdown(caller, "update_project", row.id)
        if wanted.enabled is False and ProjectRow.where("parent_id = ? AND enabled LIMIT 1", row.id):
            raise errors.Forbidden(f"Cannot disable project {row.id}: disable its child projects first.")
        if wanted.enabled and row.parent_id and not find(row.parent_id).enabled:
            raise errors.Forbidden(f"Cannot enable project {row.id}: enable its parent first.")
        renamed = RENAMED.each(row.id) if or_default(wanted.name, row.name) != row.name else []
        return _save(caller, row, wanted, False), [id for ids in renamed for id in ids]

    changed, networks = commit(caller, closure)
    if networks:
        caller.services.guests.networks_changed(networks)  # The DNS names of guests contain the project name.
    return changed


def _sleep(seconds: float) -> bool:
    gevent.sleep(seconds)
    return True


@service_call("identity DELETE /projects/{id}", needs="manager", resource="project")
def delete(caller: Caller, project_id: str, *, sleep: Callable[[float], bool] = _sleep) -> None:
    """Delete an empty project, after waiting up to DELETION_WAIT_S for servers and volumes that are being deleted.

    `sleep` pauses between the checks. It returns False to end the wait early.
    """

    def authorized() -> ProjectRow | DomainRow:
        return _get_authorized(caller, "delete_project", project_id, "manager")

    def closure() -> None:
        row = authorized()
        if isinstance(row, DomainRow):
            domains.remove(row)
        elif ProjectRow.where("parent_id = ? LIMIT 1", row.id):
            raise errors.Forbidden(f"Cannot delete the project {row.id}: delete its child projects first.")
        else:
            access.check_project_shutdown(caller, "delete_project", row.id)
            domains.remove_project(row)

    caller.store.read(authorized)
    # Clients delete a project right after its servers and volumes.
    until = time.monotonic() + DELETION_WAIT_S
    while caller.store.read(lambda: ownership.is_deleting(project_id)) and time.monotonic() < until:
        if not sleep(0.2):
            break
    domains.require_empty_in_cells(caller, project_id)
    commit(caller, closure)


@service_call("identity GET /projects/{id}/tags", needs="any", resource="project")
def list_tags(caller: Caller, project_id: str) -> list[str]:
    return list(caller.store.read(lambda: _get_authorized(caller, "get_project", project_id)).tags)


@service_call("identity GET /projects/{id}/tags/{id}", needs="any", resource="project")
def check_tag(caller: Caller, project_id: str, tag: str) -> None:
    if tag not in list_tags(caller, project_id):
        not_found("project tag", tag)


@service_call("identity PUT /projects/{id}/tags", needs="manager", resource="project")
def replace_tags(caller: Caller, project_id: str, tags: list[str]) -> list[str]:
    return _change_tags(caller, project_id, lambda _: tags)


@service_call("identity DELETE /projects/{id}/tags", needs="manager", resource="project")
def clear_tags(caller: Caller, project_id: str) -> None:
    _change_tags(caller, project_id, lambda _: [])


@service_call("identity PUT /projects/{id}/tags/{id}", needs="manager", resource="project")
def add_tag(caller: Caller, project_id: str, tag: str) -> None:
    v.check(TAGS, [tag])
    _change_tags(caller, project_id, lambda tags: [*tags, tag])


@service_call("identity DELETE /projects/{id}/tags/{id}", needs="manager", resource="project")
def remove_tag(caller: Caller, project_id: str, tag: str) -> None:
    def change(tags: list[str]) -> list[str]:
        if tag not in tags:
            not_found("project tag", tag)
        return [one for one in tags if one != tag]

    _change_tags(caller, project_id, change)


def find(project_id: str) -> ProjectRow:
    return get_row(ProjectRow, project_id, "project")


def with_a_role(user_id: str) -> list[ProjectRow]:
    """Return the projects on which the user has a role, sorted by name."""
    ids = assignments.targets(user_id, "project")
    return list(ProjectRow.select().where(ProjectRow.id.in_(ids)).order_by(ProjectRow.name))


def position(row: ProjectRow | DomainRow) -> dict[str, str | bool | None]:
    """Return the attributes that place a project in the hierarchy. They cannot be changed."""
    if isinstance(row, DomainRow):
        return {"domain_id": None, "parent_id": None, "is_domain": True}
    return {"domain_id": row.domain_id, "parent_id": row.parent_id or row.domain_id, "is_domain": False}


def _get_authorized(caller: Caller, action: str, id: str, role: str = "reader") -> ProjectRow | DomainRow:
    """Return a project or domain. Members may read their own project, and only administrators may change a domain."""
    if role == "reader" and id == caller.context.project_id:
        return find(id)
    if domain := DomainRow.one("id", id):
        access.require(caller, action, id, role if role == "reader" else "admin")
        return domain
    return access.get_authorized(caller, action, ProjectRow, id, role)


def _save(caller: Caller, row: ProjectRow, wanted: ProjectAttributes, new: bool) -> ProjectRow:
    access.check_expiry_change(caller, "project", row, wanted.extra)
    attributes.assign(row, wanted, "name", "description", "enabled", "tags")
    row.description = row.description or ""
    attributes.apply(row, "project", wanted)
    return save_unique(row, "project", row.name, new=new)


def _change_tags(caller: Caller, project_id: str, change: Callable[[list[str]], list[str]]) -> list[str]:
    def closure() -> list[str]:
        row = _get_authorized(caller, "update_project", project_id, "manager")
        attributes.check_mutable(row, "project")
        row.tags = list(dict.fromkeys(change(list(row.tags))))
        v.check(TAGS, row.tags)
        row.save()
        return row.tags

    return commit(caller, closure)
