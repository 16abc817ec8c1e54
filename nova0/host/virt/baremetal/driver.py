"""The virt driver for servers that each occupy a whole machine. A subclass supplies the `Machine`."""

from __future__ import annotations

import shutil
import tempfile
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import ClassVar

from nova0.config import CONF
from nova0.host.virt.baremetal import options, payload  # noqa: F401  (options declares what is read here)
from nova0.host.virt.baremetal.http_server import HttpServer
from nova0.host.virt.baremetal.machine import Machine, Payload, step
from nova0.host.virt.baremetal.nodes import Nodes
from nova0.host.virt.baremetal.records import Node
from nova0.host.virt.driver import Driver, Found, GuestDisks, GuestEvent
from nova0.objects.capabilities import EXTERNAL, VM, Capabilities, Operation
from nova0.objects.errors import ImageUnusable, InstanceNotFound, NoSpace, NotSupported
from nova0.objects.host import HostState, Trouble
from nova0.objects.instance import Instance
from nova0.objects.nodes import CLASS_PREFIX, VIRTUAL_ONLY_PROPERTY, NodeState, requested_class
from nova0.objects.states import PowerState
from nova0.system.threads import offload

CAPABILITIES = Capabilities(port_kind=EXTERNAL, whole_nodes=True, operations=(Operation.CONFIG_DRIVE,))
DIRECTORY = "baremetal"  # It is in the state directory.
MAX_COUNT = (1 << 31) - 1


