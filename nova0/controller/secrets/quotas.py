"""Enforces and changes the quotas of the key manager."""

from __future__ import annotations

from collections.abc import Mapping

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import now
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.errors import Forbidden, NotFound
from nova0.controller.quota import declared, enforcement, remedy
from nova0.controller.secrets.spec import SPEC
from nova0.controller.secrets.tables import SecretRow

NAMES = [one.name for one in SPEC.quotas]
_USAGE = """
    SELECT count(*), (SELECT count(*) FROM secret_container WHERE project_id = ?),
        coalesce(sum((size + 1023) / 1024), 0)
    FROM secret WHERE project_id = ?
"""


def admit(project_id: str, *, secrets: int = 0, containers: int = 0, size: int = 0) -> None:
    """Delete the project's expired secrets, and raise Forbidden unless the additions fit. `size` is in bytes."""
    SecretRow.delete().where(SecretRow.project_id == project_id, SecretRow.expires_at <= now()).execute()
    requested = dict(zip(NAMES, (secrets, containers, (size + 1023) // 1024), strict=True))
    if over := enforcement.exceeded(declared.limits_of(SPEC, project_id), requested, lambda: _usage(project_id)):
        name, _, used, limit = over[0]
        advice = remedy.for_project(project_id, over)
        raise Forbidden(f"Quota exceeded for {name}: the project uses {used} of {limit}. {advice}", "OverQuota")


def report(context: RequestContext, project_id: str) -> declared.Report:
    """Return the limits and the usage for `nova0 quota`."""
    return declared.Report(declared.limits_of(SPEC, project_id), _usage(project_id))


@service_call("key-manager PUT /project-quotas/{id}", needs="admin", resource="quota")
@transactional
def replace(caller: Caller, project_id: str, limits: Mapping[str, int | None]) -> None:
    """Set a project's limits, and restore the defaults of those that are left out."""
    if ProjectRow.one("id", project_id) is None:
        raise NotFound.of("Project", project_id)
    declared.change(project_id, {name: limits.get(name) for name in NAMES})


def _usage(project_id: str) -> dict[str, int]:
    return dict(zip(NAMES, map(int, DATABASE.rows(_USAGE, (project_id, project_id))[0]), strict=True))
