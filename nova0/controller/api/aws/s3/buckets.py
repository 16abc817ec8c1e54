"""The operations on buckets, their ACLs and their tags."""

from __future__ import annotations

from nova0.controller.api.aws.message import Response
from nova0.controller.api.aws.s3 import documents
from nova0.controller.api.aws.s3.call import Call
from nova0.controller.api.aws.s3.documents import document
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.s3 import access, buckets, configuration, errors
from nova0.controller.s3.settings import OwnershipControls, OwnershipRule, Settings
from nova0.controller.s3.tables import BucketRow

CONTROL_NAMESPACE = "http://awss3control.amazonaws.com/doc/2018-08-20/"


def list_all(call: Call) -> Response:
    prefix, after = call.query.get("prefix"), call.query.get("continuation-token", "")
    rows = [one for one in buckets.owned(call.caller) if one.name > after and one.name.startswith(prefix or "")]
    rows = [one for one in rows if call.query.get("bucket-region", _region(one.region)) == _region(one.region)]
    limit = max(1, call.number("max-buckets", 10_000))
    content = {
        "Owner": documents.owner(call.caller.context.project_id),
        "Buckets": {"Bucket": [_describe(one) for one in rows[:limit]]},
        "ContinuationToken": rows[limit - 1].name if len(rows) > limit else None,
        "Prefix": prefix,
    }
    return document("ListAllMyBucketsResult", content)


def create(call: Call) -> Response:
    region, tags = "", {}
    if body := call.body.document():
        tree = documents.parse(body, "CreateBucketConfiguration")
        for name in {child.tag for child in tree} - {"LocationConstraint", "Tags"}:
            raise errors.not_implemented(f"the bucket setting {name}")
        region, tags = tree.findtext("LocationConstraint", ""), documents.read_tags(tree)
    if region and not (len(region) <= 40 and region.isascii() and region.replace("-", "").isalnum()):
        raise AwsError("InvalidLocationConstraint", "The location constraint is not a region name.")
    ownership = call.headers.get("x-amz-object-ownership")
    controls = OwnershipControls(OwnershipRule(ownership)) if ownership else None
    settings = Settings(acl=call.acl(), ownership_controls=controls)
    buckets.create(call.caller, call.bucket, region=region, settings=settings, tags=tags, keys=call.condition_keys())
    return Response(headers={"Location": f"/{call.bucket}", "x-amz-bucket-arn": access.arn(call.bucket)})


def head(call: Call) -> Response:
    row = buckets.get(call.caller, call.bucket, "ListBucket")
    headers = {"x-amz-bucket-region": _region(row.region), "x-amz-bucket-arn": access.arn(row.name)}
    return Response(headers=headers | {"x-amz-access-point-alias": "false"})


def delete(call: Call) -> Response:
    buckets.delete(call.caller, call.bucket)
    return Response(status=204)


def get_location(call: Call) -> Response:
    return document("LocationConstraint", buckets.get(call.caller, call.bucket, "GetBucketLocation").region)


def get_acl(call: Call) -> Response:
    return documents.acl(buckets.get(call.caller, call.bucket, "GetBucketAcl"))


def put_acl(call: Call) -> Response:
    buckets.get(call.caller, call.bucket, "PutBucketAcl", call.condition_keys())
    acl = call.new_acl()
    configuration.change(call.caller, call.bucket, "PutBucketAcl", {"s3:x-amz-acl": acl}, acl=acl)
    return Response()


def get_tags(call: Call) -> Response:
    if not (tags := buckets.get(call.caller, call.bucket, "GetBucketTagging").tags):
        raise AwsError("NoSuchTagSet", "The bucket has no tags.", 404)
    return document("Tagging", {"TagSet": documents.tag_set(tags)})


def set_tags(call: Call) -> Response:
    tags = documents.read_tags(call.document("Tagging")) if call.method == "PUT" else {}
    buckets.change_tags(call.caller, call.bucket, "PutBucketTagging", lambda _: tags)
    return Response(status=204)


def control_tags(call: Call, removed_keys: list[str]) -> Response:
    """Serve the three tag operations of the S3 Control API, which Terraform uses for buckets."""
    if call.method == "GET":
        tags = documents.tag_set(buckets.get(call.caller, call.bucket, "ListTagsForResource").tags)
        return document("ListTagsForResourceResult", {"Tags": tags}, namespace=CONTROL_NAMESPACE)
    if call.method == "POST":
        added = documents.read_tags(call.document("TagResourceRequest"))
        buckets.change_tags(call.caller, call.bucket, "TagResource", lambda tags: tags | added)
    else:
        buckets.change_tags(
            call.caller,
            call.bucket,
            "UntagResource",
            lambda tags: {key: tags[key] for key in tags.keys() - removed_keys},
        )
    return Response(status=204)


def _describe(row: BucketRow) -> dict[str, str]:
    return {
        "Name": row.name,
        "CreationDate": timestamp(row.created_at),
        "BucketRegion": _region(row.region),
        "BucketArn": access.arn(row.name),
    }


def _region(location_constraint: str) -> str:
    return location_constraint or "us-east-1"
