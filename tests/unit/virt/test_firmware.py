"""The choice of UEFI firmware, the XML of modern guests, and the files with their UEFI and TPM state."""

import dataclasses
import json
import xml.etree.ElementTree as ET
import zlib
from pathlib import Path

import pytest
from msgspec.structs import replace

from nova0.cli.operations.importing import image_properties
from nova0.controller.compute.devices import requested
from nova0.drivers.findings import Look
from nova0.host.disk.ownership import ours
from nova0.host.virt.libvirt import uefi
from nova0.host.virt.libvirt.checks import machine
from nova0.host.virt.libvirt.domain import firmware_state
from nova0.host.virt.libvirt.guest_xml import guest_xml
from nova0.objects.devices import KEYBOARD, MAX_STATE_BYTES, FirmwareState, GuestDevices
from nova0.objects.errors import DriverError
from nova0.objects.host import Hardware
from nova0.objects.instance import BlankDisk, Rescue
from nova0.objects.volume import AttachedVolume
from tests.unit.virt.test_guest_xml import DIRECTORY, FROM_DISK, INSTANCE, MACHINE, UUID, with_properties

pytestmark = pytest.mark.quick

PLAIN = uefi.Firmware(code=Path("/plain"), template=Path("/plain-vars"), machines=("pc-i440fx-*", "pc-q35-*"))
SECURE = uefi.Firmware(
    code=Path("/secure"), template=Path("/keys"), machines=("pc-q35-*",), secure_boot=True, needs_smm=True
)
HOST = dataclasses.replace(
    MACHINE,
    virt_type="kvm",
    firmwares=(SECURE, PLAIN),
    hardware=Hardware(machine_types={"": "pc-i440fx-7.2", "pc": "pc-i440fx-7.2", "q35": "pc-q35-7.2"}),
)
WINDOWS = {
    "hw_machine_type": "q35",
    "hw_firmware_type": "uefi",
    "os_secure_boot": "required",
    "hw_tpm_version": "2.0",
    "hw_tpm_model": "tpm-crb",
    "hw_disk_bus": "sata",
    "hw_vif_model": "e1000e",
    "os_type": "windows",
}


def server(**properties):
    return replace(with_properties(**properties), devices=requested(INSTANCE.flavor, properties))


def domain_of(instance, host=HOST):
    return ET.fromstring(guest_xml(instance, dataclasses.replace(FROM_DISK, config_drive=DIRECTORY / "config"), host))


def test_a_windows_guest_gets_secure_boot_a_tpm_and_local_time():
    domain = domain_of(server(**WINDOWS))
    assert (domain.findtext("os/loader"), domain.find("os/loader").get("secure")) == ("/secure", "yes")
    assert (domain.findtext("os/nvram"), domain.find("os/nvram").get("template")) == (
        f"{DIRECTORY}/disk.nvram",
        "/keys",
    )
    for path in (
        "features/smm[@state='on']",
        "features/hyperv/spinlocks[@retries='8191']",
        "clock[@offset='localtime']/timer[@name='hypervclock']",
        "devices/tpm[@model='tpm-crb']/backend[@version='2.0']",
        "devices/input[@bus='usb']",
    ):
        assert domain.find(path) is not None, path


def test_an_import_finds_the_properties_that_made_a_domain():
    scsi = {"hw_machine_type": "pc", "hw_disk_bus": "scsi", "hw_scsi_model": "virtio-scsi", "hw_firmware_type": "uefi"}
    for properties in (WINDOWS, scsi, {"hw_machine_type": "q35"}):
        domain = domain_of(server(**properties))
        assert image_properties(domain, domain.find("devices/disk")) == properties


def test_an_import_does_not_enable_secure_boot_without_enrolled_keys():
    features = "<firmware><feature name='enrolled-keys' enabled='no'/></firmware>"
    domain = ET.fromstring(f"<domain><os firmware='efi'>{features}<loader secure='yes'/></os></domain>")
    assert image_properties(domain, domain) == {"hw_machine_type": "pc", "hw_firmware_type": "uefi"}


