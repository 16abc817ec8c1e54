"""Manages the compute quotas of projects, users and quota classes. A limit of -1 means unlimited."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.identity_tables import ProjectRow, UserRow
from nova0.controller.errors import BadRequest, Forbidden
from nova0.controller.quota import limits


@service_call("compute GET /os-quota-sets/{id}", needs="reader", resource="quota")
def get(caller: Caller, project_id: str, user_id: str | None = None) -> dict[str, int]:
    _check_project(caller, project_id)
    return caller.store.read(lambda: limits.limits_of(project_id) | limits.of_user(project_id, user_id or ""))


@service_call("compute GET /os-quota-sets/{id}/defaults", needs="any", resource="quota")
def defaults(caller: Caller, project_id: str) -> dict[str, int]:
    _check_project(caller, project_id)
    return caller.store.read(limits.defaults)


@service_call("compute PUT /os-quota-sets/{id}", needs="admin", resource="quota")
def update(
    caller: Caller, project_id: str, wanted: dict[str, int], *, user_id: str | None = None, force: bool = False
) -> dict[str, int]:
    """Set some limits and return all of them. A limit below the current usage needs `force`."""
    _check_project(caller, project_id)

    def closure() -> dict[str, int]:
        used = limits.used_by(project_id, user_id)
        for name in limits.COUNTED:
            limit = wanted.get(name, limits.UNLIMITED)
            if limit != limits.UNLIMITED and limit < getattr(used, name) and not force:
                raise BadRequest(
                    f"Quota limit {limit} for {name} must be greater than or equal to already used and reserved "
                    f"{getattr(used, name)}."
                )
        if user_id:
            _check_for_user(project_id, user_id, wanted, force)
            limits.set_of_user(project_id, user_id, limits.of_user(project_id, user_id) | wanted)
        else:
            limits.set_limits(project_id, wanted)
        return limits.limits_of(project_id) | limits.of_user(project_id, user_id or "")

    return caller.store.write(closure)


@service_call("compute DELETE /os-quota-sets/{id}", needs="admin", resource="quota")
@transactional
def reset(caller: Caller, project_id: str, user_id: str | None = None) -> None:
    if user_id:
        limits.set_of_user(project_id, user_id, {})
    else:
        limits.forget_limits(project_id)


@service_call("compute PUT /os-quota-class-sets/{id}", needs="admin", resource="quota")
@transactional
def update_class(caller: Caller, name: str, wanted: dict[str, int]) -> dict[str, int]:
    limits.set_class_limits(name, wanted)
    return limits.class_limits(name)


def _check_for_user(project_id: str, user_id: str, wanted: dict[str, int], forced: bool) -> None:
    if UserRow.one("id", user_id) is None:
        raise BadRequest(f"user_id: there is no user {user_id}.")
    quota = limits.limits_of(project_id)
    for name, limit in wanted.items():
        if name not in limits.OF_USERS and limit != quota[name]:
            raise BadRequest(
                f"{name}: this quota can be set only per project. Per-user quotas are {', '.join(limits.OF_USERS)}."
            )
        if not forced and quota[name] != limits.UNLIMITED and not 0 <= limit <= quota[name]:
            raise BadRequest(f"Quota limit {limit} for {name} must be less than or equal to {quota[name]}.")


def _check_project(caller: Caller, project_id: str) -> None:
    """Refuse another project unless the caller is an admin and the project exists."""
    if project_id == caller.context.project_id:
        return
    if not caller.context.is_admin:
        raise Forbidden("Policy doesn't allow os_compute_api:os-quota-sets:show to be performed for another project.")
    if caller.store.read(lambda: ProjectRow.get_or_none(ProjectRow.id == project_id)) is None:
        raise BadRequest(f"Project ID {project_id} is not a valid project.")
