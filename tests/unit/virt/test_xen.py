"""The definitions, events and host checks of the xen driver, none of which need Xen."""

import xml.etree.ElementTree as ET
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from nova0.drivers.findings import OK, Look
from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.libvirt import guest_xml
from nova0.host.virt.xen import checks, domain_xml, reboots, volumes
from nova0.host.virt.xen.driver import XenDriver
from nova0.objects.errors import DriverError
from nova0.objects.instance import RootVolume
from nova0.objects.volume import AttachedVolume
from tests.unit.virt.driver_contract import an_instance
from tests.waiting import wait_until

pytestmark = pytest.mark.quick
VOLUME, SOCKET = AttachedVolume(attachment_id="a1", volume_id="v1", device="vdb"), Path("/state 100%/_nbd/a1")
READY = {
    "proc/xen/capabilities": "control_d",
    "usr/lib/x86_64-linux-gnu/libvirt/connection-driver/libvirt_driver_libxl.so": "",
    "usr/libexec/xen-qemu-system-i386": "",
    "usr/lib/grub-xen/grub-x86_64-xen.bin": "",
    "run/xenconsoled.pid": "7\n",
    "proc/7/cmdline": "xenconsoled\0--log=guest\0",
    "sys/kernel/security/apparmor/profiles": "libvirtd (enforce)",
    "etc/apparmor.d/local/usr.sbin.libvirtd": "/usr/libexec/xen-qemu-system-i386 PUx,",
}


def define(*attached, **files):
    disks = GuestDisks(directory=Path("/guest"), base=None, base_format="raw", volumes={"a1": SOCKET}, **files)
    return domain_xml.domain_xml(an_instance(volumes=attached), disks, "c1")


def test_an_image_without_a_kernel_boots_grub_in_the_guest_and_never_pygrub():
    domain = ET.fromstring(define())
    assert domain.get("type") == "xen" and domain.find("bootloader") is None
    assert [one.text for one in domain.find("os")] == ["xen", "/usr/lib/grub-xen/grub-x86_64-xen.bin"]


def test_a_separate_kernel_gets_the_xen_console_last():
    _, kernel, ramdisk, line = ET.fromstring(define(kernel=Path("/k"), ramdisk=Path("/r"))).find("os")
    assert (kernel.text, ramdisk.text) == ("/k", "/r")
    assert line.text == 'console=ttyS0 quiet console=hvc0 product_name="OpenStack Nova"'


def test_every_disk_has_a_xen_name_and_an_explicit_format():
    disks = ET.fromstring(define(VOLUME, config_drive=Path("/guest/c"))).findall("devices/disk")
    assert [(one.find("target").get("dev"), one.find("driver").get("type"), one.get("device")) for one in disks] == [
        ("xvda", "qcow2", "disk"),
        ("xvdzz", "raw", "cdrom"),
        ("xvdb", "raw", "disk"),
    ]


def test_the_export_of_a_volume_follows_from_its_definition():
    limits = replace(VOLUME.limits, read_iops_sec=50, total_bytes_sec=1000)
    disk = guest_xml.volumes(define(replace(VOLUME, limits=limits)))["a1"]
    (_, group), (_, node), (_, export) = volumes.export_commands(disk)
    assert group["limits"] == {"iops-read": 50, "bps-total": 1000}
    assert node["file"]["server"]["path"] == str(SOCKET)
    assert Path(export["mountpoint"]).parent == domain_xml.VOLUME_FILES


@pytest.mark.parametrize("field", ["multiattach", "read_only"])
def test_an_unsupported_volume_is_refused(field):
    with pytest.raises(DriverError, match=f"xen driver does not support {field.replace('_', '-')}"):
        define(replace(VOLUME, **{field: True}))


@pytest.mark.parametrize(("name", "words"), [("hw_vif_model", "hw_vif_model"), ("hw_cpu_sockets", "CPU topology")])
def test_a_property_of_emulated_hardware_is_refused(name, words):
    instance = an_instance(root_volume=RootVolume(properties={name: "2"}))
    with pytest.raises(DriverError, match=words):
        domain_xml.domain_xml(instance, GuestDisks(directory=Path("/guest"), base=None, base_format="raw"), "c1")


def test_a_reboot_is_not_reported_as_a_power_off():
    libvirt, received = pytest.importorskip("libvirt"), []
    events, conn = reboots.XenEvents(lambda uuid: True, received.append), Mock()
    events.subscribe(conn)
    send = conn.domainEventRegisterAny.call_args.args[2]
    started, stopped = libvirt.VIR_DOMAIN_EVENT_STARTED, libvirt.VIR_DOMAIN_EVENT_STOPPED
    for event, domain_id in ((started, 2), (stopped, 1), (stopped, 2), (started, 3)):
        send(conn, Mock(**{"UUIDString.return_value": "u", "ID.return_value": domain_id}), event, 0, None)
    wait_until(lambda: len(received) >= 3, "the events arrive")
    events.close()
    assert [(one.kind, one.by_guest) for one in received] == [("started", False), ("stopped", True), ("started", False)]


@pytest.mark.parametrize(
    ("missing", "remedy"),
    [
        ("capabilities", "reboot into Xen"),
        ("libxl.so", "libvirt-daemon-driver-xen"),
        ("i386", "qemu-system-xen"),
        ("xen.bin", "grub-xen-host"),
        ("cmdline", "XENCONSOLED_ARGS=--log=guest"),
        ("usr.sbin.libvirtd", "apparmor_parser -r"),
    ],
)
def test_doctor_names_the_remedy_for_a_host_that_is_not_ready(tmp_path, missing, remedy):
    look = Look(tmp_path, root=tmp_path)
    for name, text in READY.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert {one.level for one in checks.check(look)} == {OK}
    next(tmp_path.rglob(f"*{missing}")).unlink()
    [problem] = [one for one in XenDriver("xen1", "", tmp_path).diagnose(look) if one.level != OK]
    assert remedy in problem.remedy
