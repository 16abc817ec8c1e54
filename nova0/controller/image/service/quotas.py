"""Shows and sets a project's image quotas."""

from __future__ import annotations

from typing import NamedTuple

from nova0.config import CONF
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.errors import Forbidden
from nova0.controller.identity.rows import get_row
from nova0.controller.image import imports
from nova0.controller.quota import declared
from nova0.controller.quota import images as quota


class Quotas(NamedTuple):
    """Limits and usage by resource name. Sizes are in MiB, and the limit -1 means unlimited."""

    limits: dict[str, int]
    used: dict[str, int]


@service_call("compute GET /image-quotas/{id}", needs="reader", resource="quota")
def get(caller: Caller, project_id: str) -> Quotas:
    if not caller.context.can_see(project_id):
        raise Forbidden("Only an administrator can view the quotas of other projects.")
    return caller.store.read(lambda: _quotas(project_id))


@service_call("compute PUT /image-quotas/{id}", needs="admin", resource="quota")
def update(caller: Caller, project_id: str, limits: dict[str, int | None]) -> Quotas:
    """Set some of a project's limits. None restores the configured default."""

    def closure() -> Quotas:
        get_row(ProjectRow, project_id, "project")
        declared.change(project_id, limits)
        return _quotas(project_id)

    return caller.store.write(closure)


@service_call("image GET /info/usage", needs="reader", resource="quota")
def usage(caller: Caller) -> Quotas:
    """Return the quotas of the caller's project, including staged data and running imports."""
    project_id = caller.project_id

    def closure() -> Quotas:
        limits, used = quota.limits_of(project_id), quota.used_by(project_id)
        return Quotas(
            limits | {"image_stage_total": limits[quota.SIZE], "image_count_uploading": CONF.image.imports_per_project},
            used
            | {
                "image_stage_total": quota.staged_by(project_id),
                "image_count_uploading": imports.under_way(project_id),
            },
        )

    return caller.store.read(closure)


def _quotas(project_id: str) -> Quotas:
    get_row(ProjectRow, project_id, "project")
    return Quotas(quota.limits_of(project_id), quota.used_by(project_id))