def test_a_server_without_recorded_devices_ignores_its_images_properties():
    domain = domain_of(with_properties(**WINDOWS))
    assert [domain.find(path) for path in ("os/loader", "devices/tpm", "features/hyperv")] == [None] * 3
    assert (domain.find("devices/disk/target").get("bus"), domain.find("clock").get("offset")) == ("virtio", "utc")


def test_a_rescue_image_boots_with_its_own_firmware_and_leaves_the_servers_variables():
    rescue = Rescue(image=with_properties(hw_machine_type="pc").image, disk="2b")
    same = domain_of(replace(server(**WINDOWS), rescue=rescue))
    assert (same.findtext("os/loader"), same.findtext("os/nvram")) == ("/secure", f"{DIRECTORY}/disk-2b.nvram")
    bios = domain_of(replace(server(**WINDOWS), rescue=replace(rescue, firmware="bios")))
    assert bios.find("os/loader") is None and bios.find("devices/tpm") is not None


def test_a_full_ide_bus_and_missing_firmware_are_named():
    blanks = tuple(BlankDisk(device=f"vd{letter}", guest_format="ext4", size_mb=1) for letter in "bcd")
    with pytest.raises(DriverError, match="ide bus takes only 4 drives"):
        domain_of(replace(server(hw_disk_bus="ide"), blanks=blanks))
    with pytest.raises(DriverError, match=r"with Secure Boot for the machine type pc-q35-7\.2: install ovmf"):
        domain_of(server(**WINDOWS), dataclasses.replace(HOST, firmwares=(PLAIN,)))


def test_only_descriptors_with_raw_files_that_exist_count(tmp_path):
    shipped, local = tmp_path / "usr", tmp_path / "etc"
    shipped.mkdir(), local.mkdir()
    for name, disk_format, features in (
        ("10-missing", "raw", []),
        ("20-qcow2", "qcow2", []),
        ("30-disabled", "raw", []),
        ("40-keys", "raw", ["secure-boot", "enrolled-keys", "requires-smm"]),
        ("50-no-keys", "raw", ["secure-boot", "requires-smm"]),
        ("60-plain", "raw", []),
    ):
        if name != "10-missing":
            (tmp_path / name).touch()
        file = {"filename": str(tmp_path / name), "format": disk_format}
        descriptor = {
            "interface-types": ["uefi"],
            "mapping": {"device": "flash", "executable": file, "nvram-template": file},
            "targets": [{"architecture": "x86_64", "machines": ["pc-q35-*"]}],
            "features": features,
        }
        (shipped / f"{name}.json").write_text(json.dumps(descriptor))
    (local / "30-disabled.json").touch()
    builds = uefi.installed("x86_64", (shipped, local))
    assert [uefi.choose(builds, "pc-q35-7.2", secure).code.name for secure in (True, False)] == ["40-keys", "60-plain"]
    assert uefi.choose(builds, "pc-i440fx-7.2", False) is None and not uefi.installed("aarch64", (shipped, local))


def test_each_root_disk_has_its_own_tpm_state(tmp_path):
    states, active = firmware_state.TpmStates(tmp_path / "swtpm", UUID), tmp_path / f"swtpm/{UUID}/tpm2/tpm2-00.permall"
    states.activate("", has_tpm=True)
    assert states.read("", "2.0") == b""
    states.write("", "2.0", zlib.compress(b"first"))
    states.activate("1a", has_tpm=True)
    assert not active.exists()
    states.write("1a", "2.0", states.read("", "2.0"))
    assert active.read_bytes() == b"first"
    active.write_bytes(b"second")
    states.activate("2b", has_tpm=False)
    assert not active.parent.parent.exists()
    states.activate("", has_tpm=True)
    states.drop("1a")
    assert active.read_bytes() == b"first" and len(list(states.root.iterdir())) == 1
    states.activate("3c", has_tpm=True)
    states.drop_all()
    assert not list(states.root.iterdir())


