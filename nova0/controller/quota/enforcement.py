"""The quota check of all services. Each service supplies its defaults, its usage and the wording of its refusal."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from nova0.controller.db.base_table import placeholders
from nova0.controller.db.sql.connection import DATABASE

UNLIMITED = -1
MAX_LIMIT = 2**31 - 1
_OVERRIDES = """
    SELECT CASE WHEN owner_id = '' THEN 0 ELSE 2 END AS priority, region_id, resource_name, value FROM unified_limit
        WHERE owner_id IN ('', ?) AND service_id IN {services}
    UNION ALL SELECT CASE WHEN project_id = 'default' THEN 1 ELSE 3 END, '', resource, hard_limit FROM quota
        WHERE project_id IN ('default', ?)
    ORDER BY priority, region_id
"""


class Excess(NamedTuple):
    """A resource of which more was requested than its limit allows."""

    resource: str
    requested: int
    used: int
    limit: int


def effective_limits(
    defaults: Mapping[str, int],
    service_ids: tuple[str, ...],
    project_id: str,
    unified_names: Mapping[str, str] | None = None,
) -> dict[str, int]:
    """Return a project's limit for each resource in `defaults`. Call it inside a transaction.

    Each of these overrides the previous one: the default, a registered limit, the quota class "default", the project's
    unified limit and the project's quota. `unified_names` translates the resource names of unified limits.
    """
    limits = dict(defaults)
    query = _OVERRIDES.format(services=placeholders(len(service_ids)))
    for priority, _, name, value in DATABASE.rows(query, (project_id, *service_ids, project_id)):
        if unified_names and priority in (0, 2):
            name = unified_names.get(name, name)
        if name in limits:
            limits[name] = value
    return limits


def exceeded(
    limits: Mapping[str, int], requested: Mapping[str, int], usage: Callable[[], Mapping[str, int]] = dict
) -> list[Excess]:
    """Return the requested amounts that do not fit, in the order of `requested`.

    Call it in the transaction that creates the resources. `usage` is called only if a limit applies.
    """
    limited = [name for name, amount in requested.items() if amount > 0 and limits.get(name, UNLIMITED) >= 0]
    used = usage() if limited else {}
    amounts = (Excess(name, requested[name], used.get(name, 0), limits[name]) for name in limited)
    return [one for one in amounts if one.used + one.requested > one.limit]
