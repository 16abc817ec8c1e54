"""The operations that read, write and delete the settings of a bucket."""

from __future__ import annotations

import secrets
from typing import Any, NamedTuple

import msgspec

from nova0.controller.api.aws.message import Response
from nova0.controller.api.aws.s3 import documents
from nova0.controller.api.aws.s3.call import Call
from nova0.controller.errors import AwsError
from nova0.controller.s3 import access, buckets, configuration, errors, settings

MAX_BYTES = 256 << 10  # Every request for a bucket decodes its settings.
_MINIMUM = "x-amz-transition-default-minimum-object-size"


class Stored(NamedTuple):
    """A field of `Settings` that is an XML document."""

    field: str
    shape: type[settings.Document]
    root: str
    action: str  # The IAM actions are "Get" and "Put" followed by this.
    missing: str = ""  # Without this error code, the default is an empty document, and DELETE is not allowed.


class Absent(NamedTuple):
    """A feature that nova0 lacks, with AWS's answer for a bucket that does not use it: an error or a document."""

    action: str
    code_or_root: str
    content: dict[str, str] | None = None


STORED = {
    "accelerate": Stored("acceleration", settings.Acceleration, "AccelerateConfiguration", "AccelerateConfiguration"),
    "cors": Stored("cors", settings.Cors, "CORSConfiguration", "BucketCORS", "NoSuchCORSConfiguration"),
    "encryption": Stored(
        "encryption",
        settings.Encryption,
        "ServerSideEncryptionConfiguration",
        "EncryptionConfiguration",
        "ServerSideEncryptionConfigurationNotFoundError",
    ),
    "lifecycle": Stored(
        "lifecycle",
        settings.Lifecycle,
        "LifecycleConfiguration",
        "LifecycleConfiguration",
        "NoSuchLifecycleConfiguration",
    ),
    "ownershipControls": Stored(
        "ownership_controls",
        settings.OwnershipControls,
        "OwnershipControls",
        "BucketOwnershipControls",
        "OwnershipControlsNotFoundError",
    ),
    "publicAccessBlock": Stored(
        "public_access_block",
        settings.PublicAccessBlock,
        "PublicAccessBlockConfiguration",
        "BucketPublicAccessBlock",
        "NoSuchPublicAccessBlockConfiguration",
    ),
    "versioning": Stored("versioning", settings.Versioning, "VersioningConfiguration", "BucketVersioning"),
}
_NO_ITEMS = {"IsTruncated": "false"}
ABSENT = {
    "abac": Absent("BucketAbac", "AbacStatus", {"Status": "Disabled"}),
    "analytics": Absent("AnalyticsConfiguration", "ListBucketAnalyticsConfigurationResult", _NO_ITEMS),
    "intelligent-tiering": Absent(
        "IntelligentTieringConfiguration", "ListBucketIntelligentTieringConfigurationsOutput", _NO_ITEMS
    ),
    "inventory": Absent("InventoryConfiguration", "ListInventoryConfigurationsResult", _NO_ITEMS),
    "logging": Absent("BucketLogging", "BucketLoggingStatus", {}),
    "metrics": Absent("MetricsConfiguration", "ListMetricsConfigurationsResult", _NO_ITEMS),
    "notification": Absent("BucketNotification", "NotificationConfiguration", {}),
    "object-lock": Absent("BucketObjectLockConfiguration", "ObjectLockConfigurationNotFoundError"),
    "replication": Absent("ReplicationConfiguration", "ReplicationConfigurationNotFoundError"),
    "requestPayment": Absent("BucketRequestPayment", "RequestPaymentConfiguration", {"Payer": "BucketOwner"}),
    "website": Absent("BucketWebsite", "NoSuchWebsiteConfiguration"),
}


def get(name: str, call: Call) -> Response:
    kind = STORED[name]
    current = buckets.get(call.caller, call.bucket, f"Get{kind.action}").settings
    if (value := getattr(current, kind.field)) is None and kind.missing:
        raise _not_configured(kind.missing, name)
    response = documents.document(kind.root, msgspec.to_builtins(value or {}))
    response.headers |= {_MINIMUM: current.transition_minimum} if name == "lifecycle" else {}
    return response


def put(name: str, call: Call) -> Response:
    kind, response = STORED[name], Response()
    buckets.get(call.caller, call.bucket, f"Put{kind.action}")
    value = documents.convert(documents.parse(call.body.document(max_bytes=MAX_BYTES), kind.root), kind.shape)
    changes: dict[str, Any] = {kind.field: value}
    if isinstance(value, settings.Lifecycle):
        for rule in value.rule:
            rule.id = rule.id or secrets.token_hex(16)
        if (minimum := call.headers.get(_MINIMUM, settings.MINIMUM_SIZES[0])) not in settings.MINIMUM_SIZES:
            raise AwsError("InvalidArgument", f"{_MINIMUM} must be {' or '.join(settings.MINIMUM_SIZES)}.")
        changes["transition_minimum"] = response.headers[_MINIMUM] = minimum
    configuration.change(call.caller, call.bucket, f"Put{kind.action}", **changes)
    return response


def delete(name: str, call: Call) -> Response:
    configuration.change(call.caller, call.bucket, f"Put{STORED[name].action}", **{STORED[name].field: None})
    return Response(status=204)


def get_policy(call: Call) -> Response:
    if not (text := buckets.get(call.caller, call.bucket, "GetBucketPolicy").settings.policy):
        raise _not_configured("NoSuchBucketPolicy", "policy")
    return Response(text.encode(), headers={"Content-Type": "application/json"})


def get_policy_status(call: Call) -> Response:
    if not (policy := access.policy_of(buckets.get(call.caller, call.bucket, "GetBucketPolicyStatus"))):
        raise _not_configured("NoSuchBucketPolicy", "policy")
    return documents.document("PolicyStatus", {"IsPublic": policy.is_public})


def put_policy(call: Call) -> Response:
    buckets.get(call.caller, call.bucket, "PutBucketPolicy")
    try:
        text = call.body.document(max_bytes=MAX_BYTES).decode()
    except UnicodeError:
        raise AwsError("MalformedPolicy", "The policy is not valid UTF-8.") from None
    configuration.change(call.caller, call.bucket, "PutBucketPolicy", policy=text)
    return Response(status=204)


def delete_policy(call: Call) -> Response:
    configuration.change(call.caller, call.bucket, "DeleteBucketPolicy", policy=None)
    return Response(status=204)


def absent(name: str, call: Call) -> Response:
    """Report that a feature is not used, and accept only the requests that leave it so."""
    action, code_or_root, content = ABSENT[name]
    verb = "Put" if call.method == "DELETE" and name != "website" else call.method.title()
    buckets.get(call.caller, call.bucket, verb + action)
    if call.method == "DELETE":
        return Response(status=204)
    has_default = content is not None and "id" not in call.query
    if call.method == "PUT":
        if has_default and {child.tag: child.text for child in call.document(code_or_root)} == content:
            return Response()
        raise errors.not_implemented(f"the bucket setting {name}")
    if not has_default:
        raise _not_configured(code_or_root if content is None else "NoSuchConfiguration", name)
    return documents.document(code_or_root, content)


def _not_configured(code: str, name: str) -> AwsError:
    return AwsError(code, f"The bucket has no {name} setting.", 404)
