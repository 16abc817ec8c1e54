"""Forms, CORS, the URLs that the JavaScript SDKs sign, and the settings that apply to each kind of upload."""

import os

import pytest
import requests
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.aws.clouds import error_of
from tests.aws.test_s3 import MIB, read


def submit(form, data, changes=None, url=None):
    fields, files = form["fields"] | (changes or {}), {"file": ("C:\\dir\\a.txt", data), "after": (None, "ignored")}
    return requests.post(url or form["url"], fields, files=files, allow_redirects=False, timeout=30)


def code_of(response):
    return response.text.partition("<Code>")[2].partition("<")[0]


@pytest.mark.parametrize("version", ["s3", "s3v4"])
def test_a_form_stores_its_file_only_if_it_meets_every_condition(cloud, account, version):
    s3, bucket, data = account.client("s3", signature_version=version), account.bucket(), os.urandom(MIB)
    fields = {"Content-Type": "image/png", "x-amz-meta-a": "b"}
    conditions = [["starts-with", "$Content-Type", "image/"], {"x-amz-meta-a": "b"}, ["content-length-range", 2, MIB]]
    conditions += [["starts-with", f"${name}", ""] for name in ("success_action_redirect", "x-amz-checksum-crc32")]
    form, before = s3.generate_presigned_post(bucket, "up/${filename}", fields, conditions), set(cloud.data_files())
    for body, changes, code in [
        (b"x", {}, "EntityTooSmall"),
        (data + b"x", {}, "EntityTooLarge"),
        (b"xx", {"key": "elsewhere"}, "AccessDenied"),
        (b"xx", {"KEY": "elsewhere"}, "InvalidArgument"),
        (b"xx", {"Content-Type": "image/png, text/html"}, "AccessDenied"),
        (b"xx", {"Content-Type": "image/png\r\nSet-Cookie: a"}, "InvalidArgument"),
        (b"xx", {"x-amz-meta-a": None}, "AccessDenied"),
        (b"xx", {"acl": "public-read"}, "AccessDenied"),
        (b"xx", {"x-amz-checksum-crc32": "AAAAAA=="}, "BadDigest"),
        (b"xx", {"policy": s3.generate_presigned_post(bucket, "k")["fields"]["policy"]}, "SignatureDoesNotMatch"),
        (b"xx", {"policy": None}, "InvalidArgument"),
        (b"xx", {"x-ignore-me": "x" * (20 << 10)}, "MaxPostPreDataLengthExceededError"),
    ]:
        assert code_of(submit(form, body, changes)) == code, changes
    assert code_of(submit(form, b"xx", {"bucket": bucket}, f"{cloud.url}/{account.bucket()}")) == "AccessDenied"
    assert code_of(submit(form | {"fields": {"key": "k"}}, b"xx")) == "AccessDenied"
    assert "expired" in submit(s3.generate_presigned_post(bucket, "k", ExpiresIn=-1), b"xx").text
    unknown = s3.generate_presigned_post(bucket, "k", Conditions=[["ends-with", "$key", "k"]])
    assert code_of(submit(unknown, b"xx")) == "InvalidPolicyDocument"
    whole = requests.Request("POST", form["url"], data=form["fields"], files={"file": b"x" * 100}).prepare()
    for body in (whole.body[:-60], whole.body + bytes(20 << 10)):
        headers = {"Content-Type": whole.headers["Content-Type"]}
        assert code_of(requests.post(form["url"], body, headers=headers, timeout=30)) == "MalformedPOSTRequest"
    assert set(cloud.data_files()) == before

    cloud.admin.ask("PUT", "nova0", f"/s3-quotas/{account.project_id}", json={"s3_size_mb": 1})
    assert submit(form, data, {"success_action_redirect": "javascript:alert(1)"}).status_code == 204
    stored = s3.get_object(Bucket=bucket, Key="up/a.txt")
    assert (stored["Body"].read(), stored["ContentType"], stored["Metadata"]) == (data, "image/png", {"a": "b"})
    assert code_of(submit(form, b"xx", {"key": "up/more"})) == "QuotaExceeded"
    moved = submit(form, b"xx", {"success_action_redirect": "http://app.example/?a=1"})
    assert moved.headers["Location"].startswith(f"http://app.example/?a=1&bucket={bucket}&key=up%2Fa.txt&etag=")


