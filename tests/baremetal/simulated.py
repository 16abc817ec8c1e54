"""Bare-metal machines that exist only in memory, and the servers and nodes that tests put on them."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pycdlib
from gevent.event import Event

from nova0.host.virt.baremetal.driver import CAPABILITIES, BareMetalDriver
from nova0.host.virt.baremetal.machine import Facts, Machine, MachineError
from nova0.host.virt.driver import Driver, GuestDisks
from nova0.objects.flavor import Flavor
from nova0.objects.instance import Instance
from nova0.objects.nodes import Enrolment
from tests.unit.virt.driver_contract import DriverContract, an_instance

CLASS = "CUSTOM_BAREMETAL_SMALL"
SPECS = {f"resources:{CLASS}": "1", "resources:VCPU": "0", "resources:MEMORY_MB": "0", "resources:DISK_GB": "0"}
FLAVOR = Flavor(flavor_id="metal", name="metal", vcpus=64, memory_mb=1 << 20, root_gb=900, extra_specs=SPECS)
IMAGE = bytes(446) + b"\x80" * 64 + b"\x55\xaa" + b"system" * 100  # It has a partition table.


@dataclass
class Hardware:
    """`failing` maps a method to its error message. A deploy or wipe waits while its event is cleared."""

    is_on: bool = False
    disk: bytes = b"old data"
    network_data: dict[str, Any] = field(default_factory=dict)
    failing: dict[str, str] = field(default_factory=dict)
    may_finish: Event = field(default_factory=Event)

    def __post_init__(self) -> None:
        self.may_finish.set()


HARDWARE: dict[str, Hardware] = {}  # The key is the last part of the URL.


class SimulatedMachine(Machine):
    def _use(self, method: str) -> Hardware:
        hardware = HARDWARE.setdefault(self.enrolment.url.rpartition("/")[2], Hardware())
        if method in hardware.failing:
            raise MachineError(hardware.failing[method])
        return hardware

    def identify(self, *, is_new):
        self._use("identify")
        number = self.enrolment.url.rpartition("/")[2]
        return Facts(id=number, macs=(f"52:54:00:00:00:{number:0>2}",), cpus=8, memory_mb=4096)

    def is_on(self):
        return self._use("is_on").is_on

    def request_power(self, action):
        self._use("request_power").is_on = action == "on"

    def deploy(self, payload, check):
        self._use("").disk = b"half"
        while not self._use("deploy").may_finish.wait(0.01):
            check()
        hardware = self._use("")
        hardware.is_on, hardware.disk = False, payload.image.read_bytes()
        iso = pycdlib.PyCdlib()
        iso.open(str(payload.config_drive))
        with iso.open_file_from_iso(rr_path="/openstack/latest/network_data.json") as file:
            hardware.network_data = json.loads(file.read())
        iso.close()
        return 1

    def wipe(self, disks):
        hardware = self._use("wipe")
        hardware.may_finish.wait()
        hardware.is_on, hardware.disk = False, b""


class SimulatedDriver(BareMetalDriver):
    name = "simulated-metal"
    capabilities = CAPABILITIES
    machine_class = SimulatedMachine


def enrolment(number: int, **changes: Any) -> Enrolment:
    values = {"name": f"node{number}", "url": f"https://bmc.invalid/{number}", "resource_class": CLASS}
    return Enrolment(**values | changes)


class BareMetalContract(DriverContract):
    """The driver contract for servers that have a bare-metal flavor and a whole-disk image."""

    def instance(self, number: int = 1, generation: int = 1) -> Instance:
        return an_instance(number, generation, flavor=FLAVOR)

    def disks(self, instance: Instance, tmp_path: Path) -> GuestDisks:
        return disks_of(instance, tmp_path)


def disks_of(instance: Instance, state_dir: Path, image: bytes = IMAGE, **more: Any) -> GuestDisks:
    (state_dir / "image").write_bytes(image)
    values = {"directory": state_dir / "instances" / instance.uuid, "base": state_dir / "image", "base_format": "raw"}
    return GuestDisks(**values | more)


def states(driver: Driver) -> list[str]:
    """Run the driver's periodic work, and return the states of its nodes in the order of their names."""
    driver.tend()
    return [node.state for node in driver.nodes().describe()]
