"""Reads the inventory of one vSphere cluster: its hosts, datastores, port groups and virtual machines."""

from __future__ import annotations

import re
from typing import Any
from urllib.parse import unquote

from nova0.config import CONF
from nova0.host.virt.vmware.session import Failure, Properties, Session

# vSAN and vVols store disks as objects, so a disk cannot be uploaded to them as a file.
DATASTORE_TYPES = ("VMFS", "NFS", "NFS41")


class Cluster:
    def __init__(self, session: Session, name: str) -> None:
        """Find the cluster and its datacenter. Raise Failure unless exactly one cluster has the name."""
        from pyVmomi import vim

        self.session, kind, content = session, vim.ClusterComputeResource, session.content
        view = session.call(
            content.viewManager.CreateContainerView, container=content.rootFolder, type=[kind], recursive=True
        )
        clusters = session.collect(view, [(vim.view.ContainerView, "view")], kind, "name", "parent", "resourcePool")
        session.call(view.Destroy)
        named = [one for one in clusters if unquote(one["name"]) == name]
        if len(named) != 1:
            raise Failure(f"vCenter has {len(named)} clusters named {name}: check [vmware] cluster_name")
        self.ref, self.resource_pool, parent = named[0]["ref"], named[0]["resourcePool"], named[0]["parent"]
        while not isinstance(parent, vim.Datacenter):
            parent = session.read(parent, "parent")["parent"]
        self.datacenter, self.vm_folder, names = parent, session.read(parent, "vmFolder")["vmFolder"], list[str]()
        while (entity := session.read(parent, "name", "parent"))["parent"] is not None:
            names.insert(0, entity["name"])
            parent = entity["parent"]
        self.datacenter_path = "/".join(names)

    def hosts(self) -> list[Properties]:
        """Return the ESXi hosts that can run virtual machines now."""
        from pyVmomi import vim

        state = ("runtime.connectionState", "runtime.inMaintenanceMode")
        paths = ("summary.hardware", "summary.quickStats", "datastore", *state)
        hosts = self._members("host", vim.HostSystem, *paths)
        return [one for one in hosts if one[state[0]] == "connected" and not one[state[1]]]

    def datastores(self) -> list[Any]:
        """Return the summaries of the accessible datastores that the agent may use."""
        from pyVmomi import vim

        summaries = (one["summary"] for one in self._members("datastore", vim.Datastore, "summary"))
        pattern = CONF.vmware.datastore_regex or ""
        return [
            one for one in summaries if one.accessible and one.type in DATASTORE_TYPES and re.match(pattern, one.name)
        ]

    def place(self) -> tuple[Any, str]:
        """Return an ESXi host and the name of a datastore for a new machine. Without DRS, vCenter chooses neither."""
        hosts = sorted(self.hosts(), key=_free_memory_mb, reverse=True)
        for datastore in sorted(self.datastores(), key=lambda one: one.freeSpace, reverse=True):
            for host in hosts if datastore.maintenanceMode in (None, "normal") else ():
                if datastore.datastore in (host["datastore"] or ()):
                    return host["ref"], datastore.name
        raise Failure("no available ESXi host has a usable VMFS or NFS datastore: check [vmware] datastore_regex")

    def machines(self, *paths: str) -> list[Properties]:
        """Return properties of all virtual machines in the cluster, including those of other owners."""
        from pyVmomi import vim

        route = [(vim.ClusterComputeResource, "host"), (vim.HostSystem, "vm")]
        return self.session.collect(self.ref, route, vim.VirtualMachine, *paths)

    def nic_backing(self, port_group: str) -> Any:
        """Return the backing that connects a NIC to a standard or distributed port group."""
        from pyVmomi import vim

        nic, networks = vim.vm.device.VirtualEthernetCard, self.session.read(self.ref, "network")["network"] or ()
        named = [ref for ref in networks if unquote(self.session.read(ref, "name")["name"]) == port_group]
        if len(named) != 1 or isinstance(named[0], vim.OpaqueNetwork):
            raise Failure(
                f"the cluster must have exactly one standard or distributed port group named {port_group}: check "
                "[vmware] port_groups"
            )
        if not isinstance(named[0], vim.dvs.DistributedVirtualPortgroup):
            return nic.NetworkBackingInfo(deviceName=port_group, network=named[0])
        group = self.session.read(named[0], "key", "config.distributedVirtualSwitch")
        switch = self.session.read(group["config.distributedVirtualSwitch"], "uuid")
        connection = vim.dvs.PortConnection(switchUuid=switch["uuid"], portgroupKey=group["key"])
        return nic.DistributedVirtualPortBackingInfo(port=connection)

    def _members(self, path: str, kind: type, *paths: str) -> list[Properties]:
        return self.session.collect(self.ref, [(type(self.ref), path)], kind, *paths)


def _free_memory_mb(host: Properties) -> int:
    return int((host["summary.hardware"].memorySize >> 20) - (host["summary.quickStats"].overallMemoryUsage or 0))
