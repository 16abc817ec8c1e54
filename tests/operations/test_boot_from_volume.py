"""Servers that get volumes when they are made, and those whose root is one."""

from __future__ import annotations

import json
from functools import partial

import pytest

from nova0.controller.compute.hosts import departure
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.servers import server_actions
from nova0.host.guests import volumes as guest_volumes
from nova0.objects.errors import VolumeError
from tests.operations import checker
from tests.operations.cases import CASES, OPTIONS
from tests.operations.client import HOST
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until


def mapping(source, uuid=None, **more):
    return {"source_type": source, "destination_type": "volume"} | ({"uuid": uuid} if uuid else {}) | more


def backed(world, *more, image=None):
    root = mapping("image", image or world.image, boot_index=0, volume_size=1, delete_on_termination=True)
    return world.boot(imageRef="", block_device_mapping_v2=[root, *more])


def volumes_of(world, server):
    return [one["id"] for one in world.show(server)["os-extended-volumes:volumes_attached"]]


@pytest.mark.covers("S170", "S376")
def test_its_root_is_made_of_an_image_and_takes_no_disk_of_its_host(world):
    kept = world.new_volume()
    blank = mapping("blank", volume_size=2, boot_index=1, tag="scratch", delete_on_termination=True)
    server = backed(world, mapping("volume", kept), blank, image=world.new_image(hw_vif_model="e1000"))
    root, made, _ = volumes_of(world, server)
    instance = world.record(server)
    assert [(one.device, one.boot_index) for one in instance.volumes] == [("vda", 0), ("vdb", 1), ("vdc", None)]
    assert (world.show(server)["image"], instance.image_properties["hw_vif_model"]) == ("", "e1000")
    assert world.sql("SELECT disk_gb FROM claim") == [(0,)]
    assert [world.volume(one)["status"] for one in (root, made, kept)] == ["in-use"] * 3
    assert world.detach_volume(server, root).status == 400
    world.refused(server, "createBackup", {"name": "b", "backup_type": "d", "rotation": 1}, 400, "volume-backed")
    world.do(server, "forceDelete")
    assert [world.volume(one)["status"] for one in (root, made, kept)] == ["gone", "gone", "available"]


@pytest.mark.covers("S390", "S377")
def test_it_boots_from_a_volume_by_the_first_syntax_and_a_flavor_can_ask_for_one(world):
    volume = world.new_volume(imageRef=world.image)
    server = world.boot(imageRef="", block_device_mapping=[{"device_name": "vda", "volume_id": volume}])
    assert volumes_of(world, server) == [volume]
    flavor = {"id": "kept", "name": "kept", "vcpus": 1, "ram": 64, "disk": 3}
    assert world.request("POST", "/v2.1/flavors", {"flavor": flavor}).ok
    specs = {"extra_specs": {"nova0:root_on_volume": "true"}}
    assert world.request("POST", "/v2.1/flavors/kept/os-extra_specs", specs).ok
    [root] = volumes_of(world, world.boot(flavorRef="kept"))
    assert world.volume(root)["size"] == 3


def test_a_bad_mapping_leaves_nothing(world):
    plain, first = world.new_volume(), mapping("blank", volume_size=1)
    for devices, more, words in (
        ([mapping("volume", plain, boot_index=0)], {"imageRef": ""}, "not bootable"),
        ([first, mapping("volume", world.image)], {}, "could not be found"),
        ([first, mapping("volume", plain)], {"min_count": 2}, "multiple instances"),
        ([mapping("image", world.image, boot_index=0)], {}, "volume_size"),
        ([first | {"boot_index": 2}], {}, "Boot sequence"),
        ([first], {"imageRef": ""}, "Boot sequence"),
        ([first, mapping("blank", volume_size=1, disk_bus="scsi")], {}, "disk_bus"),
        (
            [{"source_type": "blank", "destination_type": "local", "guest_format": "swap"}],
            {},
            "no space for the requested swap",
        ),
    ):
        asked = world.create(block_device_mapping_v2=devices, **more)
        assert asked.status == 400 and words in json.dumps(asked.body), asked
    assert world.sql("SELECT id, status FROM volume") == [(plain, "available")]
    world.boot(block_device_mapping_v2=[mapping("volume", plain, boot_index=0)])  # beside an image Nova takes it


def test_a_boot_that_fails_holds_its_volumes_until_it_is_deleted(world):
    volume = world.new_volume()
    server = world.create(metadata={"nova0:fail": "start"}, block_device_mapping_v2=[mapping("volume", volume)]).server
    assert (world.rested(server)["status"], world.volume(volume)["status"]) == ("ERROR", "reserved")
    checker.settle(world)
    world.do(server, "forceDelete")
    assert world.volume(volume)["status"] == "available"


