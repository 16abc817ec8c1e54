"""Decides who may use a bucket. Call these functions inside a transaction."""

from __future__ import annotations

from nova0.controller.auth import expiry
from nova0.controller.caller import Caller
from nova0.controller.db.identity_tables import DomainRow, ProjectRow
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.s3.spec import SPEC
from nova0.controller.s3.tables import BucketRow

READ, WRITE, DELETE = "s3 GET", "s3 PUT", "s3 DELETE"  # The names of these calls in policy_file.
CALLS = SPEC.calls


def find(name: str) -> BucketRow:
    """Return a bucket regardless of its owner, or raise NoSuchBucket."""
    row = BucketRow.one("name", name)
    if row is None:
        raise AwsError("NoSuchBucket", "The specified bucket does not exist.", 404)
    return row


def is_allowed(caller: Caller, call: str, project_id: str) -> bool:
    """Return whether the caller may make this call on the buckets of a project."""
    try:
        return caller.authorized(call, CALLS[call]).context.can_see(project_id)
    except ApiError:
        return False


def bucket(caller: Caller, call: str, name: str) -> BucketRow:
    """Return a bucket on which the caller may make this call."""
    row = find(name)
    check(caller, call, row, is_public=False)
    return row


def listable(caller: Caller, name: str) -> BucketRow:
    """Return a bucket that is public or that the caller may read."""
    row = find(name)
    check(caller, READ, row, is_public=row.public)
    return row


def check(caller: Caller, call: str, row: BucketRow, *, is_public: bool) -> None:
    """Raise AwsError unless the caller may make the call, or the data is public and its project is active."""
    if is_allowed(caller, call, row.project_id):
        return
    if not _is_active(row.project_id):  # Ceph's gateway gives this answer for the buckets of a suspended user.
        raise AwsError("UserSuspended", "The project that owns the bucket is disabled or has expired.", 403)
    if not is_public:
        raise denied()


def _is_active(project_id: str) -> bool:
    project = ProjectRow.one("id", project_id)
    if project is None or not project.enabled or expiry.has_passed(project.extra):
        return False
    domain = DomainRow.one("id", project.domain_id)
    return domain is not None and bool(domain.enabled)


def denied() -> AwsError:
    return AwsError("AccessDenied", "Access Denied", 403)
