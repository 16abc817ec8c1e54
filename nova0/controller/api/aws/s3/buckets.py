"""The operations on buckets and their settings."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.aws.message import Response
from nova0.controller.api.aws.s3 import documents
from nova0.controller.api.aws.s3.call import Call
from nova0.controller.api.aws.s3.documents import document
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.s3 import access, buckets, listing

CONTROL_NAMESPACE = "http://awss3control.amazonaws.com/doc/2018-08-20/"
# For each feature that nova0 lacks, these tables have AWS's answer for a bucket that does not use it.
MISSING_SETTINGS = {
    "cors": "NoSuchCORSConfiguration",
    "encryption": "ServerSideEncryptionConfigurationNotFoundError",
    "lifecycle": "NoSuchLifecycleConfiguration",
    "object-lock": "ObjectLockConfigurationNotFoundError",
    "ownershipControls": "OwnershipControlsNotFoundError",
    "policy": "NoSuchBucketPolicy",
    "policyStatus": "NoSuchBucketPolicy",
    "publicAccessBlock": "NoSuchPublicAccessBlockConfiguration",
    "replication": "ReplicationConfigurationNotFoundError",
    "website": "NoSuchWebsiteConfiguration",
}
EMPTY_SETTINGS: dict[str, tuple[str, dict[str, Any]]] = {
    "accelerate": ("AccelerateConfiguration", {}),
    "analytics": ("ListBucketAnalyticsConfigurationResult", {"IsTruncated": False}),
    "intelligent-tiering": ("ListBucketIntelligentTieringConfigurationsOutput", {"IsTruncated": False}),
    "inventory": ("ListInventoryConfigurationsResult", {"IsTruncated": False}),
    "logging": ("BucketLoggingStatus", {}),
    "metrics": ("ListMetricsConfigurationsResult", {"IsTruncated": False}),
    "notification": ("NotificationConfiguration", {}),
    "requestPayment": ("RequestPaymentConfiguration", {"Payer": "BucketOwner"}),
    "versioning": ("VersioningConfiguration", {}),
}


def list_all(call: Call) -> Response:
    prefix, after = call.query.get("prefix"), call.query.get("continuation-token", "")
    rows = [one for one in buckets.owned(call.caller) if one.name > after and one.name.startswith(prefix or "")]
    rows = [one for one in rows if call.query.get("bucket-region", _region(one.region)) == _region(one.region)]
    limit = max(1, call.number("max-buckets", 10_000))
    content = {
        "Owner": documents.owner(call.caller.context.project_id),
        "Buckets": {"Bucket": [{"Name": one.name, "CreationDate": timestamp(one.created_at)} for one in rows[:limit]]},
        "ContinuationToken": rows[limit - 1].name if len(rows) > limit else None,
        "Prefix": prefix,
    }
    return document("ListAllMyBucketsResult", content)


def create(call: Call) -> Response:
    region, tags = "", {}
    if body := call.body.document():
        tree = documents.parse(body, "CreateBucketConfiguration")
        for name in {child.tag for child in tree} - {"LocationConstraint", "Tags"}:
            raise documents.not_implemented(f"the bucket setting {name}")
        region, tags = tree.findtext("LocationConstraint", ""), documents.read_tags(tree)
    if region and not (len(region) <= 40 and region.isascii() and region.replace("-", "").isalnum()):
        raise AwsError("InvalidLocationConstraint", "The location constraint is not a region name.")
    buckets.create(call.caller, call.bucket, region=region, public=call.is_public(), tags=tags)
    return Response(headers={"Location": f"/{call.bucket}"})


def head(call: Call) -> Response:
    row = listing.page(call.caller, call.bucket, prefix="", delimiter="", after="", limit=0).bucket
    return Response(headers={"x-amz-bucket-region": _region(row.region)})


def delete(call: Call) -> Response:
    buckets.delete(call.caller, call.bucket)
    return Response(status=204)


def get_location(call: Call) -> Response:
    return document("LocationConstraint", buckets.get(call.caller, call.bucket).region)


def get_acl(call: Call) -> Response:
    row = buckets.get(call.caller, call.bucket)
    return documents.acl(row.project_id, row.public)


def put_acl(call: Call) -> Response:
    project_id = buckets.get(call.caller, call.bucket, access.WRITE).project_id
    buckets.set_public(call.caller, call.bucket, call.new_acl(project_id))
    return Response()


def get_tags(call: Call) -> Response:
    if not (tags := buckets.get(call.caller, call.bucket).tags):
        raise AwsError("NoSuchTagSet", "The bucket has no tags.", 404)
    return document("Tagging", {"TagSet": documents.tag_set(tags)})


def set_tags(call: Call) -> Response:
    tags = documents.read_tags(call.document("Tagging")) if call.method == "PUT" else {}
    buckets.change_tags(call.caller, call.bucket, lambda _: tags)
    return Response(status=204)


def control_tags(call: Call, removed_keys: list[str]) -> Response:
    """Serve the three tag operations of the S3 Control API, which Terraform uses for buckets."""
    if call.method == "GET":
        tags = documents.tag_set(buckets.get(call.caller, call.bucket).tags)
        return document("ListTagsForResourceResult", {"Tags": tags}, namespace=CONTROL_NAMESPACE)
    added = documents.read_tags(call.document("TagResourceRequest")) if call.method == "POST" else {}
    buckets.change_tags(
        call.caller, call.bucket, lambda tags: {key: tags[key] for key in tags if key not in removed_keys} | added
    )
    return Response(status=204)


def unsupported_setting(call: Call, name: str) -> Response:
    """Report that a setting is not configured, and refuse to configure it."""
    buckets.get(call.caller, call.bucket)
    if call.method == "DELETE":
        return Response(status=204)
    if call.method != "GET":
        raise documents.not_implemented(f"the bucket setting {name}")
    if name in MISSING_SETTINGS or "id" in call.query:
        raise AwsError(MISSING_SETTINGS.get(name, "NoSuchConfiguration"), f"The bucket has no {name} setting.", 404)
    return document(*EMPTY_SETTINGS[name])


def _region(location_constraint: str) -> str:
    return location_constraint or "us-east-1"
