"""Chooses a server's virtual hardware, and computes the device changes that give it to a virtual machine."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from nova0.host.virt.vmware.session import Failure
from nova0.objects.devices import VIF_ALIASES
from nova0.objects.instance import Instance
from nova0.objects.network.topology import Port

# The keys are the values of Nova's image properties, and the first one is the default. The values are vSphere types.
_ADAPTERS = {
    "lsilogic": "VirtualLsiLogicController",
    "lsilogicsas": "VirtualLsiLogicSASController",
    "paravirtual": "ParaVirtualSCSIController",
}
_NICS = {"e1000": "VirtualE1000", "e1000e": "VirtualE1000e", "vmxnet3": "VirtualVmxnet3"}
_UNSUPPORTED_EXTRA_SPECS = ("vmware:", "quota:")
MAX_NICS = 10
_IDE_KEY = 200  # vSphere gives every machine this controller.
# A device that is added has a negative key until vSphere assigns one.
_SCSI_KEY, _DISK_KEY, _CDROM_KEY, _FIRST_NIC_KEY = -100, -101, -102, -200


@dataclass(frozen=True)
class Hardware:
    guest_id: str
    adapter: str
    nic: str

    @classmethod
    def of(cls, instance: Instance) -> Hardware:
        """Read the image's properties. Raise Failure for a request that the driver cannot fulfil."""
        properties = instance.image_properties

        def choice(name: str, types: dict[str, str]) -> str:
            value = properties.get(name, next(iter(types))).lower()
            if (chosen := types.get(VIF_ALIASES.get(value, value))) is None:
                raise Failure(f"the vmware driver does not support {name}={value:.80}: use {', '.join(types)}")
            return chosen

        for name in instance.flavor.extra_specs:
            if name.startswith(_UNSUPPORTED_EXTRA_SPECS):
                raise Failure(f"the vmware driver does not support the extra spec {name}: use another flavor")
        guest_id = properties.get("vmware_ostype", "otherGuest64")
        if not re.fullmatch(r"[A-Za-z0-9_]{1,64}", guest_id):
            raise Failure("vmware_ostype is not a vSphere guest identifier: use a value such as debian10_64Guest")
        if len(instance.ports) > MAX_NICS:
            raise Failure(f"a vSphere machine has at most {MAX_NICS} NICs: use fewer networks")
        return cls(guest_id, choice("vmware_adaptertype", _ADAPTERS), choice("hw_vif_model", _NICS))

    def root_disk(self, path: str, size: int) -> list[Any]:
        """Return the changes that attach an existing disk of `size` bytes, after `root_disk_removal`."""
        from pyVmomi import vim

        device = vim.vm.device
        adapter = getattr(device, self.adapter)(key=_SCSI_KEY, busNumber=0, sharedBus="noSharing")
        backing = device.VirtualDisk.FlatVer2BackingInfo(fileName=path, diskMode="persistent")
        disk = device.VirtualDisk(
            key=_DISK_KEY, controllerKey=_SCSI_KEY, unitNumber=0, capacityInKB=size // 1024, backing=backing
        )
        return [change("add", adapter), change("add", disk)]

    def nics(self, devices: list[Any], ports: tuple[Port, ...], backing_of: Callable[[Port], Any]) -> list[Any]:
        """Return the changes that give the machine one NIC for each port. A NIC that fits keeps its PCI slot."""
        from pyVmomi import vim

        kind, macs = getattr(vim.vm.device, self.nic), {port.mac for port in ports}
        present = [one for one in devices if isinstance(one, vim.vm.device.VirtualEthernetCard)]
        kept = {one.macAddress: one.key for one in present if type(one) is kind and one.macAddress in macs}
        changes = [change("remove", one) for one in present if one.key not in kept.values()]
        for index, port in enumerate(ports):
            if port.mac not in kept:
                nic = kind(key=_FIRST_NIC_KEY - index, addressType="manual", macAddress=port.mac)
                nic.backing, nic.connectable = backing_of(port), _connected()
                changes.append(change("add", nic))
        return changes


def change(operation: str, device: Any) -> Any:
    """Return a device change. It has no file operation, so vSphere neither creates nor deletes a file."""
    from pyVmomi import vim

    return vim.vm.device.VirtualDeviceSpec(operation=operation, device=device)


def find_root_disk(devices: list[Any]) -> Any:
    """Return the first disk on the first SCSI adapter, or None."""
    from pyVmomi import vim

    adapters = [one.key for one in _first_adapter(devices)]
    disks = (one for one in devices if isinstance(one, vim.vm.device.VirtualDisk))
    return next((one for one in disks if one.controllerKey in adapters and one.unitNumber == 0), None)


def root_disk_removal(devices: list[Any]) -> list[Any]:
    """Return the changes that detach the root disk, its adapter and its config drive, and keep their files."""
    disk = find_root_disk(devices)
    drives = [one for one in devices if one.controllerKey == _IDE_KEY and one.unitNumber == 0]
    return [change("remove", one) for one in (*([disk] if disk else []), *drives, *_first_adapter(devices))]


def config_drive(path: str) -> Any:
    """Return the change that adds a CD drive with an ISO file."""
    from pyVmomi import vim

    kind = vim.vm.device.VirtualCdrom
    drive = kind(key=_CDROM_KEY, controllerKey=_IDE_KEY, unitNumber=0, connectable=_connected())
    drive.backing = kind.IsoBackingInfo(fileName=path)
    return change("add", drive)


def _first_adapter(devices: list[Any]) -> list[Any]:
    from pyVmomi import vim

    return [one for one in devices if isinstance(one, vim.vm.device.VirtualSCSIController) and one.busNumber == 0]


def _connected() -> Any:
    from pyVmomi import vim

    return vim.vm.device.VirtualDevice.ConnectInfo(startConnected=True, connected=False, allowGuestControl=False)
