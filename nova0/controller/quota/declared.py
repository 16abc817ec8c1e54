"""Reads and changes the quotas that the services declare. Call these functions inside a transaction."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.compute_tables import QuotaRow
from nova0.controller.quota.enforcement import effective_limits
from nova0.controller.specs import registry
from nova0.controller.specs.model import ServiceSpec

declare(
    [
        cfg.IntOpt(one.name, default=one.default, min=-1, help=one.help)
        for spec in registry.specs()
        for one in spec.quotas
        if one.help
    ],
    group="quota",
)


@dataclass(frozen=True)
class Report:
    """A project's limits and usage in one service. `stored_names` has the limits that are stored under another name."""

    limits: Mapping[str, int]
    used: Mapping[str, int]
    stored_names: Mapping[str, str] = field(default_factory=dict)


def defaults(spec: ServiceSpec) -> dict[str, int]:
    """Return the configured limits of a service."""
    options = CONF.quota
    return {one.name: int(options[one.name]) if one.help else one.default for one in spec.quotas}


def limits_of(spec: ServiceSpec, project_id: str, configured: Mapping[str, int] | None = None) -> dict[str, int]:
    """Return a project's limits in a service, where -1 means no limit. `configured` replaces the defaults."""
    names = {one.unified_name: one.name for one in spec.quotas if one.unified_name}
    return effective_limits(configured or defaults(spec), spec.catalog_ids, project_id, names)


def overrides(spec: ServiceSpec) -> dict[str, dict[str, int]]:
    """Return the limits that administrators have set in a service, ordered by project."""
    found: dict[str, dict[str, int]] = {}
    for row in QuotaRow.select().where(QuotaRow.resource.in_(list(defaults(spec)))).order_by(QuotaRow.project_id):
        found.setdefault(row.project_id, {})[row.resource] = row.hard_limit
    return found


def api_limits(spec: ServiceSpec, project_id: str) -> dict[str, int]:
    """Return a project's limits under the names that the service's own API uses."""
    return {name.removeprefix(spec.quota_prefix): limit for name, limit in limits_of(spec, project_id).items()}


def change_api_limits(spec: ServiceSpec, project_id: str, limits: Mapping[str, int | None]) -> dict[str, int]:
    """Set some limits by the names of the service's own API, and return all. None restores a default."""
    change(project_id, {spec.quota_prefix + name: limit for name, limit in limits.items()})
    return api_limits(spec, project_id)


def change(project_id: str, limits: Mapping[str, int | None]) -> None:
    """Set some limits of a project or a quota class. None restores the default."""
    for name, limit in limits.items():
        if limit is None:
            QuotaRow.delete().where(QuotaRow.project_id == project_id, QuotaRow.resource == name).execute()
        else:
            QuotaRow.insert(project_id=project_id, resource=name, hard_limit=limit).on_conflict(
                conflict_target=[QuotaRow.project_id, QuotaRow.resource], update={QuotaRow.hard_limit: limit}
            ).execute()
