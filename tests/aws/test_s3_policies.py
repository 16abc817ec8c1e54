"""Bucket policies, the public access block and object ownership."""

import json
from contextlib import suppress

import pytest
import requests

from nova0.cli.failure import Failure
from nova0.controller.auth.aws_policy.requester import account_id
from tests.aws.clouds import error_of
from tests.aws.test_bucket_routes import put
from tests.aws.test_s3 import read


def statement(effect, action, resource="*", **more):
    return {"Effect": effect, "Principal": "*", "Action": f"s3:{action}", "Resource": resource} | more


def set_policy(account, bucket, *statements):
    account.s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": statements}))


def status_of(cloud, path):
    return requests.get(f"{cloud.url}/{path}", timeout=30).status_code


def test_the_routes_of_the_web_ui_and_register_image_obey_a_policy_that_its_project_can_always_remove(cloud, account):
    bucket, ask = account.bucket(), account.openstack.ask
    put(account, bucket, "k")
    from_here = {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}, "Bool": {"aws:SecureTransport": "false"}}
    for action, method, path in [
        ("ListBucket", "GET", "/objects"),
        ("GetObject", "GET", "/content?key=k"),
        ("DeleteObject", "DELETE", "/content?key=k"),
        ("DeleteObject", "DELETE", "/objects"),
        ("DeleteBucket", "DELETE", ""),
    ]:
        set_policy(account, bucket, statement("Deny", action, Condition=from_here))
        with pytest.raises(Failure, match=f"does not allow s3:{action}"):
            ask(method, "nova0", f"/buckets/{bucket}{path}")
    set_policy(account, bucket, statement("Deny", "*", Condition=from_here))
    with pytest.raises(Failure, match="s3:PutObject"):
        put(account, bucket, "other")
    assert error_of(account.ec2.register_image, Name="image", ImageLocation=f"{bucket}/k") == "InvalidManifest"
    text = account.s3.get_bucket_policy(Bucket=bucket)["Policy"]
    locked = {"Bucket": bucket, "Policy": text, "ConfirmRemoveSelfBucketAccess": True}
    assert error_of(account.s3.put_bucket_policy, **locked) == "NotImplemented"
    account.s3.delete_bucket_policy(Bucket=bucket)
    assert read(account, bucket, "k") == b"data"


def test_a_policy_grants_only_what_its_principal_and_conditions_name(cloud, account):
    bucket, guest, stranger = account.bucket(), cloud.account(), cloud.account()
    s3, where = guest.s3, {"Bucket": bucket, "Key": "n"}
    account.s3.put_object(Bucket=bucket, Key="k", Body=b"data", Tagging="shared=yes")
    account.s3.put_object(Bucket=bucket, Key="secret")

    def allow(key, value, *more):
        limits = {"Principal": {"AWS": account_id(guest.project_id)}, "Condition": {"StringEquals": {key: value}}}
        set_policy(account, bucket, statement("Allow", "*", **limits), *more)

    allow("s3:ExistingObjectTag/shared", "yes")
    assert read(guest, bucket, "k") == b"data"
    for client, key in (stranger.s3, "k"), (s3, "secret"), (s3, "missing"):
        assert error_of(client.get_object, Bucket=bucket, Key=key) == "AccessDenied"
    for key, value, call, plain, more in [
        ("prefix", "k", s3.list_objects_v2, {"Bucket": bucket}, {"Prefix": "k"}),
        ("delimiter", "/", s3.list_objects, {"Bucket": bucket}, {"Delimiter": "/"}),
        ("max-keys", "5", s3.list_object_versions, {"Bucket": bucket}, {"MaxKeys": 5}),
        ("RequestObjectTag/a", "b", s3.put_object, where, {"Tagging": "a=b"}),
        ("RequestObjectTagKeys", "a", s3.put_object, where, {"Tagging": "a=b"}),
        ("x-amz-acl", "private", s3.put_object, where, {"ACL": "private"}),
        ("x-amz-storage-class", "ONEZONE_IA", s3.put_object, where, {"StorageClass": "ONEZONE_IA"}),
        ("VersionId", "null", s3.get_object, where, {"VersionId": "null"}),
        (
            "x-amz-server-side-encryption",
            "AES256",
            s3.create_multipart_upload,
            where,
            {"ServerSideEncryption": "AES256"},
        ),
    ]:
        allow(f"s3:{key}", value)
        assert error_of(call, **plain) == "AccessDenied", key
        result = call(**plain, **more)
    upload = where | {"UploadId": result["UploadId"]}
    parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]}]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    assert read(account, bucket, "n") == b"part"
    allow("s3:x-amz-copy-source", f"{bucket}/k", statement("Allow", "Get*"))
    s3.copy_object(**where, CopySource=f"/{bucket}/k")
    assert error_of(s3.copy_object, **where, CopySource=f"{bucket}/secret") == "AccessDenied"
    assert error_of(s3.get_bucket_policy, Bucket=bucket) == "AccessDenied"
    assert error_of(allow, key="s3:signatureAge", value="1") == "MalformedPolicy"
    cloud.admin.ask("PATCH", "identity", f"/projects/{account.project_id}", json={"project": {"enabled": False}})
    assert error_of(s3.get_object, **where) == "UserSuspended"


