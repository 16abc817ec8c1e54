"""The real libvirt accepts nova0's KVM definitions on Intel and AMD hosts. These tests need no KVM.

libvirt applies the same checks when it builds QEMU's command line for `domainXMLToNative` as when it starts a guest.
"""

import json
import os
import re
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
from msgspec.structs import replace

from nova0.config import CONF
from nova0.controller.scheduler.hosts import compatibility
from nova0.drivers.findings import BLOCKS, OK, Look
from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.libvirt import guest_xml
from nova0.host.virt.libvirt.driver import LibvirtDriver
from nova0.host.virt.libvirt.library import libvirt
from nova0.host.virt.libvirt.migration import incoming_xml
from nova0.host.virt.libvirt.own_daemon import OwnDaemon
from nova0.objects.devices import GuestDevices
from nova0.objects.instance import CpuLayout
from tests.tiers import sample
from tests.vm import kvm_qemu
from tests.vm.guests import FLAVOR, instance
from tests.vm.hosts import run
from tests.vm.networks import CLUSTER

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.uname().machine != "x86_64", reason="libvirt offers KVM only for the machine's architecture"),
]
# Each CPU is described by the closest model of QEMU and by its differences from that model.
HOSTS = {
    "Xeon Gold 6338": {"like": "Icelake-Server", "differences": {"model": 106, "stepping": 6, "mpx": False}},
    "Core i5-1135G7": {
        "like": "Skylake-Client-noTSX-IBRS",
        "differences": {"model": 140, "stepping": 1, "mpx": False, "sha-ni": True, "avx512f": True, "gfni": True},
    },
    "Core i7-8700": {"like": "Skylake-Client-IBRS", "differences": {"model": 158, "stepping": 10, "mpx": True}},
    "EPYC 7302": {"like": "EPYC-Rome", "differences": {"family": 23, "model": 49, "stepping": 0}},
}


@pytest.fixture(scope="module", params=sample(HOSTS, gate=["Xeon Gold 6338", "EPYC 7302"]))
def kvm_host(request, switch):
    """Return a host whose libvirtd sees that CPU, and a null device as /dev/kvm."""
    host = switch.host()
    programs = host.state_dir / "images/programs"  # QEMU's user can reach this directory.
    programs.mkdir(parents=True)
    (programs / "cpu.json").write_text(json.dumps(HOSTS[request.param]))
    (programs / "qemu-system-x86_64").write_text(f"#!/usr/bin/python3\n{Path(kvm_qemu.__file__).read_text()}")
    (programs / "qemu-system-x86_64").chmod(0o755)
    for other in Path("/usr/bin").glob("qemu-system-*"):  # libvirt would spend seconds on each emulator.
        if not (programs / other.name).exists():
            (programs / other.name).symlink_to("/bin/false")
    daemon = OwnDaemon(host.name, host.state_dir)
    daemon.without_kvm = True
    with host.inside(), pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
        daemon.start()
    add_device = "if [ -e /dev/kvm ]; then mount --bind /dev/null /dev/kvm; else cp -a /dev/null /dev/kvm; fi"
    run("nsenter", f"--target={daemon.pid()}", "--mount", "sh", "-c", add_device)
    return host


@pytest.fixture
def open_driver(kvm_host):
    drivers = []

    def open_with(**options):
        for name, value in options.items():
            CONF.set_override(name, value, group="libvirt")
        uri = OwnDaemon(kvm_host.name, kvm_host.state_dir).uri
        drivers.append(LibvirtDriver(kvm_host.name, CLUSTER, kvm_host.state_dir, connection_uri=uri, virt_type="kvm"))
        drivers[-1].open()
        return drivers[-1]

    yield open_with
    for guest in drivers[-1].found():
        drivers[-1].remove(guest.uuid)
    for driver in drivers:
        driver.close()
    for name in ("cpu_mode", "cpu_models"):
        CONF.clear_override(name, group="libvirt")


