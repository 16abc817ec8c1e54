"""After a restore, every resource is readable or is named as lost."""

import json

import pytest

from tests import stores
from tests.aws.clouds import error_of, running
from tests.faults.lab import upload

pytestmark = pytest.mark.postgresql


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    with running(tmp_path_factory.mktemp("restored")) as made:
        made.store = made.machine.environment.get("NOVA0_STORE") or made.machine.state / "store.sqlite"
        yield made


def data_findings(machine):
    findings = json.loads(machine.run("doctor", "--fake", "--json", code=None).stdout)
    return [(one["level"], one["found"]) for one in findings if one["subject"] == "data files"]


def test_lost_data_is_named_until_it_is_deleted(cloud, tmp_path):
    machine, account = cloud.machine, cloud.account()
    s3, bucket = account.s3, account.bucket()
    for key in ("unchanged", "overwritten", "assembled", "deleted/ü"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"old")
    uploads = {}
    for key in ("assembled", "aborted"):
        target = {"Bucket": bucket, "Key": key}
        target["UploadId"] = s3.create_multipart_upload(**target)["UploadId"]
        uploads[key] = target, s3.upload_part(**target, PartNumber=1, Body=b"a part")["ETag"]
    image = upload(cloud.admin, "gone", b"image data")
    machine.run("backup", "--no-images", str(tmp_path / "n.tar"))
    s3.put_object(Bucket=bucket, Key="overwritten", Body=b"newer", ServerSideEncryption="AES256")
    s3.put_object(Bucket=bucket, Key="new", Body=b"new")
    s3.delete_object(Bucket=bucket, Key="deleted/ü")
    target, etag = uploads["assembled"]
    s3.complete_multipart_upload(**target, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    s3.abort_multipart_upload(**uploads["aborted"][0])
    cloud.admin.ask("DELETE", "image", f"/images/{image}")
    newer_image = upload(cloud.admin, "newer", b"image data")

    lost = [f"S3 object {bucket}/deleted/ü", f"S3 upload {bucket}/aborted", f"image {image} (gone)"]
    restored = machine.run("restore", str(tmp_path / "n.tar"), "--yes").stdout
    assert f"{bucket}/overwritten keeps its current content" in restored
    for output in (restored, machine.run("store", "accept").stdout):
        assert [line for line in output.splitlines() if "is missing" in line] == [
            f"the data of {one} is missing" for one in lost
        ]
    [missing, unreferenced] = data_findings(machine)
    assert missing == ("warning", f"the data is missing of {', '.join(lost)}")
    assert unreferenced[0] == "warning" and unreferenced[1].startswith("2 data files")
    assert error_of(s3.get_object, Bucket=bucket, Key="deleted/ü") == "InternalError"

    delete = ("store", "files", "--delete-lost-objects", "--delete-unreferenced", "--json")
    machine.run(*delete, code=2)
    assert (machine.state / "images" / newer_image).exists()
    done = json.loads(machine.run(*delete, "--yes", code=1).stdout)
    assert [one["id"] for one in done["missing_data"]] == [image] and len(done["deleted_files"]) == 2
    assert not (machine.state / "images" / newer_image).exists()
    listed = [one["Key"] for one in s3.list_objects_v2(Bucket=bucket)["Contents"]]
    contents = {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in listed}
    assert contents == {"assembled": b"a part", "overwritten": b"newer", "unchanged": b"old"}
    assert not s3.list_multipart_uploads(Bucket=bucket).get("Uploads")
    assert stores.sql(cloud.store, "SELECT objects, size FROM s3_bucket") == [(3, 14)]
    cloud.admin.ask("DELETE", "image", f"/images/{image}")
    assert [level for level, _ in data_findings(machine)] == ["ok"]
