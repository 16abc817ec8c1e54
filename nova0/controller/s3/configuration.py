"""Validates and changes the settings of a bucket."""

from __future__ import annotations

from typing import Any

from msgspec import structs

from nova0.controller.auth.aws_policy import document
from nova0.controller.auth.aws_policy.conditions import Keys
from nova0.controller.caller import Caller, transactional
from nova0.controller.errors import AwsError
from nova0.controller.s3 import access, acls, errors, lifecycle
from nova0.controller.s3.settings import ENFORCED, OWNERSHIPS, CorsRule, Settings
from nova0.controller.s3.tables import BucketRow


@transactional
def change(caller: Caller, name: str, action: str, keys: Keys | None = None, **changes: Any) -> None:
    """Replace some fields of a bucket's `Settings`, if the caller may perform the IAM action."""
    bucket = access.bucket(caller, action, name, keys)
    settings = structs.replace(bucket.settings, **changes)
    if "acl" in changes:
        acls.check_new(settings, settings.acl)
    if (text := changes.get("policy")) is not None:
        _check_policy(text, bucket)
    check(bucket, settings)
    BucketRow.change({"name": name}, settings=settings)


def check(bucket: BucketRow, settings: Settings) -> None:
    """Raise AwsError if a bucket's new settings are invalid, or ask for something that nova0 does not provide."""
    if settings.ownership_controls and settings.ownership not in OWNERSHIPS:
        raise AwsError("InvalidArgument", f"The object ownership must be one of {', '.join(OWNERSHIPS)}.")
    if settings.ownership == ENFORCED and acls.expand(settings.acl, bucket):
        raise AwsError("InvalidBucketAclWithObjectOwnership", f"With {ENFORCED}, the bucket's ACL must be private.")
    if settings.versioning and settings.versioning.mfa_delete == "Enabled":
        raise errors.not_implemented("MFA delete")
    default = settings.encryption.rule.default if settings.encryption else None
    if default and (default.algorithm != "AES256" or default.key_id):
        raise errors.not_implemented("KMS keys, or another SSEAlgorithm than AES256")
    for rule in settings.cors.rule if settings.cors else ():
        _check_cors(rule)
    if settings.lifecycle:
        lifecycle.check(settings.lifecycle)


def _check_policy(text: str, bucket: BucketRow) -> None:
    try:
        policy = document.parse(text, bucket=bucket.name)
    except document.PolicyError as error:
        raise AwsError("MalformedPolicy", str(error)) from None
    if policy.is_public and bucket.settings.block.block_public_policy:
        raise errors.denied("the bucket's setting BlockPublicPolicy forbids public policies")


def _check_cors(rule: CorsRule) -> None:
    for method in set(rule.allowed_method) - {"GET", "HEAD", "PUT", "POST", "DELETE"}:
        raise AwsError("InvalidRequest", f"A CORS rule cannot allow the method {method}.")
    if any(one.count("*") > 1 for one in (*rule.allowed_origin, *rule.allowed_header)):
        raise AwsError("InvalidRequest", "An AllowedOrigin or an AllowedHeader can have only one wildcard.")
    if any("*" in one for one in rule.expose_header):
        raise AwsError("InvalidRequest", "An ExposeHeader cannot have a wildcard.")
