"""The compute quotas and the stored limits of all services. A user may have a lower quota within a project.

Everything here runs inside a transaction of the store; usage is counted from the rows themselves, so
there is no separate count that could drift.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.compute_tables import KeypairRow, QuotaRow, UserQuotaRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.quota.enforcement import UNLIMITED, effective_limits
from nova0.controller.specs.catalog_ids import id_of

CLASS = "default"  # project_id of rows that replace the configured defaults

declare(
    [
        cfg.IntOpt("instances", default=10, min=-1, help="Maximum servers per project. -1: no limit."),
        cfg.IntOpt("cores", default=20, min=-1, help="Maximum vCPUs per project."),
        cfg.IntOpt("ram", default=50 * 1024, min=-1, help="Maximum server memory per project, in MiB."),
        cfg.IntOpt("metadata_items", default=128, min=-1, help="Maximum metadata items per server."),
        cfg.IntOpt(
            "injected_files", default=5, min=-1, help="Maximum injected (personality) files, before microversion 2.57."
        ),
        cfg.IntOpt(
            "injected_file_content_bytes", default=10 * 1024, min=-1, help="Maximum size of an injected file, in bytes."
        ),
        cfg.IntOpt(
            "injected_file_path_bytes", default=255, min=-1, help="Maximum path length of an injected file, in bytes."
        ),
        cfg.IntOpt("key_pairs", default=100, min=-1, help="Maximum key pairs per user."),
        cfg.IntOpt("server_groups", default=10, min=-1, help="Maximum server groups per project."),
        cfg.IntOpt("server_group_members", default=10, min=-1, help="Maximum servers per server group."),
    ],
    group="quota",
)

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

RESOURCES = (
    "instances",
    "cores",
    "ram",
    "metadata_items",
    "injected_files",
    "injected_file_content_bytes",
    "injected_file_path_bytes",
    "key_pairs",
    "server_groups",
    "server_group_members",
)
NETWORK_RESOURCES = ("fixed_ips", "floating_ips", "security_groups", "security_group_rules")  # kept, without effect:
# the network service has its own; old clients set and read them here
COUNTED = ("instances", "cores", "ram", "server_groups")  # the fields of Used
OF_USERS = (*COUNTED, "key_pairs")  # what a user's own quota may name
COMPUTE, IMAGE = id_of("compute"), id_of("image")
NETWORK, VOLUME = (id_of("network"),), (id_of("block-storage"), id_of("volumev3"))
UNIFIED = {  # by service: our names of the resources of unified limits, where they differ
    COMPUTE: {
        "servers": "instances",
        "class:VCPU": "cores",
        "class:MEMORY_MB": "ram",
        "server_metadata_items": "metadata_items",
        "server_injected_files": "injected_files",
        "server_injected_file_content_bytes": "injected_file_content_bytes",
        "server_injected_file_path_bytes": "injected_file_path_bytes",
        "server_key_pairs": "key_pairs",
    },
    **{service: {} for service in (IMAGE, *NETWORK, *VOLUME)},
}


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
    return effective_limits(_configured(names), (COMPUTE,), project_id, UNIFIED[COMPUTE])


def set_limits(project_id: str, limits: dict[str, int]) -> None:
    """Write some limits of a project, or of the class "default"."""
    for resource, hard_limit in limits.items():
        QuotaRow.insert(project_id=project_id, resource=resource, hard_limit=hard_limit).on_conflict(
            conflict_target=[QuotaRow.project_id, QuotaRow.resource], update={QuotaRow.hard_limit: hard_limit}
        ).execute()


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


def keypairs_of(user_id: str) -> int:
    return KeypairRow.select().where(KeypairRow.user_id == user_id).count()


def _configured(names: Iterable[str] = RESOURCES) -> dict[str, int]:
    options = CONF.quota
    return {name: int(options[name]) for name in names} | dict.fromkeys(NETWORK_RESOURCES, UNLIMITED)


def _rows(project_id: str) -> dict[str, Any]:
    rows = QuotaRow.select().where(QuotaRow.project_id == project_id)
    return {row.resource: row.hard_limit for row in rows if row.resource in RESOURCES + NETWORK_RESOURCES}
