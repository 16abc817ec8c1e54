"""Emulated guests get an x86-64-v2 CPU, and servers that were created earlier keep QEMU's default."""

import dataclasses
import xml.etree.ElementTree as ET
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from nova0.controller.scheduler.hosts import compatibility
from nova0.host.virt.libvirt import capacity
from nova0.host.virt.libvirt.domain import hardware
from nova0.host.virt.libvirt.guest_xml import guest_xml
from nova0.objects.devices import CPU_LAYOUT
from nova0.objects.host import Hardware, HostState
from nova0.objects.instance import CpuLayout
from tests.unit.virt.test_guest_xml import FROM_DISK, INSTANCE, MACHINE

pytestmark = pytest.mark.quick
CAPABILITIES = """<capabilities><host><cpu><arch>x86_64</arch></cpu></host>
<guest><arch name='aarch64'><domain type='qemu'/></arch></guest>
<guest><arch name='i686'><domain type='qemu'/></arch></guest>
<guest><arch name='x86_64'><machine canonical='pc-i440fx-7.2'>pc</machine><machine>pc-i440fx-7.2</machine>
<domain type='qemu'/></arch></guest></capabilities>"""
EXISTING = replace(INSTANCE, machine_type="pc-i440fx-7.2")


def host(name, its):
    numbers = dict.fromkeys(("hypervisor_version", "vcpus", "memory_mb", "disk_gb"), 1)
    kind = {"hypervisor_type": "QEMU", "virt_type": "qemu", "arch": "x86_64"}
    return HostState(host=name, hypervisor_hostname=name, hardware=its, **kind, **numbers)


@pytest.fixture
def emulating():
    return host("new", hardware.read(SimpleNamespace(getCapabilities=lambda: CAPABILITIES), "qemu", "x86_64", "qemu"))


def placed(server, where):
    return replace(server, **compatibility.pinned(server, where, ()))


def cpu_element(server, where):
    machine = dataclasses.replace(MACHINE, hardware=where.hardware)
    return ET.fromstring(guest_xml(server, FROM_DISK, machine)).find("cpu")


def test_a_new_server_gets_x86_64_v2(emulating):
    cpu = cpu_element(placed(INSTANCE, emulating), emulating)
    assert {"sse4.2", "popcnt", "ssse3"} <= {feature.get("name") for feature in cpu.iter("feature")}


def test_an_existing_server_keeps_its_cpu_when_it_moves(emulating):
    assert cpu_element(placed(EXISTING, emulating), emulating) is None


def test_only_an_existing_server_migrates_live_to_a_host_of_the_previous_release(emulating):
    old = host("old", Hardware(machine_types=emulating.hardware.machine_types))
    assert compatibility.refusal(EXISTING, emulating, old) == compatibility.refusal(EXISTING, old, emulating) == ""
    assert "old does not support qemu64" in compatibility.refusal(placed(INSTANCE, emulating), emulating, old)


def test_a_guest_with_a_cpu_topology_migrates_live_only_to_a_host_that_applies_it(emulating):
    server = replace(EXISTING, cpu_layout=CpuLayout(sockets=1, cores=2, threads=1))
    new = host("new", replace(emulating.hardware, devices=(CPU_LAYOUT,)))
    assert cpu_element(server, new).find("topology").get("cores") == "2"
    assert compatibility.refusal(server, emulating, new) == compatibility.refusal(server, new, new) == ""
    assert "CPU topology" in compatibility.refusal(server, new, emulating)


def test_a_host_does_not_offer_the_foreign_architectures_that_libvirt_lists():
    assert [arch for arch, _, _ in capacity._supported(ET.fromstring(CAPABILITIES), "qemu")] == ["i686", "x86_64"]
