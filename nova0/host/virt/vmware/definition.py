"""Creates or updates the virtual machine of a server. Each step can be repeated after an interruption."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.vmware import hardware, options, vmdk
from nova0.host.virt.vmware.cluster import Cluster
from nova0.host.virt.vmware.hardware import Hardware
from nova0.host.virt.vmware.machines import GENERATION, ROOT_DISK, Machine, Machines, disk_stem
from nova0.host.virt.vmware.session import Failure
from nova0.objects.instance import Instance
from nova0.objects.network.topology import Port
from nova0.objects.states import PowerState
from nova0.system.threads import offload


def define(machines: Machines, instance: Instance, disks: GuestDisks) -> None:
    """Implement `Driver.define`. The generation is written last, so that it marks a complete definition."""
    cluster, step, name = machines.cluster, machines.cluster.session.step, instance.domain_name
    with step(f"looking up {name}"):
        machine = machines.get(instance.uuid)
    if machine and machine.found.power_state != PowerState.SHUTDOWN:
        return
    with step(f"choosing the hardware of {name}"):
        wanted = Hardware.of(instance)
        nics = wanted.nics(machine.devices if machine else [], instance.ports, partial(_nic_backing, cluster))
    with step(f"creating {name}"):
        disks.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        machine = machine or machines.create(instance, wanted.guest_id)
    if machine.root_disk_name != disk_stem(instance.disk):
        _replace_root_disk(machine, instance, disks, wanted)
    with step(f"configuring {name}"):
        flavor, disk = instance.flavor, machine.root_disk
        if disk.capacityInKB < flavor.root_gb << 20:
            disk.capacityInKB, disk.capacityInBytes = flavor.root_gb << 20, flavor.root_gb << 30
            machine.reconfigure([hardware.change("edit", disk)])
        settings = {"guestId": wanted.guest_id, "numCPUs": flavor.vcpus, "memoryMB": flavor.memory_mb}
        machine.reconfigure(nics, {GENERATION: str(instance.generation)}, **settings)


def _replace_root_disk(machine: Machine, instance: Instance, disks: GuestDisks, wanted: Hardware) -> None:
    """Attach the server's root disk and its config drive. The former disk stays on the datastore for a revert."""
    step, name = machine.session.step, instance.domain_name
    directory, stem = machine.directory, disk_stem(instance.disk)
    with step(f"uploading the disk of {name}"):
        size = directory.disk_size(stem) or _upload(machine, instance, disks)
        offload(disks.root(instance).unlink, missing_ok=True)
    changes = wanted.root_disk(directory.path(f"{stem}.vmdk"), size)
    if disks.config_drive:
        with step(f"uploading the config drive of {name}"):
            directory.upload(f"{stem}.iso", disks.config_drive)
        changes.append(hardware.config_drive(directory.path(f"{stem}.iso")))
    with step(f"attaching the disk of {name}"):
        machine.detach_root_disk()
        machine.reconfigure(changes, {ROOT_DISK: stem})


def _upload(machine: Machine, instance: Instance, disks: GuestDisks) -> int:
    """Upload the copy that a resize has delivered, or else the image, and return its size in bytes."""
    source = disks.root(instance) if disks.root(instance).exists() else disks.base
    if source is None:
        raise Failure("the disk is not on the datastore: rebuild or delete the server")
    vmdk.check(machine.session.host, source, instance.flavor.root_gb)
    raw = disks.directory / "upload.raw"
    try:
        vmdk.to_raw(source, raw)
        machine.directory.upload_disk(disk_stem(instance.disk), raw)
        return raw.stat().st_size
    finally:
        offload(raw.unlink, missing_ok=True)


def _nic_backing(cluster: Cluster, port: Port) -> Any:
    if port.segment is None:
        raise Failure(f"network {port.network_id} is a tenant network: use a provider network")
    if port.limits or not port.admin_state_up:
        raise Failure(f"the vmware driver cannot limit the bandwidth of port {port.id} or disable it: use another port")
    port_group = options.port_groups(cluster.session.host).get(port.segment)
    if port_group is None:
        network = port.segment.physical_network + (f"/{port.segment.vlan}" if port.segment.vlan else "")
        raise Failure(f"the provider network {network} has no port group: add it to [vmware] port_groups")
    return cluster.nic_backing(port_group)
