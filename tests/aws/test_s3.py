"""The S3 API, as boto3 and plain HTTP clients use it."""

import base64
import datetime
import hashlib
import http.client
import io
import os
import signal
import subprocess
from contextlib import closing
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit

import pytest
import requests
from boto3.s3.transfer import TransferConfig
from botocore.auth import S3SigV4Auth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.aws.clouds import error_of, running
from tests.waiting import wait_until

MIB = 2**20


def read(account, bucket, key, **more):
    return account.s3.get_object(Bucket=bucket, Key=key, **more)["Body"].read()


@pytest.mark.postgresql
@pytest.mark.covers("S012", "S038", "S104", "S229")
def test_objects_are_stored_listed_copied_and_deleted(account):
    s3, bucket = account.s3, account.bucket()
    keys = sorted(["a/1", "a/2", "B", "../../etc/passwd", "é +&<>%2F"], key=str.encode)
    for key in keys:
        stored = s3.put_object(Bucket=bucket, Key=key, Body=key.encode(), Metadata={"n": "1"}, Tagging="k=v")
        assert stored["ETag"] == f'"{hashlib.md5(key.encode()).hexdigest()}"'
    assert [read(account, bucket, key).decode() for key in keys] == keys
    for call in ("list_objects", "list_objects_v2"):
        pages = s3.get_paginator(call).paginate(Bucket=bucket, PaginationConfig={"PageSize": 2})
        assert list(pages.search("Contents[].Key")) == keys
    assert s3.list_objects_v2(Bucket=bucket, Delimiter="/")["CommonPrefixes"] == [{"Prefix": "../"}, {"Prefix": "a/"}]
    assert read(account, bucket, "a/1", Range="bytes=1-") == b"/1"
    assert error_of(s3.get_object, Bucket=bucket, Key="B", IfMatch='"other"') == "PreconditionFailed"
    assert error_of(s3.put_object, Bucket=bucket, Key="B", IfNoneMatch="*") == "PreconditionFailed"
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/B")
    assert s3.head_object(Bucket=bucket, Key="copy")["Metadata"] == {"n": "1"}
    assert s3.get_object_tagging(Bucket=bucket, Key="copy")["TagSet"] == [{"Key": "k", "Value": "v"}]
    assert error_of(s3.get_bucket_policy, Bucket=bucket) == "NoSuchBucketPolicy"
    assert error_of(s3.delete_bucket, Bucket=bucket) == "BucketNotEmpty"
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in [*keys, "copy"]]})
    s3.delete_bucket(Bucket=bucket)
    assert s3.list_buckets()["Buckets"] == []


@pytest.mark.postgresql
@pytest.mark.parametrize("options", [{"ChecksumAlgorithm": "SHA256"}, {"ServerSideEncryption": "AES256"}])
def test_a_multipart_object_is_read_across_its_parts(cloud, account, options):
    bucket, data, before = account.bucket(), os.urandom(11 * MIB), set(cloud.data_files())
    config = TransferConfig(multipart_chunksize=5 * MIB, use_threads=False, preferred_transfer_client="classic")
    account.s3.upload_fileobj(io.BytesIO(data), bucket, "big", ExtraArgs=options, Config=config)
    assert read(account, bucket, "big") == data
    assert read(account, bucket, "big", Range=f"bytes={5 * MIB - 3}-{10 * MIB + 2}") == data[5 * MIB - 3 : 10 * MIB + 3]
    is_plain = any(path.read_bytes() == data[: 5 * MIB] for path in set(cloud.data_files()) - before)
    assert is_plain == ("ServerSideEncryption" not in options)
    account.s3.delete_object(Bucket=bucket, Key="big")
    wait_until(lambda: set(cloud.data_files()) <= before, "the parts are removed")


