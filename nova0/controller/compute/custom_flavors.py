"""Private flavors that are created on demand for a requested size. Call these functions inside a transaction."""

from __future__ import annotations

import hashlib

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.compute import flavors
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import FlavorRow
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.errors import Forbidden
from nova0.controller.quota import check

ID_PREFIX = "custom-"
MAX_PER_PROJECT = 100
_USABLE = """deleted_at IS NULL AND NOT disabled
    AND (is_public OR CAST(id AS TEXT) IN (SELECT "owner" FROM flavor_projects WHERE "key" = ?))"""

declare(
    [
        cfg.BoolOpt(
            "custom_flavors",
            help="Let project members choose any size within their quota, as in `nova0 launch --cpus N`. Such flavors "
            "have no extra specs. By default, this is enabled on a new cloud and disabled on an upgraded one.",
        )
    ]
)


def find_or_create(context: RequestContext, *, vcpus: int, memory_mb: int, root_gb: int) -> FlavorRow:
    """Return a plain flavor of this size that the project can use. Raise Forbidden if one may not be created."""
    of_size = f"{_USABLE} AND vcpus = ? AND memory_mb = ? AND root_gb = ? ORDER BY id"
    for row in FlavorRow.where(of_size, context.project_id, vcpus, memory_mb, root_gb):
        if not (row.extra_specs or row.ephemeral_gb or row.swap_mb):
            return row
    if not context.is_admin:
        _check_policy(usable := FlavorRow.where(_USABLE, context.project_id), root_gb)
        if sum(row.flavor_id.startswith(ID_PREFIX) for row in usable) >= MAX_PER_PROJECT:
            raise Forbidden(
                f"A project can have at most {MAX_PER_PROJECT} custom flavors. Use an existing one, or ask an "
                "administrator to delete some."
            )
    check.server_size(context.project_id, context.user_id, vcpus=vcpus, memory_mb=memory_mb)
    name = f"{ID_PREFIX}{vcpus}c-{memory_mb}m-{root_gb}g-{_suffix(context.project_id)}"
    sizes = {"vcpus": vcpus, "memory_mb": memory_mb, "root_gb": root_gb}
    return flavors.create(
        {**sizes, "flavor_id": name, "name": name, "is_public": False, "projects": [context.project_id]}
    )


def check_root_size(context: RequestContext, root_gb: int) -> None:
    """Raise Forbidden unless the caller may give a server a root disk of this size, which exceeds its flavor's."""
    if not context.is_admin:
        _check_policy(FlavorRow.where(_USABLE, context.project_id), root_gb)


def delete_all(project_id: str) -> None:
    """Delete the custom flavors of a project, unless an administrator has shared them with another one."""
    for row in list(FlavorRow.select().where(FlavorRow.deleted_at.is_null(), FlavorRow.projects.has(project_id))):
        is_custom = row.flavor_id.startswith(ID_PREFIX) and row.flavor_id.endswith(_suffix(project_id))
        if is_custom and row.projects == [project_id]:
            flavors.delete(row)


def _suffix(project_id: str) -> str:
    """Return the ending that makes a project's flavor names unique in the cloud."""
    return hashlib.sha256(project_id.encode()).hexdigest()[:10]


def _check_policy(usable: list[FlavorRow], root_gb: int) -> None:
    is_enabled = CONF.custom_flavors
    if is_enabled is None:
        is_enabled = FactRow.one("name", flavors.CUSTOM_BY_DEFAULT) is not None
    if not is_enabled:
        raise Forbidden(
            "No flavor has this size, and custom sizes are disabled. Choose a flavor, or ask an administrator to set "
            "the option custom_flavors."
        )
    # Root disks have no quota, so the administrator's flavors set the limit.
    largest = max((row.root_gb for row in usable if not row.flavor_id.startswith(ID_PREFIX)), default=0)
    if root_gb > largest:
        raise Forbidden(
            f"A custom disk can have at most {largest} GiB, like the largest flavor. Attach a volume for more space."
        )
