"""The canned ACLs, and the settings of a bucket that restrict them."""

from __future__ import annotations

from nova0.controller.errors import AwsError
from nova0.controller.s3 import errors
from nova0.controller.s3.settings import ENFORCED, Settings
from nova0.controller.s3.tables import Attributes, BucketRow

ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"
SIGNED_IN = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers"
_LOG_DELIVERY = "http://acs.amazonaws.com/groups/s3/LogDelivery"  # No caller belongs to this group.
_BUCKET_OWNER = ""
PRIVATE, HAND_OVER = "private", "bucket-owner-full-control"
Grant = tuple[str, str]  # It has a group's URI or a project's ID, and a permission.
CANNED: dict[str, list[Grant]] = {
    PRIVATE: [],
    "public-read": [(ALL_USERS, "READ")],
    "public-read-write": [(ALL_USERS, "READ"), (ALL_USERS, "WRITE")],
    "authenticated-read": [(SIGNED_IN, "READ")],
    "log-delivery-write": [(_LOG_DELIVERY, "WRITE"), (_LOG_DELIVERY, "READ_ACP")],
    "bucket-owner-read": [(_BUCKET_OWNER, "READ")],
    HAND_OVER: [(_BUCKET_OWNER, "FULL_CONTROL")],
}


def is_public(acl: str) -> bool:
    return any(grantee in (ALL_USERS, SIGNED_IN) for grantee, _ in CANNED[acl])


def owner(bucket: BucketRow, attributes: Attributes | None = None) -> str:
    """Return the project that owns an object or, without `attributes`, the bucket."""
    if attributes and attributes.owner and bucket.settings.ownership != ENFORCED:
        return attributes.owner
    return str(bucket.project_id)


def expand(acl: str, bucket: BucketRow, attributes: Attributes | None = None) -> list[Grant]:
    """Return what a canned ACL would grant to others than the owner of an object or of the bucket."""
    named = [(grantee or bucket.project_id, permission) for grantee, permission in CANNED[acl]]
    return [one for one in named if one[0] != owner(bucket, attributes)]


def effective(bucket: BucketRow, attributes: Attributes | None = None) -> list[Grant]:
    """Return the grants of an object or of the bucket, unless the bucket's settings disable them."""
    settings = bucket.settings
    acl = (attributes or settings).acl
    if settings.ownership == ENFORCED or (settings.block.ignore_public_acls and is_public(acl)):
        return []
    return expand(acl, bucket, attributes)


def check_new(settings: Settings, acl: str, *, is_redundant: bool = False) -> None:
    """Refuse an ACL that the settings forbid. A redundant ACL only gives a new object to the bucket's owner."""
    if settings.ownership == ENFORCED and not is_redundant:
        raise AwsError("AccessControlListNotSupported", f"The bucket does not allow ACLs, because it is {ENFORCED}.")
    if settings.block.block_public_acls and is_public(acl):
        raise errors.denied("the bucket's setting BlockPublicAcls forbids public ACLs")