def test_a_refused_upload_leaves_the_old_object(cloud, account):
    s3, bucket = account.s3, account.bucket()
    s3.put_object(Bucket=bucket, Key="k", Body=b"old")
    before, wrong = set(cloud.data_files()), base64.b64encode(hashlib.md5(b"other").digest()).decode()
    assert error_of(s3.put_object, Bucket=bucket, Key="k", Body=b"new", ContentMD5=wrong) == "BadDigest"
    assert error_of(s3.put_object, Bucket=bucket, Key="k", Body=b"new", ChecksumCRC32="AAAAAA==") == "BadDigest"
    forged = account.client("s3", secret_key="wrong")
    assert error_of(forged.put_object, Bucket=bucket, Key="k", Body=b"new") == "SignatureDoesNotMatch"
    cloud.machine.run("aws", "quota", account.project_id, "--size-mb", "1", "--buckets", "1", OS_CLOUD="nova0-admin")
    assert error_of(s3.put_object, Bucket=bucket, Key="k", Body=bytes(MIB + 1)) == "QuotaExceeded"
    assert error_of(account.bucket) == "TooManyBuckets"
    tags = {"TagSet": [{"Key": "k", "Value": "x" * 5 * MIB}]}
    assert error_of(s3.put_bucket_tagging, Bucket=bucket, Tagging=tags) == "MaxMessageLengthExceeded"
    assert read(account, bucket, "k") == b"old"
    assert set(cloud.data_files()) == before


def put_exactly(url, headers, body):
    """Send a PUT request with no other header than these and Host. Return the status and the text."""
    parts = urlsplit(url)
    with closing(http.client.HTTPConnection(parts.netloc, timeout=30)) as connection:
        connection.putrequest("PUT", f"{parts.path}?{parts.query}", skip_accept_encoding=True)
        for name, value in headers.items():
            connection.putheader(name, value)
        connection.endheaders(body)
        response = connection.getresponse()
        return response.status, response.read().decode()


@pytest.mark.parametrize("operation", ["put_object", "upload_part"])
def test_an_upload_with_an_undeclared_or_ambiguous_length_changes_nothing(account, operation):
    s3, where = account.client("s3", signature_version="s3v4"), {"Bucket": account.bucket(), "Key": "k"}
    if operation == "upload_part":
        where |= {"UploadId": s3.create_multipart_upload(**where)["UploadId"], "PartNumber": 1}
    getattr(s3, operation)(**where, Body=b"precious")

    def size():
        if operation == "put_object":
            return s3.head_object(**where)["ContentLength"]
        return s3.list_parts(Bucket=where["Bucket"], Key="k", UploadId=where["UploadId"])["Parts"][0]["Size"]

    def signed(headers):
        request = AWSRequest("PUT", s3.generate_presigned_url(operation, where).partition("X-Amz-")[0], headers=headers)
        request.url = request.url.rstrip("?&")
        S3SigV4QueryAuth(Credentials(account.access_key, account.secret_key), "s3", "us-east-1").add_auth(request)
        return request.url

    framed, encoding = b"5\r\nhello\r\n0\r\n\r\n", {"Content-Encoding": "aws-chunked"}
    decoded = {"x-amz-decoded-content-length": "5"}
    for headers, body, status, code in [
        ({}, b"", 411, "MissingContentLength"),
        ({}, b"hello", 411, "MissingContentLength"),
        ({"Transfer-Encoding": "chunked"}, framed, 411, "MissingContentLength"),
        ({"Content-Length": "15"} | encoding | decoded, framed, 400, "InvalidRequest"),
        ({"Content-Length": "15"} | encoding, framed, 400, "InvalidRequest"),
        ({"Content-Length": "15"} | decoded, framed, 400, "InvalidRequest"),
    ]:
        answer = put_exactly(signed(headers), headers, body)
        assert (answer[0], f"<Code>{code}<" in answer[1], size()) == (status, True, 8), headers
    plain = {"Content-Length": "5"} | encoding | decoded
    assert (put_exactly(signed(plain), plain, b"hello")[0], size()) == (200, 5)
    assert (put_exactly(signed({}), {"Content-Length": "0"}, b"")[0], size()) == (200, 0)


