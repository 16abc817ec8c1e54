"""Versioning and lifecycle rules, and what a restore does with versions and settings."""

import datetime
import json

import pytest

from tests import stores
from tests.aws.clouds import error_of, running
from tests.aws.test_s3 import MIB, read
from tests.faults.test_restored_data import data_findings
from tests.waiting import wait_until


def set_versioning(account, bucket, status="Enabled"):
    account.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})
    return bucket


def history(account, bucket):
    """Return the contents of all versions, with None for a delete marker. Each is read from a page of its own."""
    found = []
    for page in account.s3.get_paginator("list_object_versions").paginate(Bucket=bucket, MaxKeys=1):
        found += [read(account, bucket, one["Key"], VersionId=one["VersionId"]) for one in page.get("Versions", [])]
        found += [None] * len(page.get("DeleteMarkers", []))
    return found


def usage(account):
    return [(one["objects"], one["size"]) for one in account.openstack.get("nova0", "/buckets")["buckets"]]


@pytest.mark.postgresql
def test_versions_are_kept_hidden_restored_and_replaced_while_suspended(cloud, account):
    s3, bucket, before = account.s3, account.bucket(), set(cloud.data_files())
    where = {"Bucket": bucket, "Key": "k"}
    assert "VersionId" not in s3.put_object(**where, Body=b"0")
    set_versioning(account, bucket)
    first = s3.put_object(**where, Body=b"1")["VersionId"]
    upload = where | {"UploadId": s3.create_multipart_upload(**where)["UploadId"]}
    part = s3.upload_part_copy(**upload, PartNumber=1, CopySource=where | {"VersionId": "null"})["CopyPartResult"]
    second = s3.complete_multipart_upload(
        **upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    )
    marker = s3.delete_object(**where)
    assert (marker["DeleteMarker"], history(account, bucket)) == (True, [None, b"0", b"1", b"0"])
    assert (s3.list_objects_v2(Bucket=bucket)["KeyCount"], error_of(s3.get_object, **where)) == (0, "NoSuchKey")
    for id, code in ((marker["VersionId"], "MethodNotAllowed"), ("0" * 32, "NoSuchVersion"), ("x", "InvalidArgument")):
        assert error_of(s3.get_object, **where, VersionId=id) == code
    assert error_of(s3.delete_bucket, Bucket=bucket) == "BucketNotEmpty"

    s3.delete_object(**where, VersionId=marker["VersionId"])
    assert s3.head_object(**where)["VersionId"] == second["VersionId"]
    s3.put_object_tagging(**where, VersionId=first, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    assert s3.get_object_tagging(**where)["TagSet"] == []
    assert s3.copy_object(**where, CopySource=where | {"VersionId": first})["CopySourceVersionId"] == first
    assert s3.get_object(**where)["TagCount"] == 1

    set_versioning(account, bucket, "Suspended")
    s3.put_object(**where, Body=b"22")
    assert (history(account, bucket), usage(account)) == ([b"22", b"1", b"0", b"1"], [(4, 5)])
    assert s3.delete_object(**where)["VersionId"] == "null"
    assert (history(account, bucket), usage(account)) == ([None, b"1", b"0", b"1"], [(4, 3)])
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket, MaxKeys=1):
        [one] = page.get("Versions") or page["DeleteMarkers"]  # The next page begins after a deleted version.
        s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k", "VersionId": one["VersionId"]}]})
    assert usage(account) == [(0, 0)]
    assert set(cloud.data_files()) <= before


def test_a_deletion_with_an_unmet_condition_keeps_its_object(account):
    s3, bucket = account.s3, account.bucket()
    etag = s3.put_object(Bucket=bucket, Key="k", Body=b"1")["ETag"]
    assert error_of(s3.delete_object, Bucket=bucket, Key="k", IfMatchSize=2) == "PreconditionFailed"
    conditions = [{"ETag": "other"}, {"Size": 2}, {"LastModifiedTime": "2020-01-01"}, {"ETag": etag, "Size": 1}]
    done = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k"} | one for one in conditions]})
    assert ([one["Code"] for one in done["Errors"]], done["Deleted"]) == (["PreconditionFailed"] * 3, [{"Key": "k"}])


def test_versions_and_markers_count_against_the_quota_but_an_object_can_always_be_deleted(cloud, account):
    s3, where = account.s3, {"Bucket": set_versioning(account, account.bucket()), "Key": "k"}
    cloud.admin.ask("PUT", "nova0", f"/s3-quotas/{account.project_id}", json={"s3_objects": 2, "s3_size_mb": 1})
    large = s3.put_object(**where, Body=bytes(MIB))["VersionId"]
    assert error_of(s3.put_object, **where, Body=b"x") == "QuotaExceeded"
    s3.put_object(**where)
    assert error_of(s3.put_object, **where) == "QuotaExceeded"
    s3.delete_object(**where)
    assert error_of(s3.delete_object, **where) == "QuotaExceeded"
    s3.delete_object(**where, VersionId=large)
    assert usage(account) == [(2, 0)]


