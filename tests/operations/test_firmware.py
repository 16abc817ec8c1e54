"""Firmware and device properties: what the API refuses, and how UEFI and TPM state follows a server."""

import json

import msgspec
import pytest

from nova0.controller.db.sql.connection import DATABASE
from nova0.host.virt.driver import nvram_name
from nova0.objects.devices import FirmwareState, GuestDevices
from nova0.objects.metadata import ec2_meta_data
from tests.operations import checker
from tests.operations.cases import CASES, LIVE
from tests.operations.client import HOST

MODERN = {"hw_firmware_type": "uefi", "hw_tpm_version": "2.0", "hw_machine_type": "q35"}


def state_file(world, server):
    """Return the file in which the fake driver keeps the state."""
    return world.host_dirs[world.show(server)[HOST]] / "instances" / server / nvram_name(world.record(server).disk)


def write_state(world, server, secret):
    state_file(world, server).write_bytes(msgspec.json.encode(FirmwareState(variables=b"vars", tpm=secret)))


def tpm_of(world, server):
    path = state_file(world, server)
    return msgspec.json.decode(path.read_bytes(), type=FirmwareState).tpm if path.exists() else None


def flavor_with(world, name, **extra_specs):
    flavor = {"id": name, "name": name, "vcpus": 1, "ram": 64, "disk": 2}
    assert world.request("POST", "/v2.1/flavors", {"flavor": flavor}).ok
    assert world.request("POST", f"/v2.1/flavors/{name}/os-extra_specs", {"extra_specs": extra_specs}).ok
    return name


@pytest.mark.postgresql
def test_the_state_follows_a_server_through_every_move(world):
    server = world.boot(imageRef=world.new_image(**MODERN))
    for actions in (
        [("os-stop",), ("os-start",)],
        [("resize", {"flavorRef": world.flavors[1]}), ("confirmResize",)],
        [("migrate",), ("confirmResize",)],
        [("os-migrateLive", LIVE)],
        [("shelve",), ("unshelve",)],
        [("rescue",), ("unrescue",)],
    ):
        write_state(world, server, secret := actions[0][0].encode())
        for action in actions:
            world.do(server, *action)
        assert tpm_of(world, server) == secret
        checker.settle(world)
    assert not world.sql("SELECT * FROM shelved_firmware")
    assert len([path for host in world.host_dirs.values() for path in host.glob("instances/*/*.nvram")]) == 1


def test_the_cpu_topology_follows_a_resize_its_revert_and_a_rebuild(world):
    def topology():
        layout = world.machines[world.show(server)[HOST]].guests.records.get(server).instance.cpu_layout
        return layout and (layout.sockets, layout.cores)

    for vcpus in (2, 4):
        flavor = {"id": f"cpus{vcpus}", "name": f"cpus{vcpus}", "vcpus": vcpus, "ram": 64, "disk": 2}
        assert world.request("POST", "/v2.1/flavors", {"flavor": flavor}).ok
    server = world.boot(imageRef=world.new_image(os_type="windows"), flavorRef="cpus2")
    assert topology() == (1, 2)
    world.do(server, "resize", {"flavorRef": "cpus4"})
    assert topology() == (1, 4)
    world.do(server, "revertResize")
    assert topology() == (1, 2)
    world.do(server, "rebuild", {"imageRef": world.image})
    assert topology() is None


def test_a_revert_restores_the_state_that_matches_the_old_disk(world):
    server = world.boot(imageRef=world.new_image(**MODERN))
    write_state(world, server, b"before")
    world.do(server, "migrate")
    write_state(world, server, b"after")
    world.do(server, "revertResize")
    assert tpm_of(world, server) == b"before"


def test_no_image_contains_the_state_and_a_delete_erases_it(world):
    server = world.boot(imageRef=world.new_image(**MODERN))
    write_state(world, server, b"sealed key")
    encoded = json.loads(state_file(world, server).read_text())["tpm"]
    world.do(server, "createImage", {"name": "copy"})
    assert world.do(server, "shelve")["status"] == "SHELVED_OFFLOADED"
    assert encoded in world.sql("SELECT state FROM shelved_firmware")[0][0]
    assert encoded not in world.request("GET", "/image/v2/images").text
    images = [path.read_bytes() for path in (world.controller_dir / "images").iterdir() if path.is_file()]
    assert len(images) >= 2 and not any(b"sealed key" in image or encoded.encode() in image for image in images)
    world.do(server, "forceDelete")
    assert not world.sql("SELECT * FROM shelved_firmware")


def test_a_rebuild_chooses_the_devices_again_and_starts_with_new_state(world):
    server = world.boot(imageRef=world.new_image(**MODERN))
    write_state(world, server, b"old")
    assert world.attach_volume(server, world.new_volume()).body["volumeAttachment"]["device"] == "/dev/vdb"
    world.wait_idle()
    image = world.new_image(**MODERN, hw_disk_bus="scsi", os_secure_boot="optional")
    assert world.do(server, "rebuild", {"imageRef": image})["OS-EXT-SRV-ATTR:root_device_name"] == "/dev/sda"
    record = world.record(server)
    assert (record.devices.secure_boot, record.volumes[0].bus, tpm_of(world, server)) == ("required", "scsi", None)
    [attachment] = world.request("GET", f"/v2.1/servers/{server}/os-volume_attachments").json()["volumeAttachments"]
    assert attachment["device"] == ec2_meta_data(record, "2009-04-04")["block-device-mapping"]["ebs0"] == "/dev/sdb"


