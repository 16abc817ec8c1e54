"""Decides who may use a bucket. Call these functions inside a transaction."""

from __future__ import annotations

from nova0.controller.caller import Caller
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.s3.tables import BucketRow

READ, WRITE, DELETE = "s3 GET", "s3 PUT", "s3 DELETE"  # The names of these calls in policy_file.
CALLS = {READ: "reader", WRITE: "member", DELETE: "member"}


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
    if not is_allowed(caller, call, row.project_id):
        raise denied()
    return row


def listable(caller: Caller, name: str) -> BucketRow:
    """Return a bucket that is public or that the caller may read."""
    row = find(name)
    if not (row.public or is_allowed(caller, READ, row.project_id)):
        raise denied()
    return row


def denied() -> AwsError:
    return AwsError("AccessDenied", "Access Denied", 403)
