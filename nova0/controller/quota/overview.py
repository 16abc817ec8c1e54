"""Reads and changes a project's quotas in all services at once. Call these functions inside a transaction."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from nova0.controller.context import RequestContext
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.errors import BadRequest
from nova0.controller.quota import declared, limits
from nova0.controller.specs import registry
from nova0.controller.specs.model import ServiceSpec


class Entry(NamedTuple):
    """One quota of a project. `used` is None for a limit that applies to each object, such as a zone, separately."""

    name: str
    service: str
    limit: int
    used: int | None
    stored_name: str


def of_project(context: RequestContext, project_id: str) -> list[Entry]:
    """Return the quotas of all services, beginning with the compute service."""
    specs = sorted((one for one in registry.specs() if one.quotas), key=lambda one: (one.name != "compute", one.name))
    entries = []
    for spec in specs:
        report = _report(spec, context, project_id)
        entries += [
            Entry(name, spec.name, limit, report.used.get(name), report.stored_names.get(name, name))
            for name, limit in report.limits.items()
        ]
    return entries


def of_user(project_id: str, user_id: str) -> list[Entry]:
    """Return the quotas that a user can have within a project. The default of each is the project's limit."""
    found = limits.limits_of(project_id) | limits.of_user(project_id, user_id)
    used = vars(limits.used_by(project_id, user_id)) | {"key_pairs": limits.keypairs_of(user_id)}
    return [Entry(name, "compute", found[name], used[name], name) for name in limits.OF_USERS]


def change(context: RequestContext, project_id: str, wanted: Mapping[str, int | None]) -> None:
    """Set some limits of a project, where None restores the default. Raise BadRequest for an unknown name."""
    stored_names = {one.name: one.stored_name for one in of_project(context, project_id)}
    if unknown := sorted(wanted.keys() - stored_names.keys()):
        raise BadRequest(f"limits: there is no quota named {unknown[0]}. `nova0 quota` lists the names.")
    declared.change(project_id, {stored_names[name]: limit for name, limit in wanted.items()})


def change_of_user(project_id: str, user_id: str, wanted: Mapping[str, int | None]) -> None:
    """Set some limits of a user, where None removes one. Raise BadRequest for a quota that only projects have."""
    if wanted.keys() - set(limits.OF_USERS):
        raise BadRequest(f"limits: the quotas of a user are {', '.join(limits.OF_USERS)}.")
    merged = {**limits.of_user(project_id, user_id), **wanted}
    limits.set_of_user(project_id, user_id, {name: limit for name, limit in merged.items() if limit is not None})


def _report(spec: ServiceSpec, context: RequestContext, project_id: str) -> declared.Report:
    if spec.quota_report:
        report: declared.Report = registry.resolve(spec.quota_report)(context, project_id)
        return report
    used = {}
    for kind in (one for one in spec.owned if one.quota):
        query = f'SELECT count(*) FROM "{kind.table}" WHERE {kind.owner} = ? AND {kind.live}'  # noqa: S608
        used[kind.quota] = int(DATABASE.rows(query, (project_id,))[0][0])
    return declared.Report(declared.limits_of(spec, project_id), used)
