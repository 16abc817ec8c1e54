"""The part of the compute service in the deletion of projects and users. Call these functions in a transaction."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from nova0.controller.compute import custom_flavors
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.compute_tables import FlavorRow, KeypairRow, UserQuotaRow
from nova0.controller.db.sql.connection import DATABASE

_HOSTS_WITH_PORTS = """
    SELECT DISTINCT host.host FROM instance JOIN host ON host.host = instance.host AND NOT forced_down
    JOIN port ON port.device_id = instance.uuid WHERE instance.project_id IN {projects} ORDER BY 1
"""


def obstacles(project_ids: Sequence[str], alive: set[str]) -> Iterator[str]:
    """Name the unreachable hosts whose guests may still use their addresses, so that their ports cannot be deleted."""
    for (host,) in DATABASE.rows(_HOSTS_WITH_PORTS.format(projects=placeholders(len(project_ids))), project_ids):
        if host not in alive:
            yield f"a server is on the unreachable host {host} (start it, or run `nova0 fence {host}` if it is off)"


def release_project(project_id: str) -> None:
    """Delete a project's custom flavors, and remove it from the access lists of the other private flavors."""
    custom_flavors.delete_all(project_id)
    for row in list(FlavorRow.select().where(FlavorRow.deleted_at.is_null(), FlavorRow.projects.has(project_id))):
        FlavorRow.change({"id": row.id}, projects=[one for one in row.projects if one != project_id])


def release_user(user_id: str) -> None:
    """Delete a user's key pairs and quotas. The servers belong to their project, and stay."""
    KeypairRow.delete().where(KeypairRow.user_id == user_id).execute()
    UserQuotaRow.delete().where(UserQuotaRow.user_id == user_id).execute()