def test_an_aws_chunked_upload_is_decoded(account):
    """boto3 uses this encoding only with HTTPS, so the test selects it."""
    s3, bucket, data, sent = account.client("s3"), account.bucket(), os.urandom(3 * MIB + 1), {}
    s3.meta.events.register(
        "before-call", lambda context, **_: context["checksum"]["request_algorithm"].update({"in": "trailer"})
    )
    s3.meta.events.register("before-send", lambda request, **_: sent.update(request.headers))
    s3.put_object(Bucket=bucket, Key="k", Body=data)
    assert sent["Content-Encoding"] == b"aws-chunked"
    assert read(account, bucket, "k", ChecksumMode="ENABLED") == data


@pytest.mark.root
def test_a_full_disk_is_reported_and_keeps_the_old_object(cloud, account):
    bucket, directory = account.bucket(), cloud.machine.state / "objects"
    directory.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=65m", "tmpfs", directory], check=True)
    try:
        account.s3.put_object(Bucket=bucket, Key="k", Body=b"old")
        assert error_of(account.s3.put_object, Bucket=bucket, Key="k", Body=bytes(2 * MIB)) == "InsufficientStorage"
        assert (read(account, bucket, "k"), len(cloud.data_files())) == (b"old", 1)
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)


@pytest.mark.long
def test_memory_stays_flat_for_an_object_of_5_gib(cloud, account, tmp_path):
    status = Path(f"/proc/{int((cloud.machine.state / 'run/controller.lock').read_text())}/status")

    def peak_mib():
        return int(status.read_text().partition("VmHWM:")[2].split()[0]) / 1024

    where, before = {"Bucket": account.bucket(), "Key": "k"}, peak_mib()
    with (tmp_path / "sparse").open("w+b") as file:
        file.truncate(5 * 2**30)
        assert requests.put(account.s3.generate_presigned_url("put_object", where), data=file, timeout=300).ok
    assert sum(map(len, account.s3.get_object(**where)["Body"].iter_chunks(MIB))) == 5 * 2**30
    assert peak_mib() - before < 15


def test_only_public_objects_are_open_and_none_runs_script(cloud, account):
    bucket, stranger, reader = account.bucket(), cloud.account(), cloud.account("reader", account.project_id)
    account.s3.put_object(Bucket=bucket, Key="private", Body=b"secret")
    account.s3.put_object(Bucket=bucket, Key="page", Body=b"<script>", ContentType="text/html", ACL="public-read")
    assert error_of(stranger.s3.get_object, Bucket=bucket, Key="private") == "AccessDenied"
    assert error_of(stranger.s3.list_objects_v2, Bucket=bucket) == "AccessDenied"
    assert error_of(stranger.s3.create_bucket, Bucket=bucket) == "BucketAlreadyExists"
    theft = {"Bucket": stranger.bucket(), "Key": "k", "CopySource": f"{bucket}/private"}
    assert error_of(stranger.s3.copy_object, **theft) == "AccessDenied"
    assert read(reader, bucket, "private") == b"secret"
    assert error_of(reader.s3.delete_object, Bucket=bucket, Key="private") == "AccessDenied"
    assert requests.get(f"{cloud.url}/{bucket}/private", timeout=30).status_code == 403
    assert requests.put(f"{cloud.url}/{bucket}/page", data=b"x", timeout=30).status_code == 403
    for path, headers in ((f"{bucket}/page", {}), ("page", {"Host": f"{bucket}.localhost:{cloud.port}"})):
        page = requests.get(f"{cloud.url}/{path}", headers=headers, timeout=30)
        assert (page.text, page.headers["X-Content-Type-Options"]) == ("<script>", "nosniff")
        assert "sandbox" in page.headers["Content-Security-Policy"]
        assert "allow-" not in page.headers["Content-Security-Policy"]


@pytest.mark.parametrize("version", ["s3", "s3v4"])
def test_a_presigned_url_works_for_one_object_until_it_expires(cloud, account, version):
    s3, where = account.client("s3", signature_version=version), {"Bucket": account.bucket(), "Key": "k"}
    assert requests.put(s3.generate_presigned_url("put_object", where), data=b"data", timeout=30).ok
    url = s3.generate_presigned_url("get_object", where)
    assert requests.get(url, timeout=30).content == b"data"
    assert requests.get(url.replace("/k?", "/other?"), timeout=30).status_code == 403
    assert requests.delete(url, timeout=30).status_code == 403
    past = datetime.datetime.now(datetime.UTC).replace(tzinfo=None) - datetime.timedelta(minutes=2)
    with mock.patch("botocore.auth.get_current_datetime", return_value=past):
        expired = s3.generate_presigned_url("get_object", where, ExpiresIn=60 if version == "s3v4" else -60)
    assert "expired" in requests.get(expired, timeout=30).text
    signature = urlsplit(url).query.partition("Signature=")[2][:16]
    assert not any(signature in path.read_text() for path in cloud.machine.state.glob("log/*.log"))


