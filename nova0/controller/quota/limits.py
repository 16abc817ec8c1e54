"""The compute quotas and the stored limits of all services. A user may have a lower quota within a project.

Everything here runs inside a transaction of the store; usage is counted from the rows themselves, so
there is no separate count that could drift.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from nova0.config import CONF
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import KeypairRow, QuotaRow, UserQuotaRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.quota import declared
from nova0.controller.quota.enforcement import UNLIMITED
from nova0.controller.specs import registry

CLASS = "default"  # project_id of rows that replace the configured defaults


_USED = """
    SELECT * FROM
    (SELECT count(*), coalesce(sum(vcpus), 0) AS cores, coalesce(sum(memory_mb), 0) AS ram FROM instance
        WHERE project_id = ? {user} AND deleted_at IS NULL
        AND (vm_state != 'soft-delete' OR task_state = 'restoring')) AS used,
    (SELECT coalesce(sum(more_vcpus), 0) AS cores, coalesce(sum(more_memory_mb), 0) AS ram FROM migration
        WHERE project_id = ? {servers}) AS resizes,
    (SELECT count(*) FROM server_group WHERE project_id = ? {user}) AS server_groups
"""
_USED_BY_PROJECT = _USED.format(user="", servers="")
_USED_BY_USER = _USED.format(
    user="AND user_id = ?", servers="AND EXISTS (SELECT 1 FROM instance WHERE uuid = instance_uuid AND user_id = ?)"
)

_SPEC = registry.named("compute")
RESOURCES = tuple(one.name for one in _SPEC.quotas)
NETWORK_RESOURCES = ("fixed_ips", "floating_ips", "security_groups", "security_group_rules")  # kept, without effect:
# the network service has its own; old clients set and read them here
COUNTED = ("instances", "cores", "ram", "server_groups")  # the fields of Used
OF_USERS = (*COUNTED, "key_pairs")  # what a user's own quota may name


@dataclass(frozen=True, kw_only=True)
class Used:
    """What a project has now: servers, virtual processors, MiB, groups."""

    instances: int
    cores: int
    ram: int
    server_groups: int


def defaults() -> dict[str, int]:
    """Limits of a project without rows of its own."""
    return limits_of("")


def class_limits(name: str) -> dict[str, int]:
    """Limits kept under a quota class; only the class "default" has any effect."""
    return _configured() | _rows(CLASS if name == CLASS else f"class {name}")


def set_class_limits(name: str, limits: dict[str, int]) -> None:
    set_limits(CLASS if name == CLASS else f"class {name}", limits)


def limits_of(project_id: str, names: Iterable[str] = RESOURCES) -> dict[str, int]:
    """Return a project's limits, with at least those in `names`. The value -1 means no limit."""
    return declared.limits_of(_SPEC, project_id, _configured(names))


def set_limits(project_id: str, limits: dict[str, int]) -> None:
    """Write some limits of a project, or of the class "default"."""
    declared.change(project_id, limits)


def of_user(project_id: str, user_id: str) -> dict[str, int]:
    """Only those that are set for it."""
    rows = UserQuotaRow.where("project_id = ? AND user_id = ?", project_id, user_id)
    return {row.resource: row.hard_limit for row in rows}


def set_of_user(project_id: str, user_id: str, limits: dict[str, int]) -> None:
    """In place of all that it had."""
    UserQuotaRow.delete().where(UserQuotaRow.project_id == project_id, UserQuotaRow.user_id == user_id).execute()
    for resource, hard_limit in limits.items():
        UserQuotaRow.create(project_id=project_id, user_id=user_id, resource=resource, hard_limit=hard_limit)


def forget_limits(project_id: str) -> None:
    """Back to the defaults, its users too."""
    UserQuotaRow.delete().where(UserQuotaRow.project_id == project_id).execute()
    ours = QuotaRow.resource.in_(RESOURCES + NETWORK_RESOURCES)
    QuotaRow.delete().where(QuotaRow.project_id == project_id, ours).execute()


def used_by(project_id: str, user_id: str | None = None) -> Used:
    """Counted from the rows that exist; deleted servers free their share when they are gone or soft-deleted. One that
    is being resized counts with the larger of its flavors."""
    statement, whose = (_USED_BY_USER, (project_id, user_id)) if user_id else (_USED_BY_PROJECT, (project_id,))
    [(count, cores, ram, more_cores, more_ram, groups)] = DATABASE.rows(statement, whose * 3)
    return Used(instances=int(count), cores=int(cores + more_cores), ram=int(ram + more_ram), server_groups=int(groups))


def report(context: RequestContext, project_id: str) -> declared.Report:
    """Return the limits and the usage for `nova0 quota`."""
    found = limits_of(project_id)
    return declared.Report({name: found[name] for name in RESOURCES}, vars(used_by(project_id)))


def keypairs_of(user_id: str) -> int:
    return KeypairRow.select().where(KeypairRow.user_id == user_id).count()


def _configured(names: Iterable[str] = RESOURCES) -> dict[str, int]:
    options = CONF.quota
    return {name: int(options[name]) for name in names} | dict.fromkeys(NETWORK_RESOURCES, UNLIMITED)


def _rows(project_id: str) -> dict[str, Any]:
    rows = QuotaRow.select().where(QuotaRow.project_id == project_id)
    return {row.resource: row.hard_limit for row in rows if row.resource in RESOURCES + NETWORK_RESOURCES}
