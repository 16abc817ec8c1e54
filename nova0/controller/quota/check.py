"""Refusing what a quota does not allow, in Nova's words. Inside a transaction of the store."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from nova0.controller.errors import Forbidden
from nova0.controller.quota import limits


def _limited(project_id: str, user_id: str, resources: Collection[str]) -> Iterator[tuple[str, int, int]]:
    """(resource, used, limit) of the project, then of the user in it; nothing is counted where there is no limit."""
    for whose, quota in ((None, limits.limits_of(project_id)), (user_id, limits.of_user(project_id, user_id))):
        if bounded := [name for name in resources if quota.get(name, limits.UNLIMITED) != limits.UNLIMITED]:
            used = limits.used_by(project_id, whose)
            yield from ((name, getattr(used, name), quota[name]) for name in bounded)


def servers_allowed(project_id: str, user_id: str, *, at_least: int, at_most: int, vcpus: int, memory_mb: int) -> int:
    """How many of `at_most` equal servers fit; raises Forbidden when fewer than `at_least` do."""
    each, allowed, over = {"instances": 1, "cores": vcpus, "ram": memory_mb}, at_most, []
    for resource, have, limit in _limited(project_id, user_id, each):
        room = max(0, limit - have) // each[resource]
        allowed = min(allowed, room)
        if room < at_least:
            over.append((resource, each[resource] * at_least, have, limit))
    _refuse(over)
    return allowed


def more(project_id: str, user_id: str, wanted: dict[str, int]) -> None:
    """Whether a project, and that user in it, may have so much beside what they have. Raises Forbidden."""
    found = _limited(project_id, user_id, [name for name, count in wanted.items() if count > 0])
    _refuse([(name, wanted[name], have, limit) for name, have, limit in found if have + wanted[name] > limit])


def _refuse(over: list[tuple[str, int, int, int]]) -> None:
    """`over`: (resource, wanted, used, limit) of each that is too much."""
    if over:
        resources = ", ".join(name for name, *_ in over)
        wanted = ", ".join(str(item[1]) for item in over)
        have_now = ", ".join(str(item[2]) for item in over)
        total = ", ".join(str(item[3]) for item in over)
        raise Forbidden(
            f"Quota exceeded for {resources}: Requested {wanted}, but already used {have_now} of {total} {resources}"
        )


def metadata_items(project_id: str, count: int) -> None:
    limit = limits.limits_of(project_id)["metadata_items"]
    if not limits.fits(limit, 0, count):
        raise Forbidden(f"Quota exceeded for metadata_items: Maximum number of metadata items exceeds {limit}")


def injected_files(project_id: str, files: dict[str, bytes]) -> None:
    quota = limits.limits_of(project_id)
    for name, count in (
        ("injected_files", len(files)),
        ("injected_file_path_bytes", max((len(path.encode()) for path in files), default=0)),
        ("injected_file_content_bytes", max(map(len, files.values()), default=0)),
    ):
        if not limits.fits(quota[name], 0, count):
            raise Forbidden(f"Quota exceeded for {name}: personality has {count}, the limit is {quota[name]}")


def key_pairs(user_id: str, project_id: str) -> None:
    quota = limits.limits_of(project_id) | limits.of_user(project_id, user_id)
    if not limits.fits(quota["key_pairs"], limits.keypairs_of(user_id), 1):
        raise Forbidden("Quota exceeded, too many key pairs.")


def server_groups(project_id: str, user_id: str) -> None:
    if any(have >= limit for _, have, limit in _limited(project_id, user_id, ["server_groups"])):
        raise Forbidden("Quota exceeded, too many server groups.")


def group_members(project_id: str, members: int, wanted: int) -> None:
    if not limits.fits(limits.limits_of(project_id)["server_group_members"], members, wanted):
        raise Forbidden("Quota exceeded, too many servers in group")
