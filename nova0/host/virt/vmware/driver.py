"""Presents one vSphere cluster as one compute host."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from shutil import rmtree
from typing import ClassVar

import gevent

from nova0.config import CONF
from nova0.host.virt.driver import Driver, Found, GuestDisks, GuestEvent
from nova0.host.virt.vmware import definition, export, options, vmdk
from nova0.host.virt.vmware.cluster import Cluster
from nova0.host.virt.vmware.machines import Machine, Machines, disk_stem
from nova0.host.virt.vmware.session import Session
from nova0.objects.capabilities import EXTERNAL, VM, Capabilities, Operation
from nova0.objects.errors import DriverError, InstanceNotFound
from nova0.objects.host import Carries, HostState, Trouble
from nova0.objects.instance import Instance
from nova0.objects.states import PowerState
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
POLL_INTERVAL_S = 5.0
MTU = 1500


class VMwareDriver(Driver):
    name = "vmware"
    formats = ("vmdk",)
    export_format = "vmdk"
    network_driver = "none"
    packages: ClassVar[dict[str, str]] = {"qemu-img": "qemu-utils"}
    guest_options = ("vmware.host_ip", "vmware.host_port", "vmware.cluster_name")
    capabilities = Capabilities(
        port_kind=EXTERNAL,
        operations=(
            Operation.SUSPEND,
            Operation.REBUILD,
            Operation.SNAPSHOT,
            Operation.RESIZE,
            Operation.COLD_MIGRATION,
            Operation.CONFIG_DRIVE,
        ),
    )

    def __init__(
        self, host: str, cluster_id: str, state_dir: Path, *, address: str = "", tunnel_address: str = ""
    ) -> None:
        super().__init__(host, cluster_id, state_dir, address=address, tunnel_address=tunnel_address)
        self._session = Session(host)
        self._states: dict[str, PowerState] = {}  # These are the last power states that were seen.
        self._poll_failure = ""
        self._poller: gevent.Greenlet | None = None

    def check(self) -> None:
        self._connect()
        self._session.close()

    def _connect(self) -> Cluster:
        options.check(self.host)
        if find_spec("pyVmomi") is None:
            raise DriverError(f"{self.host}: the vmware driver needs pyvmomi: pip install 'nova0[vmware]'")
        super().check()
        self._session.open()
        try:
            with self._session.step("finding the cluster"):
                return Cluster(self._session, CONF.vmware.cluster_name)
        except DriverError:
            self._session.close()
            raise

    def open(self) -> list[str]:
        self._machines = Machines(self._connect(), f"{self.cluster_id}/{self.host}")
        self._states = {one.uuid: one.power_state for one in self.found()}
        self._poller = gevent.spawn(self._poll)
        is_unverified = CONF.vmware.insecure and not CONF.vmware.ca_file
        return ["vCenter's certificate is not verified, because [vmware] insecure is set"] if is_unverified else []

    def close(self) -> None:
        if self._poller is not None:
            self._poller.kill()
        self._session.close()

    def host_state(self) -> HostState:
        with self._session.step("reading the cluster's capacity"):
            hosts = [one["summary.hardware"] for one in self._machines.cluster.hosts()]
            datastores = self._machines.cluster.datastores()
        version = [int(part) for part in re.findall(r"\d{1,3}", self._session.content.about.version)]
        return HostState(
            host=self.host,
            hypervisor_hostname=self.host,
            hypervisor_type=self.name,
            hypervisor_version=sum(part * unit for part, unit in zip(version, (1_000_000, 1000, 1), strict=False)),
            virt_type=self.name,
            arch="x86_64",
            supported=[(arch, self.name, VM) for arch in ("x86_64", "i686")],
            vcpus=sum(one.numCpuThreads for one in hosts),
            memory_mb=sum(one.memorySize for one in hosts) >> 20,
            disk_gb=sum(one.capacity for one in datastores) >> 30,
            disk_free_gb=sum(one.freeSpace for one in datastores) >> 30,
            carries=Carries(physical_networks={one.physical_network: MTU for one in options.port_groups(self.host)}),
        )

    def troubles(self) -> list[Trouble]:
        remedy = "restore the connection to vCenter; the servers are not affected"
        return [Trouble(what=self._poll_failure, remedy=remedy, key="vCenter")] if self._poll_failure else []

    def find(self, uuid: str) -> Found | None:
        with self._session.step(f"looking up server {uuid}"):
            machine = self._machines.get(uuid)
        return machine.found if machine else None

    def found(self) -> list[Found]:
        with self._session.step("listing the virtual machines"):
            return self._machines.all()

    def define(self, instance: Instance, disks: GuestDisks) -> None:
        definition.define(self._machines, instance, disks)

    def start(self, uuid: str) -> None:
        with self._working_on(uuid, "powering on") as machine:
            machine.change_power(machine.ref.PowerOnVM_Task, PowerState.RUNNING)
        self._observe(uuid, PowerState.RUNNING)

    def shut_down(self, uuid: str) -> None:
        """Request a shutdown through VMware Tools. If they do not run, the caller cuts the power after its timeout."""
        from pyVmomi import vim

        not_now = (vim.fault.ToolsUnavailable, vim.fault.InvalidState, vim.fault.TaskInProgress)
        with self._working_on(uuid, "shutting down") as machine, suppress(*not_now):
            self._session.call(machine.ref.ShutdownGuest)

    def cut_power(self, uuid: str) -> None:
        with suppress(InstanceNotFound), self._working_on(uuid, "powering off") as machine:
            machine.change_power(machine.ref.PowerOffVM_Task, PowerState.SHUTDOWN)
            self._observe(uuid, PowerState.SHUTDOWN)

    def reset(self, uuid: str) -> None:
        self.cut_power(uuid)
        self.start(uuid)

    def suspend(self, uuid: str) -> None:
        with self._working_on(uuid, "suspending") as machine:
            machine.change_power(machine.ref.SuspendVM_Task, PowerState.SUSPENDED)
        self._observe(uuid, PowerState.SUSPENDED)

    def export_disk(self, instance: Instance, disk: Path, target: Path, check: Callable[[], None]) -> None:
        self.abort_export(instance.uuid)
        with self._working_on(instance.uuid, "copying the disk of") as machine:
            self.owner().folder(self._files(instance.uuid))
            export.export(machine, disk.stem, self._files(instance.uuid), target, check)

    def abort_export(self, uuid: str) -> None:
        with self._working_on(uuid, "removing the temporary copy of") as machine:
            export.clean_up(machine, self._files(uuid))

    def grow_disk(self, copy: Path, size_gb: int) -> None:
        """Check the copy. `define` grows the disk once it is on the datastore, which shortens the upload."""
        vmdk.check(self.host, copy, size_gb)

    def drop_disk(self, uuid: str, disk: str) -> None:
        stem = disk_stem(disk)
        with suppress(InstanceNotFound), self._working_on(uuid, "deleting a disk of") as machine:
            if machine.root_disk_name == stem:  # A resize or a rebuild is being rolled back.
                machine.detach_root_disk()
            machine.directory.delete_disk(stem)
            machine.directory.delete(f"{stem}.iso")

    def remove(self, uuid: str) -> None:
        with self._session.step(f"deleting server {uuid}"):
            self._machines.destroy(uuid)
            self._states.pop(uuid, None)
            with suppress(FileNotFoundError):
                offload(rmtree, self._files(uuid))

    def _files(self, uuid: str) -> Path:
        return self.state_dir / "instances" / uuid

    @contextmanager
    def _working_on(self, uuid: str, action: str) -> Iterator[Machine]:
        with self._session.step(f"{action} server {uuid}"):
            if (machine := self._machines.get(uuid)) is None:
                raise InstanceNotFound(f"{self.host}: vCenter has no virtual machine for server {uuid}")
            yield machine

    def _observe(self, uuid: str, state: PowerState) -> None:
        before, self._states[uuid] = self._states.get(uuid, PowerState.SHUTDOWN), state
        if state != before:
            self.on_event(GuestEvent(uuid=uuid, kind="started" if state == PowerState.RUNNING else "stopped"))

    def _poll(self) -> None:
        """Report the power changes that guests and vSphere administrators cause, and keep the session alive."""
        while True:
            gevent.sleep(POLL_INTERVAL_S)
            try:
                with self._session.step("polling the power states"):
                    machines = self._machines.all(generations=False)
            except DriverError as error:
                if not self._poll_failure:
                    LOG.warning("%s", error.message)
                self._poll_failure = error.message
            except Exception:
                LOG.exception("%s: polling the power states failed", self.host)
                self._poll_failure = "polling the power states failed: see the host's log"
            else:
                self._poll_failure = ""
                for one in machines:
                    self._observe(one.uuid, one.power_state)
