"""Finds the virtual machines that belong to this agent, and changes their configuration and power state.

A machine's BIOS UUID is the server's UUID. Its vCenter instance UUID is derived from that, the cloud and the agent.
A clone gets another instance UUID, so the agent never touches one, and a renamed machine is still found.
"""

from __future__ import annotations

import uuid as uuids
from contextlib import suppress
from typing import Any

from nova0.host.virt.driver import Found, disk_name
from nova0.host.virt.vmware import hardware
from nova0.host.virt.vmware.cluster import Cluster
from nova0.host.virt.vmware.datastore import Directory
from nova0.host.virt.vmware.session import Failure, Properties
from nova0.objects.instance import Instance
from nova0.objects.states import PowerState

# These keys of the machine's extraConfig hold the generation of its definition and the name of its root disk.
GENERATION, ROOT_DISK = "nova0.generation", "nova0.disk"
_UUID, _KEY, _POWER = "summary.config.uuid", "summary.config.instanceUuid", "runtime.powerState"
_EXTRA, _DEVICES, _VMX = "config.extraConfig", "config.hardware.device", "summary.config.vmPathName"
_STATES = {"poweredOn": PowerState.RUNNING, "poweredOff": PowerState.SHUTDOWN, "suspended": PowerState.SUSPENDED}


def disk_stem(disk: str) -> str:
    """Return the name, without a suffix, of the datastore files that belong to the root disk with this ID."""
    return disk_name(disk).partition(".")[0]


class Machine:
    """A virtual machine as it was last read. `directory` holds its disks and config drives."""

    def __init__(self, cluster: Cluster, ref: Any, directory_name: str) -> None:
        self.cluster, self.session, self.ref = cluster, cluster.session, ref
        self._read()
        self.directory = Directory(cluster, self._properties[_VMX][1:].partition("] ")[0], directory_name)

    def _read(self) -> None:
        self._properties = self.session.read(self.ref, _UUID, _POWER, _EXTRA, _DEVICES, _VMX)
        self.found = _found(self._properties)
        self.devices = list(self._properties[_DEVICES] or ())
        self.root_disk = hardware.find_root_disk(self.devices)
        self.root_disk_name = _extra(self._properties, ROOT_DISK) if self.root_disk else ""

    def reconfigure(self, changes: list[Any], extra: dict[str, str] | None = None, **settings: Any) -> None:
        from pyVmomi import vim

        options = [vim.option.OptionValue(key=key, value=value) for key, value in (extra or {}).items()]
        spec = vim.vm.ConfigSpec(deviceChange=changes, extraConfig=options, **settings)
        self.session.run(self.ref.ReconfigVM_Task, spec=spec)
        self._read()

    def detach_root_disk(self) -> None:
        """Detach the root disk and keep its files. Raise Failure if it could not be attached again unchanged."""
        if self.root_disk:
            if self.found.power_state != PowerState.SHUTDOWN:
                raise Failure("the machine is using the disk: stop the server first")
            if self.root_disk.backing.fileName != self.directory.path(f"{self.root_disk_name}.vmdk"):
                raise Failure("the disk has vSphere snapshots or was moved: delete the snapshots, or move it back")
        if changes := hardware.root_disk_removal(self.devices):
            self.reconfigure(changes, {GENERATION: "0"})  # The next start then defines the machine again.

    def change_power(self, method: Any, wanted: PowerState) -> None:
        """Run a power task, unless the machine is in the wanted state or reaches it by itself."""
        from pyVmomi import vim

        if self.found.power_state == wanted:
            return
        try:
            self.session.run(method)
        except vim.fault.InvalidState:
            self._read()
            if self.found.power_state != wanted:
                raise


class Machines:
    def __init__(self, cluster: Cluster, owner: str) -> None:
        self.cluster, self._session, self._owner = cluster, cluster.session, owner

    def get(self, uuid: str) -> Machine | None:
        from pyVmomi import vmodl

        search = self._session.content.searchIndex.FindByUuid
        ref = self._session.call(search, uuid=self._key(uuid), vmSearch=True, instanceUuid=True)
        with suppress(vmodl.fault.ManagedObjectNotFound):
            return Machine(self.cluster, ref, self._directory_name(uuid)) if ref else None
        return None

    def all(self, generations: bool = True) -> list[Found]:
        """Return the agent's machines. Without their generations, vCenter sends much less data."""
        every = self.cluster.machines(_UUID, _KEY, _POWER, *([_EXTRA] if generations else []))
        return [_found(one) for one in every if one[_UUID] and one[_KEY] == self._key(one[_UUID])]

    def create(self, instance: Instance, guest_id: str) -> Machine:
        """Create a machine that has no disk or NIC yet."""
        from pyVmomi import vim

        (host, datastore), key = self.cluster.place(), self._key(instance.uuid)
        name, directory_name = f"{instance.domain_name}-{key[:8]}", self._directory_name(instance.uuid)
        directory = Directory(self.cluster, datastore, directory_name)
        directory.create()
        spec = vim.vm.ConfigSpec(
            name=name,
            uuid=instance.uuid,
            instanceUuid=key,
            guestId=guest_id,
            annotation=f"nova0 manages this machine as server {instance.uuid}.",
            files=vim.vm.FileInfo(vmPathName=directory.path(f"{name}.vmx")),
            numCPUs=instance.flavor.vcpus,
            memoryMB=instance.flavor.memory_mb,
        )
        create = self.cluster.vm_folder.CreateVM_Task
        ref = self._session.run(create, config=spec, pool=self.cluster.resource_pool, host=host)
        return Machine(self.cluster, ref, directory_name)

    def destroy(self, uuid: str) -> None:
        """Delete a machine and its directory. The directory can exist without it after an interruption."""
        name = self._directory_name(uuid)
        directories = [Directory(self.cluster, one.name, name) for one in self.cluster.datastores()]
        if machine := self.get(uuid):
            if machine.found.power_state == PowerState.RUNNING:
                machine.change_power(machine.ref.PowerOffVM_Task, PowerState.SHUTDOWN)
            self._session.run(machine.ref.Destroy_Task)
            directories.append(machine.directory)
        for directory in {one.path(): one for one in directories}.values():
            directory.delete()

    def _key(self, uuid: str) -> str:
        return str(uuids.uuid5(uuids.NAMESPACE_URL, f"nova0:{self._owner}/{uuid}"))

    def _directory_name(self, uuid: str) -> str:
        return f"{uuid}-{self._key(uuid)[:8]}"


def _extra(properties: Properties, key: str) -> str:
    return next((str(one.value) for one in reversed(properties.get(_EXTRA) or ()) if one.key == key), "")


def _found(properties: Properties) -> Found:
    generation = _extra(properties, GENERATION)
    return Found(
        uuid=properties[_UUID],
        power_state=_STATES[properties[_POWER]],
        generation=int(generation) if generation.isdecimal() and len(generation) < 16 else 0,
    )
