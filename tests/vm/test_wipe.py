"""The deploy ramdisk wipes an emulated machine whose disks are behind several kinds of controller."""

import subprocess

import pytest

from nova0.host.virt.baremetal.http_server import HttpServer
from nova0.host.virt.baremetal.machine import MachineError
from nova0.host.virt.redfish import boot_iso, ramdisk
from nova0.host.virt.redfish.driver import RedfishMachine
from tests.baremetal.mock_servers import SYSTEM, MockBmc
from tests.baremetal.simulated import enrolment

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]
MAC = "52:54:00:00:00:01"
DISK_BYTES = 4 << 20
# Each entry has the QEMU devices for one disk. The ramdisk has no driver for the last controller.
CONTROLLERS = {
    "sata": ["ide-hd,drive=sata"],
    "sas": ["mptsas1068,id=c1", "scsi-hd,bus=c1.0,drive=sas,wwn=0x5000c50000000001"],
    "virtio": ["virtio-scsi-pci,id=c2", "scsi-hd,bus=c2.0,drive=virtio"],
    "sd": ["sdhci-pci", "sd-card,drive=sd"],
    "unsupported": ["am53c974,id=c3", "scsi-hd,bus=c3.0,drive=unsupported"],
}


def test_a_wipe_erases_every_disk_that_it_sees_and_fails_for_a_controller_without_a_driver(tmp_path, monkeypatch):
    parts, bmc, wait = ramdisk.build(tmp_path, print), MockBmc(), RedfishMachine._wait
    words = ["qemu-system-x86_64", "-M", "q35", "-m", "512", "-nodefaults", "-display", "none"]
    words += ["-kernel", parts.kernel, "-initrd", parts.initrd, "-serial", f"file:{tmp_path / 'console.log'}"]
    words += ["-nic", f"user,model=virtio-net-pci,ipv6=off,mac={MAC}"]
    for name, devices in CONTROLLERS.items():
        (tmp_path / name).write_bytes(b"old!" * (DISK_BYTES // 4))
        words += ["-drive", f"if=none,format=raw,id={name},file={tmp_path / name}"]
        words += [word for device in devices for word in ("-device", device)]

    def boot(machine, job, deadline, check):
        options = machine._kernel_options(job).replace("127.0.0.1", "10.0.2.2")  # This is loopback, seen from QEMU.
        with subprocess.Popen([*words, "-append", f"console=ttyS0 cryptomgr.notests {options}"]) as qemu:
            try:
                return wait(machine, job, deadline, check)
            finally:
                qemu.kill()
                print((tmp_path / "console.log").read_text(errors="replace"))

    monkeypatch.setattr(RedfishMachine, "_wait", boot)
    (tmp_path / boot_iso.NAME).write_bytes(boot_iso.PLACEHOLDER)
    machine = RedfishMachine(enrolment(1, url=bmc.url + SYSTEM, mac=MAC), HttpServer("127.0.0.1", 0), tmp_path)
    try:
        with pytest.raises(MachineError, match=r"has no driver for 0000:00:0\d.0 \(1022:2020\), so disks may not"):
            machine.wipe(1)
    finally:
        bmc.stop()
    assert [name for name in CONTROLLERS if (tmp_path / name).read_bytes() != bytes(DISK_BYTES)] == ["unsupported"]
