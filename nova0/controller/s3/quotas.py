"""The per-project limits on buckets, objects and their total size."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.context import RequestContext
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.errors import AwsError, Forbidden
from nova0.controller.identity.rows import get_row
from nova0.controller.quota import declared, remedy
from nova0.controller.quota.enforcement import Excess, exceeded
from nova0.controller.s3.spec import SPEC

MIB = 1 << 20
BUCKETS, OBJECTS, SIZE = RESOURCES = ("s3_buckets", "s3_objects", "s3_size_mb")
_USAGE = "SELECT count(*), coalesce(sum(objects), 0), coalesce(sum(size), 0) FROM s3_bucket WHERE project_id = ?"


def check(project_id: str, *, buckets: int = 0, objects: int = 0, size: int = 0) -> None:
    """Raise AwsError if these additions exceed a limit. `size` is in bytes. Call it inside a transaction."""
    limits = declared.limits_of(SPEC, project_id)
    wanted = {BUCKETS: buckets, OBJECTS: objects, SIZE: size}
    for over in exceeded(limits | {SIZE: limits[SIZE] * MIB}, wanted, lambda: _usage(project_id)):
        message = f"The project's quota {over.resource} is {limits[over.resource]}. An administrator can raise it."
        needed = -(-(over.used + over.requested) // (MIB if over.resource == SIZE else 1))
        # Other accounts write to a shared bucket, and they may not know the name of its owner.
        message += f" {remedy.by_id(project_id, [Excess(over.resource, needed, 0, limits[over.resource])])}"
        if over.resource == BUCKETS:
            raise AwsError("TooManyBuckets", message)
        raise AwsError("QuotaExceeded", message, 403)


def report(context: RequestContext, project_id: str) -> declared.Report:
    """Return the limits and the usage for `nova0 quota`."""
    found = _describe(project_id)
    return declared.Report(found["limits"], found["used"])


@service_call("compute GET /s3-quotas/{id}", needs="reader", resource="quota")
def get(caller: Caller, project_id: str) -> dict[str, dict[str, int]]:
    """Return a project's limits and usage."""
    if not caller.context.can_see(project_id):
        raise Forbidden("Only an administrator can view the quotas of other projects.")
    return caller.store.read(lambda: _describe(project_id))


@service_call("compute PUT /s3-quotas/{id}", needs="admin", resource="quota")
@transactional
def update(caller: Caller, project_id: str, limits: dict[str, int | None]) -> dict[str, dict[str, int]]:
    """Set some of a project's limits. None restores the configured default."""
    declared.change(project_id, limits)
    return _describe(project_id)


def _describe(project_id: str) -> dict[str, dict[str, int]]:
    get_row(ProjectRow, project_id, "project")
    used = _usage(project_id)
    return {"limits": declared.limits_of(SPEC, project_id), "used": used | {SIZE: -(-used[SIZE] // MIB)}}


def _usage(project_id: str) -> dict[str, int]:
    return dict(zip(RESOURCES, map(int, DATABASE.rows(_USAGE, (project_id,))[0]), strict=True))
