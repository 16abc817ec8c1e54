"""The real libvirt and QEMU start a guest with each firmware, bus and device model that the host offers."""

import dataclasses
import json

import libvirt_qemu
import pytest
from msgspec.structs import replace

from nova0.controller.compute.devices import requested
from nova0.host.virt.libvirt.library import libvirt
from tests.tiers import sample
from tests.vm.guests import CLUSTER, FLAVOR, disks, instance

pytestmark = pytest.mark.root

Q35 = {"hw_machine_type": "q35"}
WINDOWS = {"hw_firmware_type": "uefi", "os_secure_boot": "required", "hw_tpm_version": "2.0", "os_type": "windows"}
CASES = {
    "windows": (
        Q35 | WINDOWS | {"hw_disk_bus": "sata", "hw_tpm_model": "tpm-crb"},
        ["ide-hd", "tpm-crb", "usb-tablet"],
    ),
    "virtio-scsi": (Q35 | {"hw_disk_bus": "scsi", "hw_scsi_model": "virtio-scsi", "hw_cdrom_bus": "scsi"}, ["scsi-cd"]),
    "lsilogic": ({"hw_disk_bus": "scsi", "hw_firmware_type": "uefi"}, ["lsi53c895a", "scsi-hd", "cfi.pflash01"]),
    "ide": ({"hw_disk_bus": "ide", "hw_video_model": "cirrus", "hw_boot_menu": "yes"}, ["ide-hd", "cirrus-vga"]),
    "usb": ({"hw_disk_bus": "usb", "hw_tpm_version": "2.0", "hw_video_model": "virtio"}, ["usb-storage", "tpm-tis"]),
}


@pytest.fixture(scope="module")
def driver(host):
    return host.driver(CLUSTER)


@pytest.mark.parametrize("case", sample(CASES, gate=["windows", "virtio-scsi"]))
@pytest.mark.supports("libvirt", "firmware_and_device_models")
def test_qemu_has_the_devices_that_the_image_asks_for(host, driver, tiny_image, case):
    properties, expected = CASES[case]
    server = instance(1, devices=requested(FLAVOR, properties))
    server = replace(server, image=replace(server.image, properties=properties))
    assert set(server.devices.requirements()) <= set(driver.host_state().hardware.devices)
    files = dataclasses.replace(disks(host, server, tiny_image), kernel=None, ramdisk=None)
    files.directory.mkdir(parents=True)
    (files.directory / "config").write_bytes(bytes(4096))
    driver.owner().file(files.directory / "config")

    def started(domain):
        domain.createWithFlags(libvirt.VIR_DOMAIN_START_PAUSED)
        command = {"execute": "human-monitor-command", "arguments": {"command-line": "info qom-tree"}}
        return libvirt_qemu.qemuMonitorCommand(domain, json.dumps(command), 0)

    try:
        driver.define(server, dataclasses.replace(files, config_drive=files.directory / "config"))
        tree = driver.on_guest("starting", server.uuid, started)
        assert [name for name in expected if f"({name})" not in tree] == []
        driver.cut_power(server.uuid)
        state = driver.read_firmware_state(server, server.disk)
        assert (bool(state.variables), bool(state.tpm)) == (
            "hw_firmware_type" in properties,
            "hw_tpm_version" in properties,
        )
        driver.write_firmware_state(server, state)
        assert driver.read_firmware_state(server, server.disk) == state
    finally:
        driver.remove(server.uuid)
    assert not list(host.state_dir.glob("libvirt/lib/swtpm/*"))
