"""`nova0 copy` and `nova0 rename` on an ephemeral cloud."""

import pytest

from nova0.cli.cloud import workflows
from nova0.cli.failure import Failure
from nova0.cli.servers import secure_shell, servers
from tests.unit.cli.test_everyday import admin as admin
from tests.unit.cli.test_everyday import demo as demo
from tests.unit.cli.test_everyday import nova0 as nova0
from tests.unit.cli.test_everyday import started as started
from tests.waiting import wait_until


@pytest.fixture
def web(nova0):
    id = nova0("launch tiny web --cpus 2 --memory 256M --json")["id"]
    nova0("volume create data 1")
    nova0("volume attach data web")
    return id


def wait_for_only(cloud, *wanted):
    """Wait until the project has exactly these servers and volumes, and no snapshots or private images."""

    def names():
        kinds = (("compute", "servers"), ("block-storage", "volumes"), ("block-storage", "snapshots"))
        found = [one for service, key in kinds for one in cloud.pages(service, f"/{key}", key)]
        return {one["name"] for one in found + cloud.get("image", "/images", visibility="private")["images"]}

    wait_until(lambda: names() == set(wanted), names)


def test_a_copy_has_the_settings_and_the_volumes_of_its_source(nova0, demo, web):
    demo.post("network", "/security-groups", {"security_group": {"name": "extra"}})
    demo.post("compute", f"/servers/{web}/action", {"addSecurityGroup": {"name": "extra"}})
    source = nova0("show web --json")
    nova0("expose web 80")
    assert "not copied: exposed port 80" in nova0("copy web twin")
    twin = nova0("show twin --json")
    assert all(twin[key] == source[key] for key in ("flavor", "key", "security_groups", "status")) and twin["key"]
    assert [one["network"] for one in twin["addresses"]] == ["private"]
    assert "not copied: volume data" in nova0("copy web bare --no-volumes")
    assert "already exists" in nova0("copy web twin", code=1)
    assert "already exists" in nova0("rename bare twin", code=1)
    assert nova0("rename bare plain --json")["name"] == "plain"
    nova0("rm twin")
    wait_for_only(demo, "web", "data", "plain", "twin-data")


def test_a_root_volume_is_always_copied(nova0, demo):
    image = nova0("image show tiny --json")["id"]
    root = {"uuid": image, "source_type": "image", "destination_type": "volume", "boot_index": 0, "volume_size": 1}
    wanted = {"name": "web", "flavorRef": "42", "networks": "none", "block_device_mapping_v2": [root]}
    demo.post("compute", "/servers", {"server": wanted})
    wait_until(lambda: servers.find(demo, "web")["status"] == "ACTIVE", "the server is running")
    assert "created volume twin-vda" in nova0("copy web twin --no-volumes")


def test_the_login_user_outlives_the_image(nova0, demo, tmp_path):
    (tmp_path / "disk.raw").write_bytes(bytes(1 << 20))
    nova0(f"image add {tmp_path}/disk.raw --name own --user ann")
    nova0("launch own web --no-wait")
    wait_until(lambda: servers.find(demo, "web")["status"] == "ACTIVE", "the server is running")
    nova0("copy web twin")
    assert secure_shell._user(demo, servers.find(demo, "twin")) == "ann"


@pytest.mark.parametrize("cause", ["cancelled", "No valid host", "VolumeLimitExceeded", "Quota exceeded"])
def test_a_copy_that_does_not_finish_leaves_nothing(cause, demo, admin, web):
    if cause == "No valid host":
        for host in ("fake1", "fake2", "fake3"):
            admin.ask("PUT", "compute", "/os-services/disable", json={"host": host, "binary": "nova-compute"})
    elif cause != "cancelled":
        service, key = ("compute", "instances") if cause == "Quota exceeded" else ("block-storage", "volumes")
        admin.ask("PUT", service, f"/os-quota-sets/{demo.project_id}", json={"quota_set": {key: 1}})
    with pytest.raises(Failure, match=cause) as failure:
        operation = workflows.start(demo, "copy-server", {"server_id": web, "name": "twin"})
        if cause == "cancelled":
            demo.post("nova0", f"/operations/{operation['id']}/cancel", None)
        workflows.wait(demo, operation)
    assert "fake1" not in failure.value.message
    has_started = bool(demo.get("nova0", "/operations")["operations"])
    assert has_started == (cause in ("cancelled", "No valid host"))  # Quotas are checked before the first step.
    wait_for_only(demo, "web", "data")
    wait_until(lambda: not servers.find(demo, web)["OS-EXT-STS:task_state"], "the source is idle")


def test_a_copy_stays_in_its_project(admin, web):
    with pytest.raises(Failure, match="another project"):
        workflows.start(admin, "copy-server", {"server_id": web, "name": "twin"})
