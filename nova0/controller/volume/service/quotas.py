"""Manages the volume quotas of projects and quota classes. A limit of -1 means unlimited."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.errors import BadRequest, Forbidden
from nova0.controller.quota import limits
from nova0.controller.volume import quotas, types

MAX_LIMIT = 0x7FFFFFFF


@service_call("volume GET /os-quota-sets/{id}", needs="reader", resource="quota")
def limits_and_usage(caller: Caller, project_id: str) -> tuple[dict[str, int], dict[str, int]]:
    if not caller.context.can_see(project_id):
        raise Forbidden("Only an admin can view the quota of another project.")

    def closure() -> tuple[dict[str, int], dict[str, int]]:
        kept_as = visible_resources(caller)
        return quotas.limits_of(project_id, kept_as), quotas.used_by(project_id, kept_as)

    return caller.store.read(closure)


@service_call("volume PUT /os-quota-sets/{id}", needs="admin", resource="quota")
@transactional
def update(caller: Caller, project_id: str, wanted: dict[str, int]) -> dict[str, int]:
    if not ProjectRow.one("id", project_id):
        raise BadRequest(f"Project ID {project_id} is not a valid project.")
    return _set(project_id, wanted)


@service_call("volume DELETE /os-quota-sets/{id}", needs="admin", resource="quota")
@transactional
def reset(caller: Caller, project_id: str) -> None:
    quotas.forget_limits(project_id)


@service_call("volume PUT /os-quota-class-sets/{id}", needs="admin", resource="quota")
@transactional
def update_class(caller: Caller, name: str, wanted: dict[str, int]) -> dict[str, int]:
    if len(name) > 200:
        raise BadRequest("A quota class name can have at most 200 characters.")
    return _set(class_owner(name), wanted)


def visible_resources(caller: Caller) -> dict[str, str]:
    return quotas.resources([row for row in types.everything() if types.is_usable(row, caller.context)])


def class_owner(name: str) -> str:
    return limits.CLASS if name == limits.CLASS else f"class {name}"


def _set(owner: str, wanted: dict[str, int]) -> dict[str, int]:
    kept_as = quotas.resources()
    if unknown := sorted(set(wanted) - set(kept_as)):
        raise BadRequest(f"Bad key(s) in quota set: {', '.join(unknown)}")
    if max(wanted.values(), default=0) > MAX_LIMIT:
        raise BadRequest(f"A limit must be at most {MAX_LIMIT}, or -1 for unlimited.")
    limits.set_limits(owner, {kept_as[name]: limit for name, limit in wanted.items()})
    return quotas.limits_of(owner, kept_as)
