"""A real guest that boots from its disk with Secure Boot keeps a UEFI variable and a TPM value through every move."""

import json

import pytest

from nova0.host.image.tiny import drivers, packages
from nova0.host.image.tiny.ramdisk import Ramdisk
from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.vm.hosts import run
from tests.vm.test_operations import real  # noqa: F401 - a fixture

pytestmark = [
    pytest.mark.root,
    pytest.mark.long,
]
PROPERTIES = {
    "hw_machine_type": "q35",
    "hw_firmware_type": "uefi",
    "os_secure_boot": "required",
    "hw_tpm_version": "2.0",
    "hw_disk_bus": "scsi",
    "hw_scsi_model": "virtio-scsi",
}
GRUB = "linux /vmlinuz console=ttyS0 quiet cryptomgr.notests\ninitrd /initrd /modules\nboot\n"
VARIABLES, GUID = "/sys/firmware/efi/efivars", "6e6f7661-3074-4573-8074-000000000001"
MOUNT = f"mountpoint -q {VARIABLES} || mount -t efivarfs none {VARIABLES}"
OWNER, INDEX, EMPTY_PASSWORD = "40000001", "01500016", "00000009400000090000000000"


@pytest.fixture(scope="module")
def boot_disk(tiny_image, tmp_path_factory):
    """Return a FAT disk with Debian's signed shim and GRUB, which start the tiny image's kernel."""
    work = tmp_path_factory.mktemp("uefi")
    archive, tree, disk = packages.Archive("amd64", work), work / "tree", work / "uefi.raw"
    kernel = archive.kernel_package()
    for package in archive.download([kernel, "shim-signed", "grub-efi-amd64-signed"], work / "packages"):
        packages.unpack(package, tree)
    extra = Ramdisk()
    wanted = (*drivers.EARLY, "efivarfs", "virtio_scsi", "sd_mod", "tpm_tis")
    modules = drivers.load_order(next(tree.glob("**/lib/modules/*")), wanted)
    for module in modules:
        extra.file(f"lib/modules/{module.name}", drivers.content(module))
    extra.file("lib/modules/early", "".join(f"{module.name}\n" for module in modules).encode())
    extra.write(work / "modules")
    (work / "grub.cfg").write_text(GRUB)
    run("mformat", "-C", "-T", "131072", "-h", "64", "-s", "32", "-i", str(disk), "::")
    run("mmd", "-i", str(disk), "::EFI", "::EFI/BOOT", "::EFI/debian")
    for name, file in {
        "EFI/BOOT/BOOTX64.EFI": tree / "usr/lib/shim/shimx64.efi.signed",
        "EFI/BOOT/grubx64.efi": tree / "usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed",
        "EFI/debian/grub.cfg": work / "grub.cfg",
        "vmlinuz": next(tree.glob("boot/vmlinuz-*")),
        "initrd": tiny_image.ramdisk,
        "modules": work / "modules",
    }.items():
        run("mcopy", "-i", str(disk), str(file), f"::{name}")
    return disk


class Guest:
    def __init__(self, cloud, server):
        self.cloud, self.server = cloud, server

    def ssh(self, command):
        for known in self.cloud.controller_dir.glob(".ssh/*.known_hosts"):
            known.unlink()  # The disk has no place for the host key, so each boot makes a new one.
        return self.cloud.ssh(f"{MOUNT}; {command}", "modern")

    def tpm(self, code, *fields):
        """Send a TPM 2.0 command that the owner authorizes, and return the response's parameters in hex."""
        body = code + "".join(fields)
        command = f"8002{6 + len(body) // 2:08x}{body}"
        exchange = "exec 3<> /dev/tpmrm0; cat /tmp/command >&3; dd bs=4096 count=1 <&3 2> /dev/null | xxd -p"
        response = "".join(self.ssh(f"echo {command} | xxd -r -p > /tmp/command; {exchange}").split())
        assert response[12:20] == "00000000", response
        return response[28:]

    def store(self, value):
        self.tpm("00000137", OWNER, INDEX, EMPTY_PASSWORD, "0008", value.encode().hex(), "0000")  # TPM2_NV_Write
        self.ssh(rf"printf '\007\000\000\000{value}' > /tmp/variable; cat /tmp/variable > {VARIABLES}/{value}-{GUID}")

    def stored(self, value):
        response = self.tpm("0000014e", OWNER, INDEX, EMPTY_PASSWORD, "0008", "0000")  # TPM2_NV_Read
        return bytes.fromhex(response[4:20]).decode(), self.ssh(f"tail -c 8 {VARIABLES}/{value}-{GUID}")


def test_variables_and_tpm_values_survive_migrations_and_a_shelve(boot_disk, real):  # noqa: F811
    image = json.loads(real.nova0("image", "add", str(boot_disk), "--name", "uefi", "--user", "root", "--json"))["id"]
    patch = [{"op": "add", "path": f"/{name}", "value": value} for name, value in PROPERTIES.items()]
    headers = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
    assert real.session.patch(f"{real.url}/image/v2/images/{image}", data=json.dumps(patch), headers=headers).ok
    flavor = {"id": "uefi", "name": "uefi", "vcpus": 1, "ram": 512, "disk": 1}
    assert real.request("POST", "/v2.1/flavors", {"flavor": flavor}).ok
    server = json.loads(real.nova0("launch", "uefi", "modern", "--flavor", "uefi", "--json"))["id"]
    guest = Guest(real, server)
    assert guest.ssh(f"tail -c 1 {VARIABLES}/SecureBoot-* | xxd -p; ls /sys/block").split() == ["01", "sda"]
    guest.tpm("0000012a", OWNER, EMPTY_PASSWORD, "0000", "000e", INDEX, "000b0002000200000008")  # TPM2_NV_DefineSpace

    for value, actions in {
        "livemove": [("os-migrateLive", LIVE)],
        "coldmove": [("migrate",), ("confirmResize",)],
        "shelving": [("shelve",), ("unshelve",)],
    }.items():
        guest.store(value)
        source = real.show(server)[HOST]
        for action in actions:
            real.do(server, *action)
        assert value == "shelving" or real.show(server)[HOST] != source
        assert guest.stored(value) == (value, value)
    assert guest.stored("livemove") == ("shelving", "livemove")

    guest.store("inbackup")
    real.nova0("backup", "--all", str(boot_disk.with_name("backups")))
    real.do(server, "forceDelete")
    real.nova0("restore", str(boot_disk.with_name("backups")), "--server", "modern")
    real.history.clear()
    assert guest.stored("inbackup") == ("inbackup", "inbackup")

    volume = real.new_volume()
    assert real.attach_volume(server, volume).body["volumeAttachment"]["device"] == "/dev/sdb"
    real.wait_idle()
    assert guest.ssh("until [ -b /dev/sdb ]; do sleep 1; done; cat /sys/block/sdb/size") == str(1 << 21)
    real.do(server, "forceDelete")
    checker.settle(real)
    assert not [path for host in real.host_dirs.values() for path in host.glob("libvirt/lib/swtpm/*")]
