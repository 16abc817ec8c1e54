"""PCI passthrough, with a simulated sysfs tree and the in-memory test hypervisor of libvirt."""

import json
import shutil
import subprocess
import uuid as uuids
import xml.etree.ElementTree as ET

import gevent
import pytest
from msgspec.structs import replace

from nova0 import config
from nova0.config import CONF
from nova0.drivers.findings import BLOCKS, OK, WARNING, Look
from nova0.host.virt.libvirt import driver as libvirt_driver
from nova0.host.virt.libvirt.checks import passthrough
from nova0.host.virt.libvirt.guest_xml import guest_xml
from nova0.host.virt.libvirt.pci import hostdev, inventory, options, sysfs
from nova0.objects.errors import DriverError, NoSpace
from nova0.objects.states import PowerState
from tests.unit.virt.test_guest_xml import FROM_DISK, INSTANCE, MACHINE, with_properties

pytestmark = pytest.mark.quick

GPU, AUDIO, SECOND_GPU, NIC = "0000:01:00.0", "0000:01:00.1", "0000:0a:00.0", "0000:03:00.0"
NVIDIA = {"vendor_id": "10de"}
GPU_ALIAS = {"name": "gpu", "vendor_id": "10de", "product_id": "2204"}


class Machine:
    """A sysfs tree with a GPU and its audio function behind a bridge, a second GPU, and the host's NIC."""

    def __init__(self, root):
        self.root, self.sys = root, root / "sys"
        self.add("0000:00:01.0", "8086:1901", "060400", group=1, driver="pcieport")
        self.add(GPU, "10de:2204", "030000", group=1, driver="vfio-pci")
        self.add(AUDIO, "10de:1aef", "040300", group=1)
        self.add(SECOND_GPU, "10de:2204", "030200", group=2, driver="vfio-pci")
        self.add(NIC, "8086:1521", "020000", group=3, driver="igb")

    def path(self, address):
        return self.sys / "bus/pci/devices" / address

    def add(self, address, ids, device_class, group, driver="", **files):
        path = self.path(address)
        shutil.rmtree(path, ignore_errors=True)
        path.mkdir(parents=True)
        numbers = dict(zip(("vendor", "device", "class"), (*ids.split(":"), device_class), strict=True))
        for name, text in ({name: f"0x{value}" for name, value in numbers.items()} | files).items():
            (path / name).write_text(f"{text}\n")
        (self.sys / f"kernel/iommu_groups/{group}").mkdir(parents=True, exist_ok=True)
        (path / "iommu_group").symlink_to(f"../../../../kernel/iommu_groups/{group}")
        if driver:
            (path / "driver").symlink_to(f"../../drivers/{driver}")

    def groups(self):
        return inventory.groups(sysfs.functions(self.sys), options.load(), {})

    def problem(self, address):
        return next(group.problem for group in self.groups() if address in group.addresses)


def configure(specs=(NVIDIA,), aliases=(GPU_ALIAS,)):
    for name, entries in (("device_spec", specs), ("alias", aliases)):
        CONF.set_override(name, [one if isinstance(one, str) else json.dumps(one) for one in entries], "pci")


@pytest.fixture(autouse=True)
def machine(tmp_path, monkeypatch):
    monkeypatch.setattr(sysfs, "SYSFS", tmp_path / "sys")
    configure()
    yield Machine(tmp_path)
    CONF.clear_override("device_spec", "pci")
    CONF.clear_override("alias", "pci")
    CONF.clear_override("custom_resources")


@pytest.fixture
def open_driver(tmp_path, monkeypatch):
    """Return a function that opens the driver with the current options. Its domains have no disk files."""
    pytest.importorskip("libvirt")
    monkeypatch.setattr(libvirt_driver.disk_files, "make", lambda *arguments: None)
    monkeypatch.setattr(libvirt_driver.confinement, "hand_over", lambda *arguments: None)
    opened = []

    def open_one(cluster_id="c1"):
        driver = libvirt_driver.LibvirtDriver("lab1", cluster_id, tmp_path, connection_uri="test:///default")
        driver._capabilities = type(MACHINE)(cluster_id=cluster_id, virt_type="test", emulator="/bin/true", arch="i686")
        opened.append(driver)
        return driver

    yield open_one
    for driver in opened:
        for guest in driver.found():
            driver.on_guest("removing", guest.uuid, lambda one: (one.isActive() and one.destroy(), one.undefine()))
    for driver in opened:
        driver.close()