class BareMetalDriver(Driver):
    machine_class: ClassVar[type[Machine]]
    network_driver = "none"
    packages: ClassVar[dict[str, str]] = {"qemu-img": "qemu-utils"}

    def open(self) -> list[str]:
        self.check()
        directory = self.state_dir / DIRECTORY
        http = HttpServer(CONF.baremetal.http_address or self.address, CONF.baremetal.http_port)
        self._stopping: set[str] = set()  # These servers were asked to shut down.
        self._nodes = Nodes(
            self.host,
            directory / f"{self.name}-nodes",
            lambda enrolment: self.machine_class(enrolment, http, directory),
            on_capacity=lambda: self.on_capacity(),
            on_power=self._power_changed,
        )
        return []

    def close(self) -> None:
        self._nodes.close()

    def nodes(self) -> Nodes:
        return self._nodes

    def tend(self) -> None:
        self._nodes.tend()

    def troubles(self) -> list[Trouble]:
        return self._nodes.troubles()

    def host_state(self) -> HostState:
        """Report one unit of its class for each usable node. CPUs and memory are only shown, and never claimed."""
        usable = self._nodes.usable()
        counts = Counter(node.enrolment.resource_class for node in usable)
        classes = {node.enrolment.resource_class for node in self._nodes.all()}
        return HostState(
            host=self.host,
            hypervisor_hostname=self.host,
            hypervisor_type=self.name,
            hypervisor_version=1,
            virt_type="baremetal",
            arch="x86_64",
            vcpus=min(sum(node.facts.cpus for node in usable) or 1, MAX_COUNT),
            memory_mb=min(sum(node.facts.memory_mb for node in usable) or 1, MAX_COUNT),
            reserved_memory_mb=1,  # With 0, the agent's own reservation would be taken from the nodes' memory.
            disk_gb=max(1, shutil.disk_usage(self.state_dir).total >> 30),
            resources={name: counts[name] for name in sorted(classes)},
            supported=[("x86_64", "baremetal", VM)],
        )

    def define(self, instance: Instance, disks: GuestDisks) -> None:
        """Deploy the image to a free node, unless the server already has a deployed one."""
        node = self._nodes.of_server(instance.uuid)
        if node is None or node.state is not NodeState.ACTIVE:
            self._deploy(instance, disks)
        elif node.generation != instance.generation:
            self._nodes.update(node, generation=instance.generation)

    def _deploy(self, instance: Instance, disks: GuestDisks) -> None:
        wanted = _class_of(instance)
        if not wanted:
            raise NotSupported(f"{self.host}: the flavor must have one extra spec resources:{CLASS_PREFIX}NAME=1")
        if len(instance.ports) > 1:
            raise NotSupported(f"{self.host}: the {self.name} driver supports only one port for each server")
        if instance.image_properties.get(VIRTUAL_ONLY_PROPERTY, "").lower() == "true":
            raise ImageUnusable(
                f"{self.host}: the image has no drivers for physical machines ({VIRTUAL_ONLY_PROPERTY}=true): "
                "use another one, such as that of `nova0 image add debian-hw`"
            )
        try:
            disks.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(dir=disks.directory) as work:
                image = payload.raw_image(disks, Path(work))  # A bad image is refused before a node is touched.
                checksum = payload.sha256(image)
                # The server already has a node if the agent stopped during an earlier deploy.
                node = self._nodes.of_server(instance.uuid) or self._nodes.claim(instance.uuid, wanted)
                try:
                    with self._nodes.machine(node, "deploying") as machine:
                        with step("writing the config drive"):
                            drive = payload.config_drive(instance, node.mac, Path(work))
                        files = Payload(server=instance.uuid, image=image, image_sha256=checksum, config_drive=drive)
                        count = machine.deploy(files, disks.check)
                except Exception:
                    self._nodes.release(node)
                    raise
            self._nodes.update(
                node, state=NodeState.ACTIVE, generation=instance.generation, powered_on=False, disks=count
            )
        except (ImageUnusable, OSError) as error:
            kind = NoSpace if isinstance(error, OSError) else ImageUnusable
            raise kind(f"{self.host}: cannot deploy {instance.uuid}: {error}") from None

    def start(self, uuid: str) -> None:
        self._set_power(uuid, on=True)

    def cut_power(self, uuid: str) -> None:
        if self.find(uuid):
            self._set_power(uuid, on=False)

    def reset(self, uuid: str) -> None:
        self._set_power(uuid, on=False)
        self._set_power(uuid, on=True)

    def shut_down(self, uuid: str) -> None:
        with self._nodes.machine(self._deployed(uuid), "shutting down") as machine:
            self._stopping.add(uuid)
            if machine.is_on():
                machine.request_power("shutdown")

    def _set_power(self, uuid: str, *, on: bool) -> None:
        node = self._deployed(uuid)
        with self._nodes.machine(node, "starting" if on else "stopping") as machine:
            self._stopping.discard(uuid)
            machine.set_power(on=on)
            self._nodes.note_power(node, on)

    def remove(self, uuid: str) -> None:
        """Power the node off and queue its wipe. If it may still be on, the server keeps it and its address."""
        if node := self._nodes.of_server(uuid):
            with self._nodes.machine(node, "releasing") as machine:
                machine.halt(uuid)
                self._nodes.release(node, powered_on=False)
        self._stopping.discard(uuid)
        with suppress(FileNotFoundError):
            offload(shutil.rmtree, self.state_dir / "instances" / uuid)

    def sweep(self) -> list[str]:
        """Remove all servers. The agent has stopped, so their nodes are not wiped, and the result says so."""
        removed = super().sweep()
        dirty = (node.name for node in self._nodes.all() if node.state is not NodeState.AVAILABLE)
        return [*removed, *(f"node {name}, whose disks were NOT wiped" for name in dirty)]

    def find(self, uuid: str) -> Found | None:
        """Return the last polled state. The machine is asked only while a shutdown is awaited."""
        node = self._nodes.of_server(uuid)
        if node is None or node.state is not NodeState.ACTIVE:
            return None
        if uuid in self._stopping and node.powered_on:
            self._nodes.poll(node)
        return _found(node)

    def found(self) -> list[Found]:
        return [_found(node) for node in self._nodes.all() if node.state is NodeState.ACTIVE]

    def _deployed(self, uuid: str) -> Node:
        node = self._nodes.of_server(uuid)
        if node is None or node.state is not NodeState.ACTIVE:
            raise InstanceNotFound(f"{self.host}: no node is deployed for server {uuid}")
        return node

    def _power_changed(self, node: Node) -> None:
        self._stopping.discard(node.server or "")
        self.on_event(GuestEvent(uuid=node.server or "", kind="started" if node.powered_on else "stopped"))


def _found(node: Node) -> Found:
    state = PowerState.RUNNING if node.powered_on else PowerState.SHUTDOWN
    return Found(uuid=node.server or "", power_state=state, generation=node.generation)


def _class_of(instance: Instance) -> str:
    specs = instance.flavor.extra_specs.items()
    return requested_class(
        {
            name.removeprefix("resources:"): 1
            for name, value in specs
            if name.startswith("resources:") and value.strip().lstrip("0") == "1"
        }
    )
