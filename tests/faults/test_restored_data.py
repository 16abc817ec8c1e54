"""After a restore, every resource is complete, or what it lacks is named."""

import json

import pytest

from tests import stores
from tests.aws.clouds import error_of, running
from tests.faults.lab import upload
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    with running(tmp_path_factory.mktemp("restored")) as made:
        made.store = made.machine.environment.get("NOVA0_STORE") or made.machine.state / "store.sqlite"
        yield made


def data_findings(machine, subject="data files"):
    findings = json.loads(machine.run("doctor", "--fake", "--json", code=None).stdout)
    return [(one["level"], one["found"]) for one in findings if one["subject"] == subject]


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
    refused = machine.run("backup", "--all", str(tmp_path / "all"), code=1)
    assert f"{lost[0]}: the file" in refused.stdout + refused.stderr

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


def test_doctor_reports_a_lost_volume_and_snapshot_until_they_are_deleted(cloud, tmp_path):
    machine, admin = cloud.machine, cloud.admin

    def create(kind, **values):
        id = admin.post("block-storage", f"/{kind}s", {kind: values})[kind]["id"]
        wait_until(lambda: admin.get("block-storage", f"/{kind}s/{id}")[kind]["status"] == "available")
        return id

    def delete(kind, id):
        admin.ask("DELETE", "block-storage", f"/{kind}s/{id}")
        wait_until(lambda: id not in str(admin.get("block-storage", f"/{kind}s")))

    volume = create("volume", size=1, name="scratch")
    snapshot = create("snapshot", volume_id=create("volume", size=1), name="monday")
    machine.run("backup", "--no-images", str(tmp_path / "n.tar"))
    delete("volume", volume)
    delete("snapshot", snapshot)
    machine.run("restore", str(tmp_path / "n.tar"), "--yes")
    assert "snapshot monday: has no data in volume" in machine.run("store", "accept").stdout
    [(level, text)] = data_findings(machine, "missing data")
    assert (level, text) == ("warning", "no host has the data of volume scratch, snapshot monday")
    delete("volume", volume)
    delete("snapshot", snapshot)
    assert not data_findings(machine, "missing data")


def test_adopted_servers_and_volumes_keep_what_only_the_database_knew(cloud, tmp_path, monkeypatch):
    monkeypatch.setattr("nova0.cli.cloud.cloud.COMPUTE_MICROVERSION", "2.73")
    machine, account = cloud.machine, cloud.account()
    ec2, member = account.ec2, account.openstack
    account.wait(account.run()["InstanceId"], "running")  # This creates the default VPC.
    group = member.post("compute", "/os-server-groups", {"server_group": {"name": "g", "policy": "affinity"}})
    kind = cloud.admin.post("block-storage", "/types", {"volume_type": {"name": "secret"}})["volume_type"]["id"]
    encryption = {"provider": "luks", "control_location": "front-end"}
    cloud.admin.post("block-storage", f"/types/{kind}/encryption", {"encryption": encryption})
    machine.run("backup", backup := str(tmp_path / "n.tar"))

    tags = [{"ResourceType": "instance", "Tags": [{"Key": "env", "Value": "prod"}]}]
    wanted = {"DisableApiTermination": True, "ClientToken": "once", "TagSpecifications": tags}
    account.wait(instance := account.run(**wanted)["InstanceId"], "running")
    image = member.get("image", "/images", name="tiny")["images"][0]["id"]
    flavor = next(one["id"] for one in member.get("compute", "/flavors")["flavors"] if one["name"] == "m1.nano")
    body = {"name": "db", "imageRef": image, "flavorRef": flavor, "networks": "none", "description": "d", "tags": ["t"]}
    hints = {"os:scheduler_hints": {"group": group["server_group"]["id"]}}
    server = "/servers/" + member.post("compute", "/servers", {"server": body} | hints)["server"]["id"]
    wait_until(lambda: member.get("compute", server)["server"]["status"] == "ACTIVE")
    member.post("compute", f"{server}/action", {"lock": {"locked_reason": "audit"}})
    body = {"size": 1, "volume_type": "secret", "description": "d", "metadata": {"a": "b"}}
    volume = member.post("block-storage", "/volumes", {"volume": body})["volume"]["id"]
    wait_until(lambda: member.get("block-storage", f"/volumes/{volume}")["volume"]["status"] == "available")
    snapshot = member.post("block-storage", "/snapshots", {"snapshot": {"volume_id": volume}})["snapshot"]["id"]
    wait_until(lambda: member.get("block-storage", f"/snapshots/{snapshot}")["snapshot"]["status"] == "available")

    def attributes():
        shown, disk = (
            member.get("compute", server)["server"],
            member.get("block-storage", f"/volumes/{volume}")["volume"],
        )
        return (
            [shown[name] for name in ("description", "tags", "locked", "locked_reason", "server_groups")],
            [disk[name] for name in ("description", "metadata", "encrypted", "created_at")],
            [account.instance(instance)[name] for name in ("Tags", "ClientToken", "InstanceType", "SecurityGroups")],
        )

    before = attributes()
    for _ in range(2):  # The second restore replaces a database that does not have these resources either.
        machine.run("restore", backup, "--yes")
    found = machine.json("store", "accept", "--adopt")["differences"]
    assert [(one["kind"], one["error"], one["lost"]) for one in found] == [
        ("volume", "", []),
        *[("server", "", [])] * 2,
        ("snapshot", "", ["name", "time", "metadata"]),
    ]
    assert attributes() == before
    assert error_of(ec2.terminate_instances, InstanceIds=[instance]) == "OperationNotPermitted"
    assert account.run(**wanted)["InstanceId"] == instance
    assert not (machine.state / "adoptable.json").exists()


def test_a_newer_volume_snapshot_is_named_and_adopted(cloud, tmp_path):
    machine, admin = cloud.machine, cloud.admin

    def create(kind, **values):
        id = admin.post("block-storage", f"/{kind}s", {kind: values})[kind]["id"]
        wait_until(lambda: admin.get("block-storage", f"/{kind}s/{id}")[kind]["status"] == "available")
        return id

    volume = create("volume", size=1)
    machine.run("backup", "--no-images", str(tmp_path / "n.tar"))
    snapshot = create("snapshot", volume_id=volume, name="newer")
    restored = machine.run("restore", str(tmp_path / "n.tar"), "--yes").stdout
    assert f"- project admin, volume snapshots: newer ({snapshot})" in restored
    assert snapshot in machine.run("store", "accept").stdout and snapshot not in str(
        admin.get("block-storage", "/snapshots")
    )
    machine.run("store", "accept", "--adopt")
    assert admin.get("block-storage", f"/snapshots/{snapshot}")["snapshot"]["name"] == f"adopted-{snapshot}"
    create("volume", size=1, snapshot_id=snapshot)