def test_purging_a_project_removes_its_buckets(cloud, account):
    bucket, before = account.bucket(), set(cloud.data_files())
    account.s3.put_object(Bucket=bucket, Key="k", Body=b"data")
    upload = account.s3.create_multipart_upload(Bucket=bucket, Key="m")["UploadId"]
    account.s3.upload_part(Bucket=bucket, Key="m", UploadId=upload, PartNumber=1, Body=b"part")
    account.ec2.create_vpc(CidrBlock="10.9.0.0/16")
    id = cloud.admin.post("nova0", "/operations/purge", {"project_id": account.project_id})["operation"]["id"]
    wait_until(
        lambda: cloud.admin.get("nova0", f"/operations/{id}")["operation"]["status"] == "done", "the purge has ended"
    )
    cloud.account().s3.create_bucket(Bucket=bucket)
    wait_until(lambda: set(cloud.data_files()) <= before, "the files are removed")


@pytest.mark.once
def test_an_acknowledged_object_survives_a_kill_and_is_restored_from_a_backup(tmp_path):
    with running(tmp_path) as cloud:
        account, machine = cloud.account(), cloud.machine
        bucket = account.bucket()
        account.s3.put_object(Bucket=bucket, Key="k", Body=b"data", ServerSideEncryption="AES256")
        first = int((machine.state / "run/controller.lock").read_text())
        os.kill(first, signal.SIGKILL)
        wait_until(lambda: machine.run("aws", "env", code=None).returncode == 0, "the controller has restarted")
        assert read(account, bucket, "k") == b"data"

        machine.run("backup", "--all", str(tmp_path / "backups"))
        machine.run("backup", "--verify", str(tmp_path / "backups"))
        machine.remove()
        machine.run("restore", str(tmp_path / "backups"), "--yes")
        cloud.start()
        assert read(account, bucket, "k") == b"data"


@pytest.mark.parametrize("is_altered", [False, True])
def test_each_chunk_of_a_signed_upload_is_verified(account, is_altered):
    """The Java and Go SDKs send this encoding over plain HTTP, but boto3 does not."""
    bucket, chunks = account.bucket(), [b"a" * 65536, b"b" * 10, b""]
    headers = {"Content-Encoding": "aws-chunked", "x-amz-decoded-content-length": "65546"}
    request = AWSRequest("PUT", f"{account.url}/{bucket}/key", headers=headers)
    signer = S3SigV4Auth(Credentials(account.access_key, account.secret_key), "s3", "us-east-1")
    with mock.patch.object(signer, "payload", return_value="STREAMING-AWS4-HMAC-SHA256-PAYLOAD"):
        signer.add_auth(request)
    signature, body = request.headers["Authorization"].rpartition("=")[2], b""
    for chunk in chunks:
        lines = ["AWS4-HMAC-SHA256-PAYLOAD", request.context["timestamp"], signer.credential_scope(request), signature]
        signature = signer.signature(
            "\n".join(lines + [hashlib.sha256(one).hexdigest() for one in (b"", chunk)]), request
        )
        body += f"{len(chunk):x};chunk-signature={signature}\r\n".encode() + chunk + b"\r\n"
    body = body.replace(b"b" * 10, b"c" * 10) if is_altered else body
    response = requests.put(request.url, body, headers=dict(request.headers), timeout=60)
    if is_altered:
        assert "<Code>SignatureDoesNotMatch<" in response.text
        assert error_of(account.s3.get_object, Bucket=bucket, Key="key") == "NoSuchKey"
    else:
        assert read(account, bucket, "key") == b"".join(chunks)