def define(driver, **fields):
    """Define a server with the CPU and the machine type that the controller would record, and return its UUID."""
    server, state = instance(1, **fields), driver.host_state()
    server = replace(server, **compatibility.pinned(server, state, [state]))
    directory = driver.state_dir / "instances" / server.uuid
    driver.define(server, GuestDisks(directory=directory, base=None, base_format="raw", blank=True))
    return server.uuid


def definition(driver, uuid):
    flags = libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_MIGRATABLE
    return driver.on_guest("test", uuid, lambda domain: domain.XMLDesc(flags))


def command_line(driver, text):
    return driver.connection.call("test", lambda conn: conn.domainXMLToNative("qemu-argv", text))


def as_release_0_2_wrote_it(text):
    domain = ET.fromstring(text)
    domain.find("cpu").set("check", "partial")
    return ET.tostring(domain, encoding="unicode")


@pytest.mark.parametrize("mode", ["auto", "custom", "host-model", "host-passthrough"])
def test_libvirt_accepts_a_new_server(open_driver, mode):
    best = open_driver().host_state().hardware.cpu_models[0]
    driver = open_driver(cpu_mode=mode, cpu_models=[best])
    arguments = command_line(driver, definition(driver, define(driver)))
    assert "-accel kvm" in arguments
    assert {"host-model": "-cpu ", "host-passthrough": "-cpu host"}.get(mode, f"-cpu {best}") in arguments


def test_libvirt_accepts_the_enlightenments_of_windows(open_driver):
    driver = open_driver()
    assert "hv-relaxed" in command_line(driver, definition(driver, define(driver, devices=GuestDevices(windows=True))))


def test_qemu_gets_the_topology_and_the_address_width_and_a_migration_keeps_them(open_driver):
    driver, flavor = open_driver(), replace(FLAVOR, vcpus=8)
    layout = CpuLayout(sockets=1, cores=4, threads=2, address_mode="passthrough")
    ours = definition(driver, define(driver, flavor=flavor, cpu_layout=layout))
    arguments = command_line(driver, incoming_xml.domain(ours.encode(), ours))
    assert re.search("sockets=1,.*cores=4,threads=2", arguments) and "host-phys-bits=on" in arguments

    from_older_host = re.sub("<(topology|maxphysaddr) .*/>", "", ours)
    arguments = command_line(driver, incoming_xml.domain(from_older_host.encode(), ours))
    assert "sockets=8" in arguments and "phys-bits" not in arguments


def test_a_guest_that_an_earlier_release_defined_starts_with_the_same_hardware(open_driver):
    driver = open_driver()
    uuid = define(driver)
    current = definition(driver, uuid)
    driver.connection.call("test", lambda conn: conn.defineXML(as_release_0_2_wrote_it(current)))
    upgraded = definition(open_driver(), uuid)
    assert upgraded == current and "-accel kvm" in command_line(driver, upgraded)


def test_libvirt_accepts_a_guest_that_migrates_from_an_earlier_release(open_driver):
    driver = open_driver()
    ours = definition(driver, define(driver))
    arriving = incoming_xml.domain(as_release_0_2_wrote_it(ours).encode(), ours)
    assert "-accel kvm" in command_line(driver, arriving)


def test_doctor_reports_what_libvirt_says_about_the_definition_of_a_server(open_driver, monkeypatch):
    def finding():
        return next(one for one in driver.diagnose(Look(driver.state_dir)) if one.subject == "guest definition")

    def with_unavailable_feature(*arguments):
        return write(*arguments).replace('check="none">', 'check="partial"><feature policy="require" name="3dnow"/>')

    driver, write = open_driver(), guest_xml.guest_xml
    monkeypatch.setattr("nova0.host.virt.libvirt.kvm_probe.unusable", lambda: "not probed; emulating (in a test)")
    accepted = finding()
    assert accepted.level == OK and f"kvm, CPU {driver.host_state().hardware.cpu_models[0]}" in accepted.found
    monkeypatch.setattr(guest_xml, "guest_xml", with_unavailable_feature)
    refused = finding()
    assert refused.level == BLOCKS and "3dnow" in refused.found and "cpu_mode" in refused.remedy
    assert driver.found() == []
