"""Reads and sets the network quotas of projects."""

from __future__ import annotations

from typing import NamedTuple

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.compute_tables import QuotaRow
from nova0.controller.network import quotas
from nova0.controller.network.resources import Resource, declared


class Usage(NamedTuple):
    limit: int
    used: int


@service_call("network GET /quotas", needs="admin", resource="quota")
def customized(caller: Caller) -> dict[str, dict[str, int]]:
    """Return the limits of every project that has its own, by project ID."""

    def transaction() -> dict[str, dict[str, int]]:
        rows = QuotaRow.select().where(QuotaRow.resource.in_(list(quotas.defaults())))
        ids = sorted({row.project_id for row in rows})
        return {id: quotas.of_project(id) for id in ids}

    return caller.store.read(transaction)


@service_call("network GET /quotas/{id}", needs="reader", resource="quota")
def get(caller: Caller, project_id: str) -> dict[str, int]:
    _check_visible(caller, project_id)
    return caller.store.read(lambda: quotas.of_project(project_id))


@service_call("network GET /quotas/{id}/default", needs="reader", resource="quota")
def defaults(caller: Caller, project_id: str) -> dict[str, int]:
    _check_visible(caller, project_id)
    return quotas.defaults()


@service_call("network GET /quotas/{id}/details", needs="reader", resource="quota")
def usage(caller: Caller, project_id: str) -> dict[str, Usage]:
    _check_visible(caller, project_id)

    def transaction() -> dict[str, Usage]:
        limit = quotas.of_project(project_id)
        return {
            one.name: Usage(limit[one.name], quotas.used(project_id, one)) for one in declared() if one.name in limit
        }

    return caller.store.read(transaction)


@service_call("network PUT /quotas/{id}", needs="admin", resource="quota")
def update(caller: Caller, project_id: str, new_limits: dict[str, int], *, check_usage: bool = False) -> dict[str, int]:
    """Set limits by resource name. With `check_usage`, refuse a limit below the current usage."""

    def transaction() -> dict[str, int]:
        for one in declared():
            if one.quota is not None and one.name in new_limits:
                limit = new_limits[one.name]
                if check_usage:
                    _check_used(project_id, one, limit)
                QuotaRow.insert(project_id=project_id, resource=one.name, hard_limit=limit).on_conflict(
                    conflict_target=[QuotaRow.project_id, QuotaRow.resource], update={"hard_limit": limit}
                ).execute()
        return quotas.of_project(project_id)

    return caller.store.write(transaction)


@service_call("network DELETE /quotas/{id}", needs="admin", resource="quota")
def reset(caller: Caller, project_id: str) -> None:
    caller.store.write(
        lambda: (
            QuotaRow.delete()
            .where(QuotaRow.project_id == project_id, QuotaRow.resource.in_(list(quotas.defaults())))
            .execute()
        )
    )


def _check_visible(caller: Caller, project_id: str) -> None:
    if not caller.context.can_see(project_id):
        raise errors.ApiError(404, f"Quota for project {project_id} could not be found.", kind="TenantQuotaNotFound")


def _check_used(project_id: str, resource: Resource, limit: int) -> None:
    used = quotas.used(project_id, resource)
    if 0 <= limit < used:
        raise errors.BadRequest(
            f"Quota limit {limit} for {resource.name} must be greater than or equal to already used {used}.",
            "HTTPBadRequest",
        )
