"""A cloud with different drivers places each server where it can run, and refuses unsupported actions at once."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace
from served import image_row

from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.hosts import host_records
from nova0.controller.scheduler.filters.driver_filter import DriverFilter
from nova0.controller.scheduler.request import Request
from tests.unit.host.lab import kill_host, start_host

BOXES, REMOTE = (f"tests.unit.virt.simulated_drivers:{name}" for name in ("Boxes", "Remote"))
DRIVERS = {"boxes": BOXES, "both": f"fake,{BOXES}", "remote": REMOTE}


@pytest.fixture(scope="module")
def images(compute):
    """Start the hosts beside lab1, which runs only virtual machines, and return the images by name."""
    cloud, hosts = compute.cloud, []
    for name, driver in DRIVERS.items():
        hosts.append(start_host(cloud.net, name, cloud.services.state_dir / name, compute_driver=driver))
        assert hosts[-1].adoption.adopted.wait(30)
    kinds = {"box": ("raw", "exe"), "qcow2 box": ("qcow2", "exe"), "uml": ("raw", "uml"), "vmdk": ("vmdk", "hvm")}
    yield cloud.store.write(
        lambda: {
            name: image_row(name, disk_format=disk_format, properties={"hw_vm_mode": mode})
            for name, (disk_format, mode) in kinds.items()
        }
    )
    for host in hosts:
        kill_host(host)


def host_of(compute, uuid, status="ACTIVE"):
    return compute.wait(uuid, status, compute.cloud.admin)["OS-EXT-SRV-ATTR:host"]


def fault(compute, **more):
    admin = compute.cloud.admin
    return compute.wait(compute.boot("refused", admin, wait=False, **more), "ERROR", admin)["fault"]["message"]


def test_each_kind_of_server_goes_to_the_hosts_that_run_it(compute, images):
    def hosts(image):
        return {host_of(compute, compute.boot("s", imageRef=image)) for _ in range(3)}

    assert hosts(images["box"]) == {"boxes", "both"}
    assert hosts(compute.image_id) <= {"lab1", "both"}
    assert host_of(
        compute, compute.boot("s", compute.cloud.admin, imageRef=images["vmdk"], availability_zone="nova:remote")
    )


def test_a_server_that_no_driver_can_run_is_refused_with_the_reason(compute, images):
    assert "boxes driver does not support config drive" in fault(compute, imageRef=images["box"], config_drive=True)
    assert "does not support qcow2 images (convert the image to raw)" in fault(compute, imageRef=images["qcow2 box"])
    assert "boxes does not run virtual machines" in fault(compute, availability_zone="nova:boxes")
    assert "does not run User-Mode Linux guests" in fault(compute, imageRef=images["uml"])
    tenant = {"imageRef": images["vmdk"], "networks": [{"uuid": compute.network_id}]}
    assert "remote driver does not support tenant networks" in fault(compute, availability_zone="nova:remote", **tenant)


@pytest.mark.covers("S238")
def test_an_unsupported_action_is_refused_at_once_and_names_the_driver(compute, images):
    admin = compute.cloud.admin
    box = compute.boot("box", admin, imageRef=images["box"], availability_zone="nova:both")
    machine = compute.boot("machine", admin, availability_zone="nova:both")
    volume = {"volumeAttachment": {"volumeId": "7b2bd5a6-7d8e-4c53-9c0e-3d3f5e0f6a11"}}
    live = {"host": None, "block_migration": "auto"}
    answers = {
        "pause": compute.act(box, "pause", http=admin),
        "snapshot": compute.act(box, "createImage", {"name": "copy"}, admin),
        "live migration. Use a cold migration": compute.act(box, "os-migrateLive", live, admin, version="2.68"),
        "shelve": compute.act(box, "shelve", http=admin),
        "VNC console": compute.act(box, "os-getVNCConsole", {"type": "novnc"}, admin),
        "volumes": admin.post(f"/v2.1/servers/{box}/os-volume_attachments", volume),
    }
    for what, answer in answers.items():
        assert answer.status_code == 501 and f"the boxes driver does not support {what}" in answer.text
    history = admin.get(f"/v2.1/servers/{box}/os-instance-actions").json()["instanceActions"]
    assert [one["action"] for one in history] == ["create"]
    assert compute.act(machine, "pause", http=admin).status_code == 202
    compute.wait(machine, "PAUSED", admin)


def test_a_server_keeps_its_driver_through_a_rebuild_and_a_migration(compute, images):
    admin = compute.cloud.admin
    box = compute.boot("box", admin, imageRef=images["box"], availability_zone="nova:both")
    answer = compute.act(box, "rebuild", {"imageRef": compute.image_id}, admin)
    assert answer.status_code == 400 and "boxes driver runs containers" in answer.text
    assert compute.act(box, "migrate", http=admin).status_code == 202
    assert host_of(compute, box, "VERIFY_RESIZE") == "boxes"


def test_hosts_report_standard_traits(compute, images):
    def having(trait):
        answer = compute.cloud.admin.get(
            f"/placement/resource_providers?required={trait}", headers={"OpenStack-API-Version": "placement 1.39"}
        )
        return {one["name"] for one in answer.json()["resource_providers"]}

    assert having("COMPUTE_IMAGE_TYPE_RAW") == {"lab1", "boxes", "both"}
    assert having("COMPUTE_VOLUME_ATTACH") == {"lab1", "both"}
    assert having("COMPUTE_IMAGE_TYPE_VMDK") == {"remote"}


def test_a_host_without_snapshots_is_no_target_for_a_server_that_has_some(compute, images):
    uuid = compute.boot("s", imageRef=images["box"])
    request = compute.cloud.store.read(lambda: Request.of(InstanceRow.known("uuid", uuid)))
    state = compute.cloud.store.read(lambda: host_records.state_of(HostRow.known("host", "boxes")))
    for drivers in (state.drivers, ()):  # Release 0.1.0 reports no drivers.
        host = SimpleNamespace(host="boxes", state=replace(state, drivers=drivers))
        assert not DriverFilter().lack(host, request)[1]
        assert "snapshots" in DriverFilter().lack(host, replace(request, has_snapshots=True))[1]