def test_cors_rules_apply_only_to_their_bucket_even_if_it_has_the_name_of_an_api(cloud, account):
    s3, origin = account.client("s3", signature_version="s3v4"), {"Origin": "http://a.app.example"}
    s3.create_bucket(Bucket="identity")
    url = s3.generate_presigned_url("put_object", {"Bucket": "identity", "Key": "v3"})

    def allowed(method, url, **headers):
        headers = {f"Access-Control-Request-{name}": value for name, value in headers.items()}
        response = requests.request(method, url, headers=origin | headers, timeout=30)
        return response.status_code, response.headers.get("Access-Control-Allow-Origin")

    assert allowed("OPTIONS", url, Method="PUT") == (403, None)
    rules = [{"AllowedOrigins": ["http://*.app.example"], "AllowedMethods": ["GET", "PUT"], "AllowedHeaders": ["X-*"]}]
    assert (
        error_of(s3.put_bucket_cors, Bucket="identity", CORSConfiguration={"CORSRules": rules * 101}) == "MalformedXML"
    )
    s3.put_bucket_cors(Bucket="identity", CORSConfiguration={"CORSRules": rules})
    assert s3.get_bucket_cors(Bucket="identity")["CORSRules"] == rules
    assert allowed("OPTIONS", url, Method="PUT", Headers="x-a, x-b") == allowed("PUT", url) == (200, origin["Origin"])
    assert allowed("GET", url) == (403, origin["Origin"])
    for method, names in ("DELETE", ""), ("PUT", "x-a, other"), ("PUT", "X-Auth-Token"), ("PUT", "x-a," * 65):
        assert allowed("OPTIONS", url, Method=method, Headers=names) == (403, None)
    for path in ("/identity/v3", "/"):
        assert allowed("GET", cloud.url + path)[1] is allowed("OPTIONS", cloud.url + path, Method="GET")[1] is None
    with_token = requests.get(url, headers=origin | {"X-Auth-Token": "x"}, timeout=30)
    assert "Access-Control-Allow-Origin" not in with_token.headers
    origin["Origin"] += ".other"
    assert allowed("OPTIONS", url, Method="PUT") == (403, None)


def test_a_presigned_url_can_repeat_headers_and_carry_the_checksum_of_no_bytes(account):
    s3, where = account.s3, {"Bucket": account.bucket(), "Key": "k"}

    def put(query, headers=None, *, is_sent=True):
        request = AWSRequest("PUT", f"{account.url}/{where['Bucket']}/k?{query}", headers=headers)
        S3SigV4QueryAuth(Credentials(account.access_key, account.secret_key), "s3", "us-east-1").add_auth(request)
        return requests.put(request.url, b"hello", headers=headers if is_sent else None, timeout=30)

    assert put("x-amz-meta-a=b", {"x-amz-meta-a": "b"}, is_sent=False).ok
    assert s3.head_object(**where)["Metadata"] == {"a": "b"}
    empty = "x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32"
    assert put(f"{empty}&Content-Type=text%2Fplain&Cache-Control=max-age%3D60").ok
    head = s3.head_object(**where, ChecksumMode="ENABLED")
    assert (head["ContentType"], head["ContentLength"], "ChecksumCRC32" in head) == ("text/plain", 5, False)
    assert put(f"{empty}&partNumber=1&uploadId={s3.create_multipart_upload(**where)['UploadId']}").ok
    assert code_of(put("x-amz-checksum-crc32=BAAAAA%3D%3D")) == "BadDigest"
    assert code_of(put(empty, {"x-amz-checksum-crc32": "AAAAAA=="})) == "BadDigest"
    assert code_of(put("retention")) == "NotImplemented"
    url = s3.generate_presigned_url("get_object", where)
    cached = requests.get(url, headers={"If-None-Match": head["ETag"]}, timeout=30)
    assert (cached.status_code, cached.headers["Cache-Control"]) == (304, "max-age=60")


