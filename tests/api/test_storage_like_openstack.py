"""Requests about volumes and images get the answers that Cinder, Glance and Nova give."""

import pytest
from identity_requests import V3, member
from served import image_row
from volume_requests import V, act, becomes, make

from tests.waiting import wait_until


@pytest.fixture
def me(compute):
    return member(compute.cloud)


def new_type(compute, name, **specs):
    specs = {f"provisioning:{key}": value for key, value in specs.items()}
    return compute.cloud.admin.post(f"{V}/types", {"volume_type": {"name": name, "extra_specs": specs}})


def refused(answer, words, status=400):
    assert answer.status_code == status and words in answer.text, answer.text


def test_the_size_limits_of_a_type_are_enforced(compute, me):
    assert new_type(compute, "medium", min_vol_size="2", max_vol_size="3").ok
    for size, limit in ((1, "minimum"), (4, "maximum")):
        refused(me.post(f"{V}/volumes", {"volume": {"size": size, "volume_type": "medium"}}), limit)
        refused(act(me, make(me, size=size), "os-retype", new_type="medium"), limit)
    volume = make(me, size=2, volume_type="medium")
    refused(me.post(f"{V}/volumes", {"volume": {"size": 4, "source_volid": volume}}), "maximum")
    refused(act(me, volume, "os-extend", new_size=4), "maximum")
    assert act(me, volume, "os-extend", new_size=3).ok
    refused(new_type(compute, "wrong", max_vol_size="1G"), "max_vol_size")


@pytest.mark.parametrize("service", ["block-storage", "volumev3", "network"])
def test_registered_limits_are_enforced(compute, me, service):
    admin = compute.cloud.admin
    resource, path, body, status = ("volumes", f"{V}/volumes", {"volume": {"size": 1}}, 413)
    if service == "network":
        resource, path, body, status = ("network", "/network/v2.0/networks", {"network": {}}, 409)
    [found] = admin.get(f"{V3}/services?type={service}").json()["services"]
    wanted = {"service_id": found["id"], "resource_name": resource, "default_limit": 1}
    [limit] = admin.post(f"{V3}/registered_limits", {"registered_limits": [wanted]}).json()["registered_limits"]
    first, second = me.post(path, body), me.post(path, body)
    admin.delete(f"{V3}/registered_limits/{limit['id']}")
    assert first.ok and second.status_code == status


def test_encryption_takes_the_zero_values_of_go_clients(compute):
    path = f"{V}/types/{new_type(compute, 'secret').json()['volume_type']['id']}/encryption"
    wanted = {"provider": "luks", "control_location": "front-end", "key_size": 0, "cipher": ""}
    made = compute.cloud.admin.post(path, {"encryption": wanted}).json()["encryption"]
    assert (made["key_size"], made["cipher"]) == (512, "aes-xts-plain64")


def test_an_extended_volume_is_not_reverted(me):
    volume = make(me, size=1)
    snapshot = make(me, "snapshot", volume_id=volume)
    act(me, volume, "os-extend", new_size=2)
    becomes(me, volume, "available")
    refused(act(me, volume, "revert", snapshot_id=snapshot), "size")


def test_an_administrators_backup_does_not_depend_on_a_members(compute, me):
    volume = make(me, size=1)
    make(me, "backup", volume_id=volume)
    refused(compute.cloud.admin.post(f"{V}/backups", {"backup": {"volume_id": volume, "incremental": True}}), "project")


def test_what_a_request_for_servers_may_contain(compute, me):
    image = compute.cloud.store.write(lambda: image_row("any"))

    def create(*disks, **more):
        server = {"name": "s", "flavorRef": "1", "imageRef": image, "networks": "none"} | more
        server["block_device_mapping_v2"] = list(disks)
        return me.post("/v2.1/servers", {"server": server}, headers={"OpenStack-API-Version": "compute 2.94"})

    refused(create(hostname="web", min_count=2), "hostname")
    existing = {"source_type": "volume", "destination_type": "volume", "uuid": make(me, size=1)}
    refused(create(existing, max_count=2), "multiple instances")
    root = {"source_type": "image", "destination_type": "local", "uuid": image, "boot_index": 0, "volume_size": 1}
    answer = create(
        root, {"source_type": "blank", "destination_type": "volume", "volume_size": 1, "guest_format": "xfs"}
    )
    assert answer.status_code == 202, answer.text


@pytest.fixture
def image(me):
    return "/image" + me.post("/image/v2/images", {"disk_format": "raw", "container_format": "bare"}).json()["self"]


def upload(http, path, data, size):
    headers = {"Content-Type": "application/octet-stream", "X-OpenStack-Image-Size": size}
    return http("PUT", path, data=data, headers=headers)


def test_a_staged_import_takes_an_empty_uri(me, image):
    assert upload(me, f"{image}/stage", bytes(512), "512").ok
    assert me.post(f"{image}/import", {"method": {"name": "glance-direct", "uri": ""}}).status_code == 202
    wait_until(lambda: me.get(image).json()["status"] == "active")


@pytest.mark.parametrize("target", ["file", "stage"])
def test_an_upload_has_the_size_that_it_declares(me, image, target):
    for size in ("511", "513", "many"):
        for data in (bytes(512), iter([bytes(512)])):
            refused(upload(me, f"{image}/{target}", data, size), "X-OpenStack-Image-Size")
            assert me.get(image).json()["status"] == "queued"