def test_a_server_of_an_earlier_release_keeps_its_hardware_until_it_is_rebuilt(world):
    image = world.new_image(**MODERN, hw_disk_bus="sata")
    server = world.boot(imageRef=image)
    spec = json.loads(world.sql("SELECT spec FROM instance WHERE uuid = ?", server)[0][0])
    del spec["devices"]
    update = "UPDATE instance SET spec = ? WHERE uuid = ?"
    world.store.write(lambda: DATABASE.execute_sql(update, (json.dumps(spec), server)) and None)
    for action in (("migrate",), ("confirmResize",), ("rescue",), ("unrescue",), ("shelve",), ("unshelve",)):
        world.do(server, *action)
        assert action == ("shelve",) or world.record(server).boot_devices == GuestDevices()
    world.do(server, "rebuild", {"imageRef": image})
    assert (world.record(server).devices.firmware, world.record(server).devices.disk_bus) == ("uefi", "sata")


def test_unsupported_values_are_refused_by_name(world):
    for name, value, others in (
        ("hw_firmware_type", "coreboot", {}),
        ("hw_firmware_type", "bios", {"architecture": "aarch64"}),
        ("os_secure_boot", "required", {"hw_firmware_type": "uefi"}),
        ("hw_tpm_version", "3", {}),
        ("hw_tpm_model", "tpm-crb", {"hw_tpm_version": "1.2"}),
        ("hw_disk_bus", "xen", {}),
        ("hw_disk_bus", "ide", {"hw_machine_type": "q35"}),
        ("hw_cdrom_bus", "fdc", {}),
        ("hw_scsi_model", "buslogic", {}),
        ("hw_vif_model", "netfront", {}),
        ("hw_video_model", "gop", {}),
        ("hw_mem_encryption", "True", {}),
        ("hw_firmware_stateless", "yes", {}),
        ("hw_emulation_architecture", "s390x", {}),
    ):
        asked = world.create(imageRef=world.new_image(**{name: value}, **others))
        assert asked.status == 400 and asked.body["badRequest"]["message"].startswith(f"{name}: "), asked


def test_a_flavor_can_ask_for_a_tpm_but_a_resize_cannot_add_one(world):
    flavor = flavor_with(world, "with-tpm", **{"hw:tpm_version": "2.0"})
    assert world.record(world.boot(flavorRef=flavor)).devices == GuestDevices(tpm_version="2.0", tpm_model="tpm-tis")
    asked = world.create(flavorRef=flavor, imageRef=world.new_image(hw_tpm_version="1.2"))
    assert asked.status == 400 and "but flavor with-tpm sets" in json.dumps(asked.body)
    world.refused(world.boot(), "resize", {"flavorRef": flavor}, 400, "hw:tpm_version=2.0")


def test_a_volume_joins_a_sata_bus_only_while_the_server_is_off(world):
    server, volume = world.boot(imageRef=world.new_image(hw_disk_bus="SATA")), world.new_volume()
    asked = world.attach_volume(server, volume)
    assert asked.status == 409 and "does not support hotplug" in json.dumps(asked.body)
    world.do(server, "os-stop")
    assert world.attach_volume(server, volume).body["volumeAttachment"]["device"] == "/dev/sdb"


def test_an_evacuation_does_not_separate_a_disk_from_its_tpm(world):
    root = {"source_type": "image", "destination_type": "volume", "volume_size": 1, "boot_index": 0}
    server = world.boot(imageRef="", block_device_mapping_v2=[root | {"uuid": world.new_image(**MODERN)}])
    asked = CASES["evacuate"].ask(world, server)
    assert asked.status == 400 and "TPM" in json.dumps(asked.body)


def test_a_rebuild_that_keeps_the_root_volume_keeps_the_state(world):
    image = world.new_image(**MODERN)
    root = {"source_type": "image", "destination_type": "volume", "volume_size": 1, "boot_index": 0, "uuid": image}
    server = world.boot(imageRef="", block_device_mapping_v2=[root])
    write_state(world, server, b"sealed key")
    disk = world.record(server).disk
    assert (
        world.ask(server, "rebuild", "POST", "/action", {"rebuild": {"imageRef": image}}, version="2.92").status == 202
    )
    assert world.rested(server)["status"] == "ACTIVE" and world.record(server).disk != disk
    assert tpm_of(world, server) == b"sealed key"


def test_another_rescue_image_boots_with_its_own_firmware(world):
    server = world.boot(imageRef=world.new_image(**MODERN))
    for body, firmware in (({"rescue_image_ref": world.image}, "bios"), (None, "uefi")):
        world.do(server, "rescue", body)
        assert world.record(server).boot_devices.firmware == firmware
        world.do(server, "unrescue")