def test_a_url_of_signature_version_2_cannot_be_turned_to_a_setting(account):
    s3 = account.client("s3", signature_version="s3")
    url = s3.generate_presigned_url("delete_bucket", {"Bucket": account.bucket()})
    assert code_of(requests.delete(f"{url}&publicAccessBlock", timeout=30)) == "AccessDenied"


def test_default_encryption_covers_every_kind_of_upload(cloud, account):
    s3, bucket, data = account.s3, account.bucket(), os.urandom(100)
    s3.put_object(Bucket=bucket, Key="plain", Body=data)

    def encrypt(algorithm):
        rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": algorithm}}]
        s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": rules})

    assert error_of(encrypt, algorithm="aws:kms") == "NotImplemented"
    assert error_of(s3.put_object, Bucket=bucket, Key="k", ServerSideEncryption="aws:kms") == "NotImplemented"
    encrypt("AES256")
    s3.put_object(Bucket=bucket, Key="put", Body=data)
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/plain")
    submit(s3.generate_presigned_post(bucket, "form"), data)
    headers = {"Content-Type": "application/octet-stream"}
    account.openstack.ask("PUT", "nova0", f"/buckets/{bucket}/content?key=ui", data=data, headers=headers)
    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = {"Parts": [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=data)["ETag"]}]}
    assert error_of(s3.complete_multipart_upload, **upload, MultipartUpload=parts, MpuObjectSize=1) == "InvalidRequest"
    s3.complete_multipart_upload(**upload, MultipartUpload=parts, MpuObjectSize=100)
    for key in ("put", "copy", "form", "ui", "parts"):
        assert s3.head_object(Bucket=bucket, Key=key)["ServerSideEncryption"] == "AES256"
        assert read(account, bucket, key) == data
    assert [path.read_bytes() for path in cloud.data_files()].count(data) == 1


def test_defaults_and_prices_are_accepted_but_missing_features_are_not(account):
    s3, bucket = account.s3, account.bucket()
    where = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**where, Body=b"x", StorageClass="STANDARD_IA", BucketKeyEnabled=True, ChecksumAlgorithm="SHA512")
    [listed] = s3.list_objects_v2(Bucket=bucket)["Contents"]
    assert (listed["StorageClass"], listed["ChecksumAlgorithm"]) == ("STANDARD_IA", ["SHA512"])
    copy = where | {"CopySource": where, "StorageClass": "REDUCED_REDUNDANCY"}
    assert error_of(s3.copy_object, **copy, ExpectedSourceBucketOwner="1" * 12) == "AccessDenied"
    s3.copy_object(**copy, ExpectedSourceBucketOwner=account.project_id)
    assert s3.head_object(**where)["StorageClass"] == "REDUCED_REDUNDANCY"
    s3.put_bucket_accelerate_configuration(Bucket=bucket, AccelerateConfiguration={"Status": "Enabled"})
    assert s3.get_bucket_accelerate_configuration(Bucket=bucket)["Status"] == "Enabled"
    s3.put_bucket_logging(Bucket=bucket, BucketLoggingStatus={})
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={})
    s3.put_bucket_request_payment(Bucket=bucket, RequestPaymentConfiguration={"Payer": "BucketOwner"})
    for call, parameters in [
        (s3.put_object, {"Key": "k", "StorageClass": "GLACIER"}),
        (s3.put_bucket_request_payment, {"RequestPaymentConfiguration": {"Payer": "Requester"}}),
        (s3.put_bucket_notification_configuration, {"NotificationConfiguration": {"EventBridgeConfiguration": {}}}),
        (s3.put_bucket_versioning, {"VersioningConfiguration": {"Status": "Enabled", "MFADelete": "Enabled"}}),
    ]:
        assert error_of(call, Bucket=bucket, **parameters) == "NotImplemented"