@pytest.mark.parametrize("flag", ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"])
def test_each_flag_of_the_public_access_block_has_only_its_own_effect(cloud, account, flag):
    s3, bucket = account.s3, account.bucket(ACL="public-read")
    public = {"Bucket": bucket, "Key": "acl", "ACL": "public-read"}
    s3.put_object(**public)
    s3.put_object(Bucket=bucket, Key="policy")
    set_policy(account, bucket, grant := statement("Allow", "GetObject", f"arn:aws:s3:::{bucket}/policy"))
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"] == {"IsPublic": True}
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={flag: True})

    def works(call, *args, **parameters):
        with suppress(s3.exceptions.AccessDenied):
            call(*args, **parameters)
            return True
        return False

    outcomes = {
        "BlockPublicAcls": {
            *(works(call, **public) for call in (s3.put_object, s3.put_object_acl, s3.create_multipart_upload)),
            works(s3.copy_object, **public, CopySource=f"{bucket}/policy"),
            works(s3.put_bucket_acl, Bucket=bucket, ACL="public-read"),
        },
        "IgnorePublicAcls": {status_of(cloud, path) == 200 for path in (bucket, f"{bucket}/acl")},
        "BlockPublicPolicy": {works(set_policy, account, bucket, grant)},
        "RestrictPublicBuckets": {status_of(cloud, f"{bucket}/policy") == 200},
    }
    assert outcomes == {name: {name != flag} for name in outcomes}


def test_ownership_controls_decide_who_owns_an_object_and_can_disable_acls(cloud, account):
    s3, writer = account.s3, cloud.account()
    bucket = account.bucket(ACL="public-read-write", ObjectOwnership="BucketOwnerPreferred")
    for acl in ("private", "bucket-owner-full-control", "public-read", "authenticated-read"):
        writer.s3.put_object(Bucket=bucket, Key=acl, Body=b"data", ACL=acl)
    assert read(writer, bucket, "private") == read(account, bucket, "bucket-owner-full-control") == b"data"
    assert error_of(s3.get_object, Bucket=bucket, Key="private") == "AccessDenied"
    assert error_of(writer.s3.get_object, Bucket=bucket, Key="bucket-owner-full-control") == "AccessDenied"
    assert read(account, bucket, "authenticated-read") == b"data"
    assert [status_of(cloud, f"{bucket}/{key}-read") for key in ("public", "authenticated")] == [200, 403]
    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = writer.s3.create_multipart_upload(**upload)["UploadId"]
    assert error_of(cloud.account().s3.abort_multipart_upload, **upload) == "AccessDenied"
    writer.s3.abort_multipart_upload(**upload)

    enforced = {"Bucket": bucket, "OwnershipControls": {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}}
    assert error_of(s3.put_bucket_ownership_controls, **enforced) == "InvalidBucketAclWithObjectOwnership"
    s3.put_bucket_acl(Bucket=bucket, ACL="private")
    s3.put_bucket_ownership_controls(**enforced)
    assert (read(account, bucket, "private"), status_of(cloud, f"{bucket}/public-read")) == (b"data", 403)
    assert error_of(writer.s3.get_object, Bucket=bucket, Key="private") == "AccessDenied"
    for call in (s3.put_object, s3.put_object_acl):
        assert error_of(call, Bucket=bucket, Key="private", ACL="public-read") == "AccessControlListNotSupported"