def test_it_moves_without_a_copy_and_is_shelved_without_an_image(world, option):
    for setting in OPTIONS.items():
        option(*setting)
    server, calls = backed(world), set()
    [root], images = volumes_of(world, server), world.sql("SELECT id FROM image")
    world.on_point = lambda moment, what, host: calls.add(what)
    for name in ("resize", "confirm", "migrate", "revert", "live", "shelve", "unshelve-in-place", "shelve", "offload",
                 "unshelve", "evacuate"):  # fmt: skip
        asked = CASES[name].ask(world, server)
        shown = world.rested(server)
        assert (name, world.outcome(asked), shown["status"]) == (name, ("done", None), CASES[name].ends)
        assert world.exports() == ([(root, shown[HOST])] if shown[HOST] else []), name
        checker.settle(world)
    assert not calls & {"export_disk", "receive_disk", "link_disk"} and world.sql("SELECT id FROM image") == images


def test_its_image_names_snapshots_of_its_volumes_and_boots_with_copies_of_them(world):
    server = backed(world, mapping("blank", volume_size=2))
    image = world.act(server, "createImage", {"name": "both"}).body["image_id"]
    world.wait_idle()
    shown = world.request("GET", f"/image/v2/images/{image}").json()
    assert (shown["status"], shown["size"]) == ("active", 0), world.sql("SELECT error FROM operation")
    copies = [world.volume(one) for one in volumes_of(world, world.boot(imageRef=image))]
    listed = json.loads(shown["block_device_mapping"])
    assert [(one["snapshot_id"], one["size"]) for one in copies] == [
        (listed[0]["snapshot_id"], 1),
        (listed[1]["snapshot_id"], 2),
    ]
    world.refused(server, "rebuild", {"imageRef": image}, 400, "backed by volume snapshots")


def test_an_image_of_a_stranger_does_not_reach_for_the_volumes_of_who_boots_it(world):
    volume = world.new_volume()
    snapshot = world.request("POST", "/volume/v3/snapshots", {"snapshot": {"volume_id": volume}}).json()["snapshot"]
    world.wait_idle()
    for named in ({"volume_id": volume, "delete_on_termination": True}, {"snapshot_id": snapshot["id"]}):
        image = world.new_image(block_device_mapping=json.dumps([named]))
        world.store.write(partial(ImageRow.change, {"id": image}, owner="stranger", visibility="community"))
        asked = world.create(imageRef=image)
        assert asked.status == 400 and "does not belong to the image" in str(asked.body), asked


def test_a_rebuild_does_not_write_over_a_root_that_another_server_got_meanwhile(world):
    kind = {"name": "many", "extra_specs": {"multiattach": "<is> True"}}
    assert world.request("POST", "/volume/v3/types", {"volume_type": kind}).ok
    root, other = world.new_volume(imageRef=world.image, volume_type="many"), world.boot()
    server = world.boot(imageRef="", block_device_mapping_v2=[mapping("volume", root, boot_index=0)])
    world.do(other, "os-stop")
    with world.held("prepare") as reached:
        asked = world.act(server, "rebuild", {"imageRef": world.new_image()})
        reached()
        attached = world.attach_volume(other, root)
        wait_until(lambda: world.outcome(attached) == ("done", None))
    world.wait_idle()
    assert world.volume(root)["volume_image_metadata"]["image_id"] == world.image
    assert "other servers" in world.outcome(asked)[1]


def test_it_is_rebuilt_and_rescued_from_the_microversions_that_know_how(world):
    server, other = backed(world), world.new_image(os_distro="other")
    [root] = volumes_of(world, server)

    def older(action, body):
        status = world.ask(server, action, "POST", "/action", {action: body}, "2.86").status
        return status, world.rested(server)["status"]

    assert older("rescue", {}) == older("rebuild", {"imageRef": other}) == (400, "ACTIVE")
    assert older("rebuild", {"imageRef": world.image}) == (202, "ACTIVE")
    assert not world.sql("SELECT 1 FROM operation WHERE kind = 'volume.reimage'")
    assert world.do(server, "rescue")["status"] == "RESCUE"
    world.do(server, "unrescue")
    assert world.do(server, "rebuild", {"imageRef": other})["status"] == "ACTIVE"
    assert (world.volume(root)["status"], world.volume(root)["volume_image_metadata"]["image_id"]) == ("in-use", other)
    assert world.record(server).image_properties["os_distro"] == "other"


