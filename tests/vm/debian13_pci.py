"""Drives the libvirt driver for the PCI passthrough test of test_debian13.py, inside `scripts/fresh --vm --iommu`.

It starts no cloud, because a controller and a nested guest together are too slow for a busy emulator.
"""

# ruff: noqa: E402
from gevent import monkey

monkey.patch_all()

import shutil
import subprocess
import uuid
from pathlib import Path

from nova0 import config
from nova0.drivers.findings import OK, WARNING, Look
from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.libvirt.checks import passthrough
from nova0.host.virt.libvirt.driver import LibvirtDriver
from nova0.host.virt.libvirt.pci import options
from nova0.objects.errors import NoSpace
from nova0.objects.flavor import Flavor
from nova0.objects.image import ImageRef
from nova0.objects.instance import Instance
from tests.waiting import wait_until

STATE, TINY = Path("/var/lib/nova0-pci"), Path("/var/lib/nova0/build/tiny")
IMAGES = STATE / "images/_base"
SINGLE, PAIR = "0000:00:10.0", ["0000:00:11.0", "0000:00:11.1"]
OPTIONS = """[pci]
device_spec = {"vendor_id": "1234", "product_id": "11e8"}
device_spec = [{"address": "0000:00:11.*"}, {"vendor_id": "1af4", "product_id": "1000"}]
alias = {"name": "edu", "vendor_id": "1234", "product_id": "11e8"}
alias = {"name": "nic", "vendor_id": "1af4"}
"""
# The guest lists its devices. The register at offset 4 of the edu device returns the inverse of what was written.
PROBE = (
    "/bin/busybox --install -s /bin; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev; cd /sys/bus/pci/devices; "
    "grep -h PCI_ID */uevent; cd $(dirname $(grep -l 1234:11E8 */uevent)); echo 1 > enable; "
    "set -- $(head -n 1 resource); devmem $(($1 + 4)) 32 0x12345678; devmem $(($1 + 4)) 32; echo finished; sleep 9999"
)


def step(text: str) -> None:
    print(f"== {text} ({Path('/proc/uptime').read_text().split('.')[0]} s after boot)", flush=True)


def define(driver: LibvirtDriver, number: int, aliases: str = "edu:1", machine_type: str = "pc") -> str:
    """Define or redefine a server, and return its UUID."""
    specs = {"pci_passthrough:alias": aliases}
    command_line = f'console=ttyS0 quiet no_timer_check rdinit=/bin/busybox -- sh -c "{PROBE}"'
    properties = {"hw_machine_type": machine_type, "os_command_line": command_line}
    instance = Instance(
        uuid=str(uuid.UUID(int=number)), number=number, generation=1, name="s", hostname="s", project_id="p",
        user_id="u", cluster_id="c1",
        flavor=Flavor(flavor_id="1", name="edu", vcpus=1, memory_mb=128, root_gb=1, extra_specs=specs),
        image=ImageRef(id="i", name="tiny", size=1, sha512="", disk_format="qcow2", properties=properties),
    )  # fmt: skip
    files = {"base": IMAGES / "tiny.qcow2", "kernel": IMAGES / "tiny.vmlinuz", "ramdisk": IMAGES / "tiny.initrd"}
    driver.define(instance, GuestDisks(directory=STATE / "instances" / instance.uuid, base_format="qcow2", **files))
    return instance.uuid


def devices_of(driver: LibvirtDriver, server: str) -> list[str]:
    return [one.address for one in driver.host_state().pci_devices if one.server == server]


def boot(driver: LibvirtDriver, server: str) -> str:
    """Start a server, verify that its edu device works, and return its console output."""

    def console() -> str:
        return driver.console_log(server, 20_000).decode(errors="replace")

    driver.start(server)
    assert driver.on_guest("inspecting", server, lambda domain: domain.securityLabel())[1], "AppArmor must enforce"
    wait_until(lambda: "finished" in console(), lambda: f"the probe has run: {console()}", 900, 5)
    print(console(), flush=True)
    assert "0xEDCBA987" in console()
    return console()


def main() -> None:
    shutil.copytree(TINY, IMAGES)
    for directory in (STATE, IMAGES.parent, IMAGES):
        directory.chmod(0o711)
    (STATE / "nova0.conf").write_text(OPTIONS)
    config.load([str(STATE / "nova0.conf")])
    # One device is bound as the manual describes. The pair has no driver, so libvirt binds it.
    single = Path("/sys/bus/pci/devices") / SINGLE
    subprocess.run(["modprobe", "vfio-pci"], check=True)
    (single / "driver_override").write_text("vfio-pci")
    Path("/sys/bus/pci/drivers_probe").write_text(SINGLE)

    step("the doctor and the report leave out the NIC that the host uses")
    findings = passthrough.check(Look(STATE), options.load())
    print(*findings, sep="\n", flush=True)
    assert [one.level for one in findings] == [OK, WARNING, OK, OK] and "virtio-pci" in findings[1].found
    driver = LibvirtDriver("fresh", "c1", STATE, virt_type="kvm")
    driver.check()
    driver.open()
    assert driver.host_state().resources == {"CUSTOM_PCI_EDU": 2}

    step("stopped servers keep their devices")
    first, second = define(driver, 1), define(driver, 2, machine_type="q35")
    assert (devices_of(driver, first), devices_of(driver, second)) == ([SINGLE], PAIR)
    for aliases in ("edu:1", "nic:1"):
        try:
            define(driver, 3, aliases)
        except NoSpace as error:
            print(error.message, flush=True)
        else:
            raise AssertionError(f"a third server got {aliases}")

    step("a q35 guest uses a whole IOMMU group")
    assert "PCI_ID=1B36:0005" in boot(driver, second)
    assert driver.host_state().resources == {"CUSTOM_PCI_EDU": 2}
    driver.cut_power(second)

    step("a pc guest uses a device that stays bound to vfio-pci")
    assert "PCI_ID=1B36:0005" not in boot(driver, first)
    driver.remove(first)
    assert (single / "driver").readlink().name == "vfio-pci"

    step("a redefined server keeps its devices, and a deleted server's device is used again")
    assert devices_of(driver, define(driver, 2)) == PAIR
    third = define(driver, 3)
    assert devices_of(driver, third) == [SINGLE]
    driver.start(third)
    assert devices_of(driver, define(driver, 2, "")) == []
    driver.sweep()
    step("done")


if __name__ == "__main__":
    main()