def test_bad_state_from_another_host_leaves_the_variables_unchanged(tmp_path):
    path, template = tmp_path / "disk.nvram", tmp_path / "template"
    path.write_bytes(b"good"), template.write_bytes(b"none")
    for sent, words in (
        (b"garbage", "damaged"),
        (zlib.compress(b"half")[:-3], "incomplete"),
        (zlib.compress(b"other build"), "same firmware build"),
    ):
        with pytest.raises(DriverError, match=words):
            firmware_state.write_variables(path, sent, template, ours(), tmp_path / "scratch")
    assert zlib.decompress(firmware_state.read_variables(path, ours())) == b"good"
    with pytest.raises(DriverError, match="too large"):
        firmware_state.TpmStates(tmp_path, UUID).write("", "2.0", zlib.compress(bytes(MAX_STATE_BYTES + 1)))


def test_a_link_in_place_of_the_variables_is_not_followed(tmp_path):
    (tmp_path / "secret").write_text("a file of the host")
    (tmp_path / "disk.nvram").symlink_to(tmp_path / "secret")
    with pytest.raises(OSError, match="symbolic links"):
        firmware_state.read_variables(tmp_path / "disk.nvram", ours())


def test_a_logged_state_shows_no_contents():
    assert "sealed" not in repr(FirmwareState(tpm=b"sealed"))


def test_a_host_without_a_bios_gives_uefi_to_a_server_that_did_not_ask():
    devices = requested(INSTANCE.flavor, {"architecture": "aarch64"})
    assert devices.requirements() == []
    assert devices.on_host(("hw_firmware_type=uefi",)).keeps_state


def test_only_a_new_arm64_server_gets_a_keyboard():
    offered = ("hw_firmware_type=uefi", KEYBOARD)
    arm = dataclasses.replace(MACHINE, arch="aarch64", firmwares=(dataclasses.replace(PLAIN, machines=("virt*",)),))

    def keyboards(devices):
        domain = ET.fromstring(guest_xml(replace(INSTANCE, devices=devices), FROM_DISK, arm))
        return [one.get("bus") for one in domain.iterfind("devices/input[@type='keyboard']")]

    new = GuestDevices().on_host(offered)
    assert keyboards(new) == ["usb", "virtio"] and KEYBOARD in new.requirements()
    assert keyboards(GuestDevices(firmware="uefi")) == keyboards(GuestDevices().on_host(offered[:1])) == []


def test_doctor_finds_arm64_firmware_by_its_descriptor(tmp_path, monkeypatch):
    monkeypatch.setattr(machine.platform, "machine", lambda: "aarch64")
    monkeypatch.setattr(machine.kvm_probe, "answers", lambda state_dir: (True, ""))

    def is_missing():
        return any("required to boot arm64 guests" in repr(one) for one in machine.check(Look(tmp_path, root=tmp_path)))

    assert is_missing()
    (tmp_path / "firmware.fd").touch()
    file = {"filename": str(tmp_path / "firmware.fd"), "format": "raw"}
    descriptor = {
        "interface-types": ["uefi"],
        "mapping": {"executable": file, "nvram-template": file},
        "targets": [{"architecture": "aarch64", "machines": ["virt-*"]}],
        "features": [],
    }
    (tmp_path / "etc/qemu/firmware").mkdir(parents=True)
    (tmp_path / "etc/qemu/firmware/arm.json").write_text(json.dumps(descriptor))
    assert not is_missing()


@pytest.mark.parametrize(
    ("arch", "machine_type", "bus"), [("x86_64", "pc", "ide"), ("x86_64", "q35", "sata"), ("aarch64", "virt", "scsi")]
)
def test_a_cd_volume_gets_a_bus_that_the_machine_has(arch, machine_type, bus):
    cd = AttachedVolume(attachment_id=UUID, volume_id=UUID, device="vdb", bus="ide", read_only=True, is_cdrom=True)
    host = dataclasses.replace(HOST, arch=arch, firmwares=(dataclasses.replace(PLAIN, machines=("*",)),))
    disks = dataclasses.replace(FROM_DISK, volumes={UUID: DIRECTORY / UUID})
    domain = ET.fromstring(guest_xml(replace(server(hw_machine_type=machine_type), volumes=(cd,)), disks, host))
    assert domain.find("devices/disk[@device='cdrom']/target").get("bus") == bus
    assert (domain.find("devices/controller[@model='virtio-scsi']") is not None) == (bus == "scsi")