def server(number, aliases="gpu:1", **specs):
    flavor = replace(INSTANCE.flavor, extra_specs={"pci_passthrough:alias": aliases} | specs)
    return replace(INSTANCE, uuid=str(uuids.UUID(int=number)), number=number, flavor=flavor, ports=())


def define(driver, instance):
    """Define the server, and return the addresses of its devices."""
    driver.define(instance, FROM_DISK)
    return sorted(hostdev.addresses(driver.on_guest("reading", instance.uuid, lambda domain: domain.XMLDesc())))


@pytest.mark.parametrize(
    ("spec", "matched"),
    [
        ({"vendor_id": "10DE", "product_id": "0x2204"}, [GPU, SECOND_GPU]),
        ({"address": "0000:01:00.1"}, [AUDIO]),
        ({"address": "*:A:00.*"}, [SECOND_GPU]),
        ({"address": ":01:00."}, [GPU, AUDIO]),
        ({"address": ".1"}, [AUDIO]),
        ({"address": "03:00.0", "vendor_id": "10de"}, []),
        ({"address": {"bus": "0[13]", "function": "0"}}, [GPU, NIC]),
        ([{"vendor_id": "8086"}, {"product_id": "1aef"}], [AUDIO, NIC]),
    ],
)
def test_a_device_spec_has_the_syntax_of_nova(machine, spec, matched):
    configure([spec])
    specs = options.load().specs
    assert [one.address for one in sysfs.functions(machine.sys) if any(s.matches(one) for s in specs)] == matched


@pytest.mark.parametrize(
    ("option", "entry", "named"),
    [
        *(("specs", {key: "x"}, key) for key in ("devname", "physical_network", "managed", "resource_class", "traits")),
        *(("aliases", GPU_ALIAS | {key: "x"}, key) for key in ("numa_policy", "live_migratable", "device_type")),
        ("specs", "{vendor_id: 10de}", "double quotes"),
        ("specs", "3", "a JSON object"),
        ("specs", {"vendor_id": 4318}, "vendor_id must be"),
        ("specs", {"vendor_id": ""}, "vendor_id must be"),
        ("specs", {"address": "0000:01:20.0"}, "the slot of address"),
        ("specs", {"address": "0:0:0:0.0"}, "address must have the form"),
        ("specs", {"address": {"bus": "["}}, "unterminated"),
        ("specs", {"address": {"bus": 1}}, "must be strings"),
        ("aliases", NVIDIA, "name must"),
        ("aliases", {"name": "a:b"}, "name must"),
    ],
)
def test_an_invalid_or_unsupported_entry_is_refused_by_name(option, entry, named):
    configure(**{option: [entry]})
    with pytest.raises(DriverError, match=r"^\[pci\] ") as raised:
        options.load()
    assert named in raised.value.message.partition("is not valid")[2]


def test_the_options_can_be_repeated_in_a_file_and_set_in_the_environment(machine, tmp_path, monkeypatch):
    CONF.clear_override("device_spec", "pci")
    CONF.clear_override("alias", "pci")
    file = tmp_path / "nova0.conf"
    file.write_text('[pci]\ndevice_spec = {"address": "01:00.*"}\ndevice_spec = {\n  "address": "0a:00.0"\n  }\n')
    try:
        with monkeypatch.context() as patch:
            patch.setenv("NOVA0_PCI__ALIAS", json.dumps(GPU_ALIAS))
            config.load([str(file)])
            assert inventory.resources(machine.groups()) == {"CUSTOM_PCI_GPU": 2}
    finally:
        config.load([])


