"""Stores a cell's copies of its parent's projects. Call these functions inside a transaction."""

from __future__ import annotations

from nova0.controller.auth import expiry
from nova0.controller.db.identity_tables import DomainRow, ProjectRow
from nova0.controller.errors import Conflict
from nova0.controller.hooks import Hook
from nova0.controller.identity.service import domains
from nova0.objects.cell import ProjectCopy

RELEASE_COPY: Hook[[str], None] = Hook("release_copy")  # A service deletes the project's automatic resources.


def ensure_domain(parent_id: str) -> None:
    """Create the domain that holds a parent's projects, unless it exists. It has the ID of the parent."""
    if DomainRow.one("id", parent_id) is None:
        DomainRow.create(id=parent_id, name=f"parent-{parent_id[:8]}", description="Projects of the parent cloud")


def save_project(copy: ProjectCopy, domain_id: str) -> bool:
    """Create or update a project in the parent's domain, and return whether it is new."""
    row = ProjectRow.one("id", copy.id)
    if row and row.domain_id != domain_id:
        raise Conflict(f"Project {copy.id} exists in this cloud and does not belong to the parent.")
    if row and not copy.is_update:
        return False
    is_taken = ProjectRow.where("domain_id = ? AND name = ? AND id != ?", domain_id, copy.name, copy.id)
    name = f"{copy.name[:55]}-{copy.id[:8]}" if is_taken else copy.name
    extra = {key: value for key, value in row.extra.items() if key != expiry.EXPIRES_AT} if row else {}
    extra |= {expiry.EXPIRES_AT: copy.expires_at} if copy.expires_at else {}
    if row is None:
        ProjectRow.create(id=copy.id, name=name, domain_id=domain_id, extra=extra)
    elif (row.name, row.extra) != (name, extra):
        ProjectRow.change({"id": copy.id}, name=name, extra=extra)
    return row is None


def delete_project(project_id: str) -> None:
    """Delete the copy of a project. Raise Conflict or Forbidden if it has resources or subprojects, or is immutable."""
    if ProjectRow.where("parent_id = ? LIMIT 1", project_id):
        raise Conflict(f"Project {project_id} has subprojects.")
    if row := ProjectRow.one("id", project_id):
        RELEASE_COPY.each(project_id)
        domains.remove_project(row)