def test_it_outlives_a_host_that_leaves_the_cluster_as_a_shelved_server(world):
    root = world.new_volume(imageRef=world.image)
    [(keeper,)] = world.sql("SELECT host FROM volume")
    host = next(host for host in HOSTS if host != keeper)
    server = world.boot(imageRef="", host=host, block_device_mapping_v2=[mapping("volume", root, boot_index=0)])
    departure.leave(world.machines[CONTROLLER].context, host)
    assert world.show(server)["status"] == "SHELVED_OFFLOADED"
    world.machines[host].driver.cut_power(server)  # as one that leaves does
    shown = world.do(server, "unshelve")
    assert (shown["status"], world.exports()) == ("ACTIVE", [(root, shown[HOST])])
    world.machines[host].resources.report()


def test_a_guest_with_an_agent_stands_still_for_all_snapshots_of_its_image_and_never_for_good(world, monkeypatch):
    image = world.new_image(hw_qemu_guest_agent="yes", os_require_quiesce="yes")
    server, seen = backed(world, mapping("blank", volume_size=1), image=image), []
    is_frozen = lambda: world.guests(world.show(server)[HOST])[server]["frozen"]  # noqa: E731
    world.on_point = lambda *point: point[:2] == ("after", "snapshot") and seen.append(is_frozen())
    world.do(server, "createImage", {"name": "still"})
    assert (seen, is_frozen()) == ([True, True], False)

    def fail(*point):
        if point[:2] == ("after", "snapshot"):
            raise VolumeError("it fails")

    world.on_point = fail
    asked = world.act(server, "createImage", {"name": "failed"})
    world.wait_idle()
    assert (world.outcome(asked)[0], is_frozen()) == ("failed", False)
    monkeypatch.setattr(guest_volumes, "FROZEN_S", 0.01)
    with world.held("freeze", "after") as reached:
        asked = world.act(server, "createImage", {"name": "late"})
        reached()
        wait_until(lambda: not is_frozen(), "its host thaws it unasked")
    world.wait_idle()
    assert "could not be quiesced" in world.outcome(asked)[1]
    assert len(world.sql("SELECT id FROM volume_snapshot")) == 2


def test_an_image_of_a_local_root_and_a_volume_survives_a_restart_and_leaves_nothing_if_it_fails(world):
    image = world.new_image(hw_qemu_guest_agent="yes", os_require_quiesce="yes")
    server = world.boot(imageRef=image, name="web", block_device_mapping_v2=[mapping("blank", volume_size=1)])
    row = world.store.read(lambda: InstanceRow.known("uuid", server))
    [(attachment,)] = world.sql("SELECT id FROM volume_attachment WHERE server_id = ?", server)

    def begin(name):
        body = {"name": name, "mappings": [{"attachment_id": attachment}]}  # Only the EC2 API sends mappings.
        context = server_actions.system_context(row)
        operation = world.store.write(lambda: server_actions.begin("createImage", server, context, body))
        return f"/image/v2/images/{operation.data['image_id']}"

    with world.held("export_disk") as reached:
        path = begin("both")
        reached()
        world.crash(CONTROLLER, returns=True)
    world.heal()
    world.wait_idle()
    [listed] = json.loads(world.request("GET", path).json()["block_device_mapping"])
    assert world.request("GET", f"{path}/file").text == f"{server} web"
    assert world.sql("SELECT id, status FROM volume_snapshot") == [(listed["snapshot_id"], "available")]

    def fail(*point):
        if point[:2] == ("after", "export_disk"):
            raise VolumeError("it fails")

    world.on_point = fail
    path = begin("failed")
    world.wait_idle()
    assert world.request("GET", path).status_code == 404
    assert world.sql("SELECT id FROM volume_snapshot") == [(listed["snapshot_id"],)]
    assert not world.guests(world.show(server)[HOST])[server]["frozen"]


def test_the_roots_bus_and_a_cd_survive_a_rebuild_and_an_image(world):
    def drives(server):
        return [(one.bus, one.is_cdrom, one.read_only) for one in world.record(server).volumes]

    root = mapping("image", world.image, boot_index=0, volume_size=1, disk_bus="scsi", guest_format="ext4")
    cd = mapping("image", world.new_iso(), boot_index=1, volume_size=1, device_type="cdrom")
    server, expected = world.boot(imageRef="", block_device_mapping_v2=[root, cd]), [("scsi", 0, 0), ("ide", 1, 1)]
    assert drives(server) == expected
    assert (
        world.do(server, "rebuild", {"imageRef": world.new_image()})["OS-EXT-SRV-ATTR:root_device_name"] == "/dev/sda"
    )
    image = world.act(server, "createImage", {"name": "both"}).body["image_id"]
    world.wait_idle()
    assert drives(server) == drives(world.boot(imageRef=image)) == expected