def test_a_group_counts_once_and_for_its_first_alias(machine):
    audio, any_nvidia = {"name": "audio", "product_id": "1aef"}, {"name": "any"} | NVIDIA
    configure(aliases=[GPU_ALIAS, audio, any_nvidia])
    assert inventory.resources(machine.groups()) == {"CUSTOM_PCI_GPU": 2}
    configure(aliases=[audio, any_nvidia])
    assert inventory.resources(machine.groups()) == {"CUSTOM_PCI_AUDIO": 1, "CUSTOM_PCI_ANY": 1}


def test_a_group_is_offered_only_if_all_its_functions_are_listed(machine):
    configure([{"product_id": "2204"}])
    assert f"also contains {AUDIO}" in machine.problem(GPU)
    assert inventory.resources(machine.groups()) == {"CUSTOM_PCI_GPU": 1}


@pytest.mark.parametrize(
    ("state", "problem"),
    [
        ({"driver": "snd_hda_intel"}, f"the host's driver snd_hda_intel uses {AUDIO}"),
        ({"boot_vga": 1}, "the host's console uses"),
        ({"driver": "vfio-pci", "virtfn0": ""}, "active virtual functions"),
        ({"driver": "vfio-pci", "boot_vga": 1}, ""),
        ({"driver": "pci-stub"}, ""),
    ],
)
def test_a_group_that_the_host_uses_is_not_offered(machine, state, problem):
    machine.add(AUDIO, "10de:1aef", "040300", group=1, **state)
    assert problem in machine.problem(GPU)
    assert inventory.resources(machine.groups()) == {"CUSTOM_PCI_GPU": 1 if problem else 2}


def test_a_physical_function_needs_an_alias_that_asks_for_one(machine):
    machine.add(SECOND_GPU, "10de:2204", "030200", group=2, sriov_totalvfs=4)
    assert "with device_type type-PF" in machine.problem(SECOND_GPU)
    configure(aliases=[GPU_ALIAS | {"device_type": "type-PF"}])
    assert [group.addresses for group in machine.groups() if not group.problem] == [[SECOND_GPU]]


def test_gpus_are_candidates_before_anything_is_configured(machine):
    configure([], [])
    found = inventory.candidates(machine.groups())
    assert [one.address for one in found] == [GPU, AUDIO, SECOND_GPU]
    assert all("add it to [pci] device_spec" in one.problem for one in found)


def test_no_device_is_given_to_two_servers_that_are_defined_at_once(open_driver):
    driver = open_driver()

    def attempt(number):
        try:
            return define(driver, server(number))
        except NoSpace as error:
            assert "needs 1 of the PCI alias 'gpu', but the host has 0 free" in error.message
            return []

    attempts = gevent.joinall([gevent.spawn(attempt, number) for number in range(1, 7)], raise_error=True)
    assert sorted(one.value for one in attempts) == [[]] * 4 + [[GPU, AUDIO], [SECOND_GPU]]


def test_a_server_keeps_its_devices_until_its_flavor_changes(open_driver):
    driver = open_driver()
    assert define(driver, server(1)) == [GPU, AUDIO]
    assert define(driver, server(2)) == [SECOND_GPU]
    with pytest.raises(NoSpace):
        define(driver, server(1, "gpu:2"))
    assert define(driver, server(1, "gpu:0")) == []
    assert define(open_driver(), server(2)) == [SECOND_GPU]
    assert define(driver, server(2, "GPU:2")) == [GPU, AUDIO, SECOND_GPU]


def test_the_report_names_servers_and_does_not_count_the_devices_of_foreign_domains(open_driver):
    driver = open_driver()
    define(open_driver("other"), server(1))
    assert define(driver, server(2)) == [SECOND_GPU]
    state = driver.host_state()
    assert state.resources["CUSTOM_PCI_GPU"] == 1
    assert [one.server for one in state.pci_devices] == ["", "", server(2).uuid]
    assert f"domain '{server(1).domain_name}' has the device" in state.pci_devices[0].problem