def test_lifecycle_rules_are_validated_stored_and_announced(account):
    s3, bucket = account.s3, account.bucket()

    def put(rules):
        s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": rules})

    rule = {"ID": "a b", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 2}}
    rule["AbortIncompleteMultipartUpload"] = {"DaysAfterInitiation": 1}
    put([rule])
    for change, code in [
        ({"Expiration": {"Days": 0}}, "InvalidArgument"),
        ({"Expiration": {"Date": "2030-01-01T01:00:00Z"}}, "InvalidArgument"),
        ({"Expiration": {"Days": 1, "ExpiredObjectDeleteMarker": True}}, "MalformedXML"),
        ({"Filter": {"Prefix": "a", "And": {"Prefix": ""}}}, "MalformedXML"),
        ({"Filter": {"Tag": {"Key": "a", "Value": "b"}}}, "InvalidRequest"),
        ({"Filter": {"Prefix": "x" * 2**18}}, "MaxMessageLengthExceeded"),
        ({"Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]}, "NotImplemented"),
    ]:
        assert error_of(put, rules=[rule | change]) == code
    many = [{"Status": "Enabled", "Expiration": {"Days": 1}}] * 1001
    assert (error_of(put, rules=[rule, rule]), error_of(put, rules=many)) == ("InvalidArgument", "MalformedXML")
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == [rule]
    announced, head = s3.put_object(Bucket=bucket, Key="tmp/a"), s3.head_object(Bucket=bucket, Key="tmp/a")
    day = head["LastModified"] + datetime.timedelta(days=3)
    expected = f'expiry-date="{day:%a, %d %b %Y} 00:00:00 GMT", rule-id="a%20b"'
    assert announced["Expiration"] == head["Expiration"] == expected
    assert "Expiration" not in s3.put_object(Bucket=bucket, Key="kept")
    assert s3.create_multipart_upload(Bucket=bucket, Key="tmp/b")["AbortRuleId"] == "a%20b"


@pytest.mark.full
@pytest.mark.once
def test_a_restore_names_lost_versions_and_revives_neither_access_nor_withdrawn_rules(tmp_path):
    with running(tmp_path) as cloud:
        account, stranger, machine = cloud.account(), cloud.account(), cloud.machine
        s3, bucket = account.s3, set_versioning(account, account.bucket(ACL="public-read-write"))
        where = {"Bucket": bucket, "Key": "k"}
        ids = [s3.put_object(**where, Body=body, ACL="public-read")["VersionId"] for body in (b"1", b"2", b"3")]
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}/*"}
        s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": statement}))
        rules = [{"Status": "Enabled", "Expiration": {"Days": 1}}]
        s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": rules})
        machine.run("backup", "--no-images", str(tmp_path / "n.tar"))
        s3.delete_object(**where, VersionId=ids[0])
        s3.put_object_acl(**where, VersionId=ids[1], ACL="private")
        s3.delete_object(**where)
        s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
        s3.delete_bucket_policy(Bucket=bucket)
        s3.delete_bucket_lifecycle(Bucket=bucket)
        s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"BlockPublicAcls": True})

        machine.run("restore", str(tmp_path / "n.tar"), "--yes")
        machine.run("store", "accept")
        assert data_findings(machine) == [("warning", f"the data is missing of S3 object {bucket}/k")]
        machine.run("store", "files", "--delete-lost-objects", "--yes")
        assert [level for level, _ in data_findings(machine)] == ["ok"]
        assert history(account, bucket) == [b"3", b"2"]
        assert stores.sql(machine.state / "store.sqlite", "SELECT objects, size FROM s3_bucket") == [(2, 2)]
        assert [error_of(stranger.s3.get_object, **where, VersionId=id) for id in ids[1:]] == ["AccessDenied"] * 2
        assert stranger.s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 1
        assert error_of(stranger.s3.put_object, **where) == "AccessDenied"
        assert error_of(s3.put_object, **where, ACL="public-read") == "AccessDenied"
        assert error_of(s3.get_bucket_lifecycle_configuration, Bucket=bucket) == "NoSuchLifecycleConfiguration"


def test_a_policy_does_not_prevent_a_purge(cloud, account):
    bucket, before = set_versioning(account, account.bucket()), set(cloud.data_files())
    account.s3.put_object(Bucket=bucket, Key="k", Body=b"data")
    account.s3.delete_object(Bucket=bucket, Key="k")
    statement = {"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": "*"}
    account.s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": statement}))
    id = cloud.admin.post("nova0", "/operations/purge", {"project_id": account.project_id})["operation"]["id"]
    wait_until(lambda: cloud.admin.get("nova0", f"/operations/{id}")["operation"]["status"] == "done", "it is purged")
    (other := cloud.account()).s3.create_bucket(Bucket=bucket)
    assert not history(other, bucket) and set(cloud.data_files()) <= before
