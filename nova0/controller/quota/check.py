"""Checks the compute quotas and refuses with Nova's messages. Call these functions inside a transaction."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.errors import Forbidden
from nova0.controller.quota import limits, remedy
from nova0.controller.quota.enforcement import Excess, exceeded


class OverComputeQuota(Forbidden):
    usual_kind = "OverQuota"


def _exceeded(project_id: str, user_id: str, requested: dict[str, int]) -> tuple[list[Excess], list[Excess]]:
    """Return what exceeds the quota of the project, and what exceeds the quota of the user within it."""
    return (
        exceeded(limits.limits_of(project_id, requested), requested, lambda: vars(limits.used_by(project_id))),
        exceeded(limits.of_user(project_id, user_id), requested, lambda: vars(limits.used_by(project_id, user_id))),
    )


def _refusal(
    message: str, project_id: str, of_project: Sequence[Excess], of_user: Sequence[Excess] = (), user_id: str = ""
) -> OverComputeQuota:
    """Return an error with Nova's message, followed by the commands that raise the limits."""
    exceeded_limits = ((of_project, ""), (of_user, user_id))
    remedies = (remedy.for_project(project_id, over, user) for over, user in exceeded_limits if over)
    return OverComputeQuota(" ".join([f"{message.removesuffix('.')}.", *remedies]))


def servers_allowed(project_id: str, user_id: str, *, at_least: int, at_most: int, vcpus: int, memory_mb: int) -> int:
    """Return how many of `at_most` identical servers fit. Raise Forbidden if fewer than `at_least` fit."""
    each = {"instances": 1, "cores": vcpus, "ram": memory_mb}
    of_project, of_user = _exceeded(project_id, user_id, {name: amount * at_most for name, amount in each.items()})
    over = of_project + of_user
    allowed = min((max(0, one.limit - one.used) // each[one.resource] for one in over), default=at_most)
    if allowed < at_least:
        more(project_id, user_id, {name: amount * at_least for name, amount in each.items()})
    return allowed


def more(project_id: str, user_id: str, wanted: dict[str, int]) -> None:
    """Raise Forbidden unless both the project and the user may have these additional amounts."""
    of_project, of_user = _exceeded(project_id, user_id, wanted)
    if over := of_project + of_user:
        names, requested, used, limit = (", ".join(map(str, column)) for column in zip(*over, strict=True))
        message = f"Quota exceeded for {names}: Requested {requested}, but already used {used} of {limit} {names}"
        raise _refusal(message, project_id, of_project, of_user, user_id)


def server_size(project_id: str, user_id: str, *, vcpus: int, memory_mb: int) -> None:
    """Raise Forbidden if a server of this size exceeds the quota even without any other server."""
    size = {"cores": vcpus, "ram": memory_mb}
    for quota in (limits.limits_of(project_id), limits.of_user(project_id, user_id)):
        for name, requested, _, limit in exceeded(quota, size):
            message = f"Quota exceeded for {name}: Requested {requested}, but the limit is {limit}"
            raise _refusal(message, project_id, *_exceeded(project_id, user_id, size), user_id)


def metadata_items(project_id: str, count: int) -> None:
    for over in exceeded(limits.limits_of(project_id), {"metadata_items": count}):
        message = f"Quota exceeded for metadata_items: Maximum number of metadata items exceeds {over.limit}"
        raise _refusal(message, project_id, [over])


def injected_files(project_id: str, files: dict[str, bytes]) -> None:
    requested = {
        "injected_files": len(files),
        "injected_file_path_bytes": max((len(path.encode()) for path in files), default=0),
        "injected_file_content_bytes": max(map(len, files.values()), default=0),
    }
    if over := exceeded(limits.limits_of(project_id), requested):
        name, count, _, limit = over[0]
        raise _refusal(f"Quota exceeded for {name}: personality has {count}, the limit is {limit}", project_id, over)


def key_pairs(user_id: str, project_id: str) -> None:
    own = limits.of_user(project_id, user_id)
    quota = limits.limits_of(project_id) | own
    if over := exceeded(quota, {"key_pairs": 1}, lambda: {"key_pairs": limits.keypairs_of(user_id)}):
        of_project, of_user = ([], over) if "key_pairs" in own else (over, [])
        raise _refusal("Quota exceeded, too many key pairs.", project_id, of_project, of_user, user_id)


def server_groups(project_id: str, user_id: str) -> None:
    if any(over := _exceeded(project_id, user_id, {"server_groups": 1})):
        raise _refusal("Quota exceeded, too many server groups.", project_id, *over, user_id)


def group_members(project_id: str, members: int, wanted: int) -> None:
    if over := exceeded(limits.limits_of(project_id), {"server_group_members": members + wanted}):
        raise _refusal("Quota exceeded, too many servers in group", project_id, over)
