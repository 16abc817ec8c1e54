"""Enforces and changes the quotas of the DNS service, under Designate's names."""

from __future__ import annotations

from collections.abc import Mapping

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.dns.spec import SPEC
from nova0.controller.errors import ApiError, BadRequest, Forbidden
from nova0.controller.quota import declared, enforcement, remedy

NAMES = [one.name.removeprefix(SPEC.quota_prefix) for one in SPEC.quotas]


def limits_of(project_id: str) -> dict[str, int]:
    return declared.api_limits(SPEC, project_id)


def admit(project_id: str, **amounts: tuple[int, int]) -> None:
    """Raise ApiError inside a transaction unless each pair of a used and an additional amount fits."""
    check(project_id, limits_of(project_id), **amounts)


def check(project_id: str, limits: Mapping[str, int], **amounts: tuple[int, int]) -> None:
    """Raise ApiError unless each pair of a used and an additional amount fits these limits."""
    used, more = ({name: pair[index] for name, pair in amounts.items()} for index in (0, 1))
    for one in enforcement.exceeded(limits, more, lambda: used):
        message = (
            f"Quota exceeded for {one.resource}: {one.used + one.requested} are needed, and the limit is {one.limit}."
        )
        # Other projects write to a shared zone, and they may not know the name of its owner.
        advice = remedy.by_id(project_id, [one._replace(resource=SPEC.quota_prefix + one.resource)])
        raise ApiError(413, f"{message} {advice}", kind="over_quota")


@service_call("dns GET /quotas/{id}", needs="reader", resource="quota")
def get(caller: Caller, project_id: str) -> dict[str, int]:
    if not caller.context.can_see(project_id):
        raise Forbidden("Another project's quotas need the admin role and the header X-Auth-All-Projects.")
    return caller.store.read(lambda: limits_of(project_id))


@service_call("dns PATCH /quotas/{id}", needs="admin", resource="quota")
@transactional
def update(caller: Caller, project_id: str, limits: Mapping[str, int | None]) -> dict[str, int]:
    """Set some limits. None restores the default."""
    if ProjectRow.one("id", project_id) is None:
        raise BadRequest(f"The project {project_id} does not exist.", "invalid_project")
    return declared.change_api_limits(SPEC, project_id, limits)
