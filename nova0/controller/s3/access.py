"""Decides who may use a bucket. Call these functions inside a transaction.

An action is the name of an IAM action without "s3:", and `keys` are the condition keys that belong to it.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import TypeVar

from nova0.controller.auth import expiry
from nova0.controller.auth.aws_policy import document
from nova0.controller.auth.aws_policy.access import Decision, decide
from nova0.controller.auth.aws_policy.conditions import Keys
from nova0.controller.auth.aws_policy.requester import account_id
from nova0.controller.caller import Caller
from nova0.controller.db.identity_tables import DomainRow, ProjectRow
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.s3 import acls, errors
from nova0.controller.s3.spec import SPEC
from nova0.controller.s3.tables import BucketRow, ObjectRow

T = TypeVar("T")
TIME_SLICE_S = 0.05
_DELETIONS = ("DeleteBucket", "DeleteObject", "DeleteObjectVersion")
_POLICY_ACTIONS = ("GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy")
# These tables have the actions that an ACL can allow, with the permission that it must grant.
_BY_BUCKET_ACL = {"ListBucket": "READ", "ListBucketVersions": "READ", "PutObject": "WRITE", "DeleteObject": "WRITE"}
_BY_OBJECT_ACL = {
    **dict.fromkeys(("GetObject", "GetObjectVersion", "GetObjectAttributes", "GetObjectVersionAttributes"), "READ"),
    **dict.fromkeys(("GetObjectAcl", "GetObjectVersionAcl", "PutObjectAcl", "PutObjectVersionAcl"), "FULL_CONTROL"),
}


def arn(bucket: str, key: str = "") -> str:
    return f"arn:aws:s3:::{bucket}/{key}" if key else f"arn:aws:s3:::{bucket}"


def find(name: str) -> BucketRow:
    """Return a bucket regardless of its owner, or raise NoSuchBucket."""
    row = BucketRow.one("name", name)
    if row is None:
        raise errors.no_such_bucket()
    return row


def bucket(caller: Caller, action: str, name: str, keys: Keys | None = None) -> BucketRow:
    """Return a bucket on which the caller may perform an action."""
    row = find(name)
    check(caller, action, row, keys=keys)
    return row


def own_project(caller: Caller, action: str, name: str, keys: Keys | None = None) -> str:
    """Return the caller's project, if the caller may perform an action that needs no existing bucket."""
    project_id = caller.context.project_id
    if not project_id or not has_role(caller, action, project_id):
        raise errors.denied()
    if _decide(caller, action, arn(name), project_id, keys, None).denied:
        raise errors.denied(f"the role's policies do not allow s3:{action}")
    return project_id


def check(
    caller: Caller,
    action: str,
    bucket: BucketRow,
    key: str = "",
    *,
    row: ObjectRow | None = None,
    keys: Keys | None = None,
    is_implied: bool = False,
) -> None:
    """Raise AwsError unless the caller may perform an action on a bucket, on a key, or on the version `row`.

    With `is_implied`, the action needs no grant, so only a policy can forbid it.
    """
    policy, is_insider = policy_of(bucket), caller.context.can_see(bucket.project_id)
    if action in _POLICY_ACTIONS and caller.aws.session is None:
        policy = None  # A policy can neither lock its project out for good, nor hand itself over to others.
    if row:
        keys = {**(keys or {}), **{f"s3:ExistingObjectTag/{name}": text for name, text in row.attributes.tags.items()}}
    decision = _decide(caller, action, arn(bucket.name, key), bucket.project_id, keys, policy)
    if decision.denied:
        raise errors.denied(f"a policy does not allow s3:{action}")
    # Ceph's gateway gives this answer for the buckets of a suspended user.
    if not is_insider and not _is_active(bucket.project_id):
        raise AwsError("UserSuspended", "The project that owns the bucket is disabled or has expired.", 403)
    owner = acls.owner(bucket, row.attributes if row and action in _BY_OBJECT_ACL else None)
    if is_implied or has_role(caller, action, owner) or acl_allows(caller, action, bucket, row):
        return
    is_restricted = not is_insider and bucket.settings.block.restrict_public_buckets and policy and policy.is_public
    if not decision.granted or is_restricted or owner != bucket.project_id:
        raise errors.denied()


def check_may_delete_some(caller: Caller, bucket: BucketRow) -> None:
    """Refuse a caller who can delete no key at all, before a long list of keys is parsed. It needs no transaction."""
    is_open = bucket.settings.policy or acl_allows(caller, "DeleteObject", bucket)
    if not is_open and not has_role(caller, "DeleteObject", bucket.project_id):
        raise errors.denied()


def time_slice(items: list[T]) -> Iterator[T]:
    """Yield items until the time is up, but at least one, so that a costly policy cannot block other transactions."""
    deadline = time.monotonic() + TIME_SLICE_S
    for item in items:
        yield item
        if time.monotonic() >= deadline:
            return


def has_role(caller: Caller, action: str, project_id: str) -> bool:
    """Return whether the caller's roles, with the grants of policy_file, allow an action in a project."""
    call = "s3 GET" if action.startswith(("Get", "List")) else "s3 DELETE" if action in _DELETIONS else "s3 PUT"
    try:
        return caller.authorized(call, SPEC.calls[call]).context.can_see(project_id)
    except ApiError:
        return False


def acl_allows(caller: Caller, action: str, bucket: BucketRow, row: ObjectRow | None = None) -> bool:
    """Return whether the ACL of a version or, without `row`, of the bucket grants an action to the caller."""
    if not (needed := (_BY_OBJECT_ACL if row else _BY_BUCKET_ACL).get(action)):
        return False
    names = {acls.ALL_USERS, acls.SIGNED_IN} if caller.identity else {acls.ALL_USERS}
    if has_role(caller, action, bucket.project_id):
        names.add(bucket.project_id)
    grants = acls.effective(bucket, row.attributes if row else None)
    return any(grantee in names and permission in (needed, "FULL_CONTROL") for grantee, permission in grants)


def policy_of(bucket: BucketRow) -> document.Policy | None:
    return document.parse(bucket.settings.policy, bucket=bucket.name) if bucket.settings.policy else None


def is_public(bucket: BucketRow) -> bool:
    """Return whether the bucket's ACL or policy currently gives access to unknown callers."""
    policy, block = policy_of(bucket), bucket.settings.block
    by_acl = acls.is_public(bucket.settings.acl) and not block.ignore_public_acls
    return by_acl or bool(policy and policy.is_public and not block.restrict_public_buckets)


def _decide(
    caller: Caller, action: str, resource: str, project_id: str, keys: Keys | None, policy: document.Policy | None
) -> Decision:
    keys = {**(keys or {}), "s3:ResourceAccount": account_id(project_id)}
    return decide(caller, f"s3:{action}", resource, project_id=project_id, keys=keys, policy=policy)


def _is_active(project_id: str) -> bool:
    project = ProjectRow.one("id", project_id)
    if project is None or not project.enabled or expiry.has_passed(project.extra):
        return False
    domain = DomainRow.one("id", project.domain_id)
    return domain is not None and bool(domain.enabled)
