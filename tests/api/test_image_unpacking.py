"""The controller unpacks a staged file only on request, and within the project's quota."""

import gzip

from test_image import left_on_disk, make, show
from test_image_import import failure, stage
from test_image_quotas import project as project

from nova0.controller.image import unpacking
from nova0.system.fair_share import Slots
from tests.foreign_images import RAW, ROOT, disk, ova, piped, squashfs, tar
from tests.waiting import wait_until

START = "/nova0/v1/operations/unpack-image"


def start(http, data):
    image = make(http, disk_format="raw")
    assert stage(http, image, data).status_code == 204
    answer = http.post(START, {"image_id": image["id"], "file_name": "my.file"})
    assert answer.status_code == 202, answer.text
    return image, f"/nova0/v1/operations/{answer.json()['operation']['id']}"


def finish(http, image, path):
    wait_until(lambda: http.get(path).json()["operation"]["status"] != "running", "the import has ended")
    return show(http, image), http.get(path).json()["operation"]["error"]


def unpack(http, data):
    return finish(http, *start(http, data))


def test_the_contents_decide_the_format_and_the_properties(cloud):
    image, error = unpack(cloud.demo, ova("a.vmdk"))
    assert (error, image["disk_format"], image["hw_firmware_type"], image["min_disk"]) == (None, "qcow2", "uefi", 1)
    assert unpack(cloud.demo, squashfs(ROOT))[0]["disk_format"] == "root-tar"
    for data in (RAW, piped("zstd", RAW)):
        assert cloud.demo.get("/image" + unpack(cloud.demo, data)[0]["file"]).content == RAW


def test_a_refused_file_leaves_nothing(cloud):
    image, error = unpack(cloud.demo, tar(ROOT | {"../x": b""}))
    assert "my.file is unsafe" in error and image["status"] == "queued" and not left_on_disk(cloud, image)


def test_the_unpacked_size_counts_against_the_quota(cloud, project):
    (http := project).allow(image_size_total=2)
    image, error = unpack(http, gzip.compress(RAW + bytes(100 << 20)))
    assert "image_size_total" in error and not left_on_disk(cloud, image)
    assert unpack(http, gzip.compress(RAW * 2))[0]["size"] == 2 << 20
    assert http.post(START, {"image_id": make(cloud.demo)["id"]}).status_code == 404


def test_an_import_waits_for_a_slot_and_can_be_cancelled(cloud, monkeypatch):
    monkeypatch.setattr(unpacking, "_slots", Slots(0))
    image, path = start(cloud.demo, disk("vdi"))
    assert unpack(cloud.demo, RAW)[0]["status"] == "active"
    assert cloud.demo.post(f"{path}/cancel", None).ok
    assert finish(cloud.demo, image, path)[0]["status"] == "queued" and not left_on_disk(cloud, image)


def test_a_slow_conversion_is_stopped(cloud, monkeypatch):
    monkeypatch.setattr(unpacking, "BASE_TIMEOUT_S", -10)
    assert "takes too long" in unpack(cloud.demo, disk("vdi"))[1]


def test_a_vmdk_is_kept_for_hosts_that_need_it(cloud, monkeypatch):
    monkeypatch.setattr(unpacking, "_has_vmdk_hosts", lambda: True)
    assert unpack(cloud.demo, disk("vmdk"))[0]["disk_format"] == "vmdk"


def test_the_image_api_still_unpacks_nothing(cloud):
    stage(cloud.demo, image := make(cloud.demo, disk_format="raw"), gzip.compress(RAW))
    assert "compressed with gzip" in failure(cloud, cloud.demo, image=image)
