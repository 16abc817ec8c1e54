"""Shows and sets a project's quotas in all services, for `nova0 quota` and the web UI."""

from __future__ import annotations

from collections.abc import Mapping

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.identity_tables import ProjectRow, UserRow
from nova0.controller.errors import Forbidden
from nova0.controller.identity.rows import get_row
from nova0.controller.quota import overview


@service_call("compute GET /quotas/{id}", needs="reader", resource="quota")
def get(caller: Caller, project_id: str, user_id: str | None = None) -> list[overview.Entry]:
    """Return the quotas of a project, or those of one user in it."""
    context = caller.context
    if not context.can_see(project_id) or not (context.is_admin or user_id in (None, context.user_id)):
        raise Forbidden("Only an administrator can view the quotas of other projects and users.")
    return caller.store.read(lambda: _entries(caller, project_id, user_id))


@service_call("compute PUT /quotas/{id}", needs="admin", resource="quota")
@transactional
def update(
    caller: Caller, project_id: str, limits: Mapping[str, int | None], user_id: str | None = None
) -> list[overview.Entry]:
    """Set all of these limits or none, and return the quotas. A limit may be lower than the usage."""
    _check_owner(project_id, user_id)
    if user_id is None:
        overview.change(caller.context, project_id, limits)
    else:
        overview.change_of_user(project_id, user_id, limits)
    return _entries(caller, project_id, user_id)


def _entries(caller: Caller, project_id: str, user_id: str | None) -> list[overview.Entry]:
    _check_owner(project_id, user_id)
    return overview.of_project(caller.context, project_id) if user_id is None else overview.of_user(project_id, user_id)


def _check_owner(project_id: str, user_id: str | None) -> None:
    get_row(ProjectRow, project_id, "project")
    if user_id is not None:
        get_row(UserRow, user_id, "user")
