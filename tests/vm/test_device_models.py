"""The real libvirt and QEMU start a guest with each firmware, bus and device model that the host offers."""

import dataclasses
import json

import libvirt_qemu
import pytest
from msgspec.structs import replace

from nova0.controller.compute.devices import requested
from nova0.host.virt.libvirt.library import libvirt
from nova0.system import programs
from tests.tiers import sample
from tests.unit.host import lab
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


@pytest.mark.parametrize(
    ("wanted", "missing", "expected"),
    [("vmxnet3", "none", "vmxnet3"), ("VirtualVmxnet3", "vmxnet3", "e1000e"), ("pcnet", "pcnet", "e1000")],
)
def test_a_nic_of_vmware_that_qemu_lacks_is_replaced(
    host, driver, tiny_image, tmp_path, monkeypatch, wanted, missing, expected
):
    """Red Hat builds QEMU without these two models. The script hides one of them from the real QEMU's list."""
    run, script = programs.run, tmp_path / "qemu"
    script.write_text(f'#!/bin/sh\n"$@" | grep -v {missing}\n')
    monkeypatch.setattr(
        programs,
        "run",
        lambda words, *rest, **more: run(["sh", str(script), *words] if "help" in words else words, *rest, **more),
    )
    first, second = lab.an_instance().ports[0], replace(lab.an_instance().ports[0], mac="fa:16:3e:00:00:99")
    server = instance(2, ports=(first,))
    server = replace(server, image=replace(server.image, properties={"hw_vif_model": wanted}))
    try:
        driver.define(server, disks(host, server, tiny_image))
        driver.attach_interface(server, replace(second, id="0badc0de-1111-4222-8333-444444444444"))
        text = driver.on_guest("inspecting", server.uuid, lambda domain: domain.XMLDesc())
        assert text.count(f"<model type='{expected}'/>") == 2
    finally:
        driver.remove(server.uuid)
