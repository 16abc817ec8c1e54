"""Emulated UEFI machines with a Redfish BMC: libvirt domains behind sushy-tools, in one network namespace."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import libvirt

from nova0.host.image import tiny
from nova0.host.virt.libvirt.own_daemon import OwnDaemon
from nova0.host.virt.redfish import boot_iso
from tests.aws.programs import from_debian
from tests.baremetal import sushy_tools
from tests.vm.hosts import Host, run
from tests.waiting import wait_until

DISK_BYTES = 192 << 20
_DISK = """<disk type='file' device='disk'><driver name='qemu' type='raw' cache='unsafe'/><source file='{path}'/>
  <target dev='{device}' bus='{bus}'/>{extra}</disk>"""
# QEMU runs as root, because only root can read the CD images that sushy-tools uploads.
_DOMAIN = """<domain type='qemu'><name>{name}</name><memory unit='MiB'>384</memory><vcpu>1</vcpu>
<os><type arch='x86_64' machine='q35'>hvm</type><boot dev='hd'/>
  <loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE.fd</loader>
  <nvram template='/usr/share/OVMF/OVMF_VARS.fd'>{directory}/{name}.nvram</nvram></os>
<features><acpi/></features>
<devices>{disks}
  <interface type='bridge'><source bridge='rack'/><mac address='{mac}'/><model type='virtio'/><rom enabled='no'/>
  </interface>
  <serial type='file'><source path='{directory}/{name}.log' append='on'/></serial>
  <controller type='usb' model='none'/><memballoon model='none'/>
</devices>
<seclabel type='static' model='dac' relabel='no'><label>+0:+0</label></seclabel></domain>"""


class Rack:
    def __init__(self, host: Host) -> None:
        self.host, self.directory = host, host.state_dir / "rack"
        host.state_dir.chmod(0o755)  # libvirtd hides a directory that its QEMU user cannot enter.
        self.directory.mkdir()
        for command in (
            "link add rack type bridge",
            "address flush dev up0",
            "link set up0 master rack",
            f"address add {host.address}/24 dev rack",
            "link set rack up",
        ):
            host.run("ip", *command.split())
        host.driver()  # It starts a libvirtd, which the host stops when it is closed.
        uri = OwnDaemon(host.name, host.state_dir).uri
        self.libvirt = libvirt.open(uri)
        pool = f"<pool type='dir'><name>default</name><target><path>{self.directory}</path></target></pool>"
        self.libvirt.storagePoolCreateXML(pool)
        binding = self.directory / "binding"  # sushy-tools' environment has no libvirt binding of its own.
        binding.mkdir()
        for path in (libvirt.__file__, sys.modules["libvirtmod"].__file__):
            shutil.copy(path, binding)
        self.bmc = sushy_tools.Emulator(
            self.directory,
            {"SUSHY_EMULATOR_LIBVIRT_URI": uri},
            address=host.address,
            prefix=("ip", "netns", "exec", host.namespace, "env", f"PYTHONPATH={binding}"),
        )
        wait_until(lambda: f":{self.bmc.port} " in host.run("ss", "-ltn"), self.bmc.log.read_text)

    def add(self, name: str, mac: str, *, read_only: bool = False) -> str:
        """Define a machine whose disks are full of old data, and return the URL of its Redfish system."""
        disks = [_DISK.format(path=self.disk(name), device="vda", bus="virtio", extra="<readonly/>" * read_only)]
        self.disk(name).write_bytes(b"old!" * (DISK_BYTES // 4))
        # This one is too small for an image, but must be wiped.
        disks.append(_DISK.format(path=self.disk(name, 2), device="sda", bus="sata", extra=""))
        self.disk(name, 2).write_bytes(b"old!" * ((5 << 20) // 4 + 128))
        domain = self.libvirt.defineXML(
            _DOMAIN.format(name=name, directory=self.directory, mac=mac, disks="".join(disks))
        )
        return f"{self.bmc.url}/redfish/v1/Systems/{domain.UUIDString()}"

    def disk(self, name: str, number: int = 1) -> Path:
        return self.directory / f"{name}-{number}.raw"

    def machine(self, name: str) -> libvirt.virDomain:
        return self.libvirt.lookupByName(name)

    def close(self) -> None:
        for log in sorted(self.directory.glob("*.log")):
            print(f"== {log.name}\n{log.read_text(errors='replace')[-3000:]}")
        self.bmc.close()
        for domain in self.libvirt.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE):
            domain.destroy()
        self.libvirt.close()


def ramdisk_recipe() -> str:
    """Return a digest of the source files that determine the deploy ramdisk."""
    source = Path(boot_iso.__file__).parent
    files = (source / name for name in ("boot_iso.py", "ramdisk.py", "init.sh"))
    return hashlib.sha256(b"".join(path.read_bytes() for path in files)).hexdigest()[:16]


def whole_disk_image(guest: tiny.Built, directory: Path) -> Path:
    """Return a qcow2 image with a GPT and an EFI partition that boots the tiny guest."""
    tools = from_debian("uefi-disk", "systemd-boot-efi", "fdisk", "libfdisk1")
    partition, raw, image = (directory / name for name in ("efi.img", "disk.raw", "disk.qcow2"))
    loader = next(tools.rglob("systemd-bootx64.efi"))
    options = "console=ttyS0 quiet cryptomgr.notests no_timer_check"
    boot_iso.write_efi_partition(partition, loader, guest.kernel, guest.ramdisk, options)
    raw.write_bytes(bytes(1 << 20) + partition.read_bytes() + bytes(1 << 20))
    subprocess.run(
        [next(tools.rglob("sbin/sfdisk")), "--quiet", raw],
        input=f"label: gpt\n2048,{partition.stat().st_size // 512},U\n",
        env={**os.environ, "LD_LIBRARY_PATH": str(next(tools.rglob("libfdisk.so.1")).parent)},
        text=True,
        check=True,
    )
    run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", str(raw), str(image))
    return image