def test_a_server_does_not_start_with_an_address_that_now_belongs_to_the_host(machine, open_driver):
    driver, instance = open_driver(), server(1)
    define(driver, instance)
    machine.add(GPU, "144d:a808", "010802", group=1, driver="nvme")
    with pytest.raises(DriverError, match=f"{GPU} is no longer available"):
        driver.start(instance.uuid)
    assert define(driver, instance) == [SECOND_GPU]
    driver.start(instance.uuid)
    assert driver.find(instance.uuid).power_state == PowerState.RUNNING


def test_an_alias_in_custom_resources_is_only_counted(open_driver):
    CONF.set_override("custom_resources", ["CUSTOM_PCI_DONGLE:1"])
    driver = open_driver()
    assert define(driver, server(1, "dongle:1")) == []
    with pytest.raises(NoSpace, match="'unknown'"):
        define(driver, server(1, "unknown:1"))
    CONF.set_override("custom_resources", ["CUSTOM_PCI_GPU:1"])
    with pytest.raises(DriverError, match="remove CUSTOM_PCI_GPU from custom_resources"):
        options.load()


def test_numa_affinity_and_the_private_libvirtd_are_refused(open_driver, machine, monkeypatch):
    with pytest.raises(DriverError, match="pci_numa_affinity_policy=required"):
        define(open_driver(), server(1, **{"hw:pci_numa_affinity_policy": "required"}))
    driver = libvirt_driver.LibvirtDriver("lab1", "c1", machine.root, connection_uri="own")
    monkeypatch.setattr(driver.connection, "check", lambda: None)
    monkeypatch.setattr(libvirt_driver.machine, "check", lambda look: [])
    with pytest.raises(DriverError, match="private libvirtd"):
        driver.check()
    last = driver.diagnose(Look(machine.root, root=machine.root))[-1]
    assert (last.subject, last.level) == ("PCI passthrough", BLOCKS)


def test_a_q35_guest_gets_a_root_port_for_each_device_and_the_schema_accepts_it(tmp_path):
    plain = guest_xml(with_properties(hw_machine_type="q35"), FROM_DISK, MACHINE)
    text = hostdev.with_devices(plain, {GPU: "A-1", AUDIO: "A-1"})
    assert text.count("pcie-root-port") == plain.count("pcie-root-port") + 2
    assert hostdev.assigned(text) == {GPU: "A-1", AUDIO: "A-1"}
    assert {one.get("managed") for one in ET.fromstring(text).iter("hostdev")} == {"yes"}
    if shutil.which("virt-xml-validate") and shutil.which("xmllint"):
        (tmp_path / "domain.xml").write_text(text)
        subprocess.run(["virt-xml-validate", tmp_path / "domain.xml", "domain"], check=True)


def test_the_doctor_checks_the_iommu_and_each_configured_device(machine):
    def findings():
        return {one.subject: one for one in passthrough.check(Look(machine.root, root=machine.root), options.load())}

    aliases = [GPU_ALIAS, {"name": "audio", "product_id": "1aef"}, {"name": "x", "vendor_id": "1"}]
    configure([NVIDIA, {"address": NIC}], aliases)
    assert {name: one.level for name, one in findings().items()} == {
        "IOMMU": OK, f"PCI {GPU}": WARNING, f"PCI {NIC}": WARNING, f"PCI {SECOND_GPU}": OK, "PCI alias x": WARNING,
    }  # fmt: skip
    assert "counts only as gpu" in findings()[f"PCI {GPU}"].found
    assert "bind it to vfio-pci" in findings()[f"PCI {NIC}"].remedy
    for group in machine.sys.glob("kernel/iommu_groups/*"):
        (group / "name").write_text("vfio-noiommu\n")
    assert findings()["IOMMU"].level == WARNING and "no IOMMU group" in machine.problem(GPU)
    shutil.rmtree(machine.sys / "kernel")
    assert "intel_iommu=on" in findings()["IOMMU"].remedy and not inventory.resources(machine.groups())
    configure([], [])
    assert [one.level for one in findings().values()] == [OK]
