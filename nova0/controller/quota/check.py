"""Checks the compute quotas and refuses with Nova's messages. Call these functions inside a transaction."""

from __future__ import annotations

from nova0.controller.errors import Forbidden
from nova0.controller.quota import limits
from nova0.controller.quota.enforcement import Excess, exceeded


class OverComputeQuota(Forbidden):
    usual_kind = "OverQuota"


def _exceeded(project_id: str, user_id: str, requested: dict[str, int]) -> list[Excess]:
    """Check the quota of the project, then the quota of the user within it."""
    return [
        *exceeded(limits.limits_of(project_id, requested), requested, lambda: vars(limits.used_by(project_id))),
        *exceeded(limits.of_user(project_id, user_id), requested, lambda: vars(limits.used_by(project_id, user_id))),
    ]


def servers_allowed(project_id: str, user_id: str, *, at_least: int, at_most: int, vcpus: int, memory_mb: int) -> int:
    """Return how many of `at_most` identical servers fit. Raise Forbidden if fewer than `at_least` fit."""
    each = {"instances": 1, "cores": vcpus, "ram": memory_mb}
    over = _exceeded(project_id, user_id, {name: amount * at_most for name, amount in each.items()})
    allowed = min((max(0, one.limit - one.used) // each[one.resource] for one in over), default=at_most)
    if allowed < at_least:
        more(project_id, user_id, {name: amount * at_least for name, amount in each.items()})
    return allowed


def more(project_id: str, user_id: str, wanted: dict[str, int]) -> None:
    """Raise Forbidden unless both the project and the user may have these additional amounts."""
    if over := _exceeded(project_id, user_id, wanted):
        names, requested, used, limit = (", ".join(map(str, column)) for column in zip(*over, strict=True))
        raise OverComputeQuota(
            f"Quota exceeded for {names}: Requested {requested}, but already used {used} of {limit} {names}"
        )


def server_size(project_id: str, user_id: str, *, vcpus: int, memory_mb: int) -> None:
    """Raise Forbidden if a server of this size exceeds the quota even without any other server."""
    for quota in (limits.limits_of(project_id), limits.of_user(project_id, user_id)):
        for name, requested, _, limit in exceeded(quota, {"cores": vcpus, "ram": memory_mb}):
            raise OverComputeQuota(f"Quota exceeded for {name}: Requested {requested}, but the limit is {limit}")


def metadata_items(project_id: str, count: int) -> None:
    for over in exceeded(limits.limits_of(project_id), {"metadata_items": count}):
        raise OverComputeQuota(
            f"Quota exceeded for metadata_items: Maximum number of metadata items exceeds {over.limit}"
        )


def injected_files(project_id: str, files: dict[str, bytes]) -> None:
    requested = {
        "injected_files": len(files),
        "injected_file_path_bytes": max((len(path.encode()) for path in files), default=0),
        "injected_file_content_bytes": max(map(len, files.values()), default=0),
    }
    for name, count, _, limit in exceeded(limits.limits_of(project_id), requested):
        raise OverComputeQuota(f"Quota exceeded for {name}: personality has {count}, the limit is {limit}")


def key_pairs(user_id: str, project_id: str) -> None:
    quota = limits.limits_of(project_id) | limits.of_user(project_id, user_id)
    if exceeded(quota, {"key_pairs": 1}, lambda: {"key_pairs": limits.keypairs_of(user_id)}):
        raise OverComputeQuota("Quota exceeded, too many key pairs.")


def server_groups(project_id: str, user_id: str) -> None:
    if _exceeded(project_id, user_id, {"server_groups": 1}):
        raise OverComputeQuota("Quota exceeded, too many server groups.")


def group_members(project_id: str, members: int, wanted: int) -> None:
    if exceeded(limits.limits_of(project_id), {"server_group_members": members + wanted}):
        raise OverComputeQuota("Quota exceeded, too many servers in group")
