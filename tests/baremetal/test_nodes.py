"""The node model, on simulated machines: alone, and in a cloud with a real controller."""

from __future__ import annotations

import stat
import subprocess

import gevent
import msgspec
import pytest
import requests
from nova0.agents.images import ImagesAgent

from nova0.controller.db.compute_tables import FaultRow
from nova0.controller.errors import Unimplemented
from nova0.controller.hosts import fence_command
from nova0.controller.image import distributions
from nova0.controller.image.catalogue import ref
from nova0.controller.scheduler.filters.driver_filter import DriverFilter
from nova0.controller.scheduler.network_needs import Needs
from nova0.controller.servers import driver_support
from nova0.host.image import debian
from nova0.host.virt import capabilities
from nova0.host.virt.baremetal.http_server import HttpServer
from nova0.mesh.errors import NotAllowed
from nova0.objects.errors import DriverError, ImageUnusable, NoSpace, NotSupported
from nova0.objects.image import ImageRef
from nova0.objects.instance_profile import MetadataOptions
from nova0.objects.network.topology import FixedIpv4, Port
from nova0.objects.states import PowerState, VmState
from nova0.rpcapi.compute import ComputeAPI
from tests.baremetal.simulated import (
    CLASS,
    FLAVOR,
    HARDWARE,
    IMAGE,
    SPECS,
    BareMetalContract,
    SimulatedDriver,
    disks_of,
    enrolment,
    states,
)
from tests.registered_images import register_file
from tests.unit.conductor.conftest import TINY
from tests.unit.host.lab import start_host
from tests.unit.host.test_with_conductor import WholeCloud
from tests.unit.scheduler import made
from tests.unit.virt.driver_contract import an_instance
from tests.waiting import wait_until


@pytest.fixture
def reopen(tmp_path):
    """Return a function that stops the driver, if there is one, and opens another on the same directory."""
    drivers = []

    def opened():
        for old in drivers:
            old.close()
        drivers.append(SimulatedDriver("lab1", "c1", tmp_path, address="127.0.0.1"))
        drivers[-1].open()
        return drivers[-1]

    yield opened
    drivers[-1].close()


@pytest.fixture
def driver(reopen):
    opened = reopen()
    opened.nodes().add(enrolment(1, username="root", password="bmc-secret"))
    return opened


def deploy(driver, image=IMAGE, **values):
    instance = an_instance(flavor=FLAVOR, **values)
    driver.define(instance, disks_of(instance, driver.state_dir, image))
    return instance.uuid


class TestContract(BareMetalContract):
    @pytest.fixture
    def driver(self, reopen):
        opened = reopen()
        for number in (1, 2):
            opened.nodes().add(enrolment(number))
        return opened


def test_enrolling_changes_nothing_and_keeps_the_password_private(driver, tmp_path):
    assert (HARDWARE["1"].disk, HARDWARE["1"].is_on, states(driver)) == (b"old data", False, ["available"])
    (record,) = (path for path in tmp_path.rglob("*") if path.is_file())
    assert stat.S_IMODE(record.stat().st_mode) == 0o600
    shown = (driver.nodes().describe(), driver.nodes().all(), driver.host_state(), driver.troubles())
    assert "bmc-secret" not in repr(shown)
    with pytest.raises(msgspec.ValidationError, match="url"):
        msgspec.convert(msgspec.to_builtins(enrolment(2, url="https://root:x@bmc/1")), type(enrolment(2)))


@pytest.mark.parametrize(
    ("wanted", "reason"),
    [
        (enrolment(1, name="twin"), "already enrolled as node1"),
        (enrolment(2, name="node1"), "belongs to another machine"),
        (enrolment(2, mac="52:54:00:00:00:99"), "select the NIC .* 52:54:00:00:00:02"),
    ],
)
def test_a_name_and_a_machine_belong_together(driver, wanted, reason):
    with pytest.raises(DriverError, match=reason):
        driver.nodes().add(wanted)
    assert [node.url for node in driver.nodes().describe()] == [enrolment(1).url]


def test_a_node_in_use_gets_new_credentials_but_is_not_wiped_removed_or_reclassified(driver, reopen):
    uuid, nodes = deploy(driver), driver.nodes()
    nodes.add(enrolment(1, username="root", password="rotated"))
    for refused in (
        lambda: nodes.wipe("node1"),
        lambda: nodes.remove("node1", False),
        lambda: nodes.add(enrolment(1, resource_class=f"{CLASS}ER")),
    ):
        with pytest.raises(DriverError, match="node1"):
            refused()
    node = reopen().nodes().of_server(uuid)
    assert (node.state, node.enrolment.password, HARDWARE["1"].disk) == ("active", "rotated", IMAGE)


def test_the_config_drive_has_the_real_mac_and_a_static_address(driver):
    instance = an_instance(flavor=FLAVOR)
    address = FixedIpv4(ip="192.0.2.5", prefix_length=24, gateway="192.0.2.1", dhcp=True)
    ids = dict.fromkeys(("id", "network_id", "instance_uuid"), instance.uuid)
    port = Port(**ids, network_name="lan", mac="fa:16:3e:00:00:01", addresses=(address,))
    with pytest.raises(NotSupported, match="only one port"):
        deploy(driver, ports=(port, port))
    deploy(driver, ports=(port,))
    (link,), (network,) = (HARDWARE["1"].network_data[key] for key in ("links", "networks"))
    assert link["ethernet_mac_address"] == "52:54:00:00:00:01"
    assert (network["type"], network["ip_address"], network["routes"][0]["gateway"]) == (
        "ipv4",
        "192.0.2.5",
        "192.0.2.1",
    )


def test_a_qcow2_image_is_written_raw(driver, tmp_path):
    instance, converted = an_instance(flavor=FLAVOR), tmp_path / "image.qcow2"
    disks = disks_of(instance, tmp_path, base=converted, base_format="qcow2")
    subprocess.run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", tmp_path / "image", converted], check=True)
    driver.define(instance, disks)
    assert HARDWARE["1"].disk.rstrip(b"\0") == IMAGE and not list(disks.directory.iterdir())


def test_an_image_without_a_partition_table_is_refused_before_a_node_is_touched(driver):
    with pytest.raises(ImageUnusable, match="checking the image: it has no partition table"):
        deploy(driver, bytes(4096))
    assert (states(driver), HARDWARE["1"].disk) == (["available"], b"old data")


def test_an_image_without_drivers_for_physical_machines_is_refused_before_a_node_is_touched(driver):
    for properties in (distributions.DISTRIBUTIONS["debian"].properties, debian.MACHINE_PROPERTIES):
        image = ImageRef(id="i", name="debian", size=1, sha512="", disk_format="raw", properties=properties)
        instance = an_instance(flavor=FLAVOR, image=image)
        with pytest.raises(ImageUnusable, match=r"no drivers for physical machines.*nova0 image add debian-hw"):
            driver.define(instance, disks_of(instance, driver.state_dir))
    assert (states(driver), HARDWARE["1"].disk) == (["available"], b"old data")


def test_a_node_is_not_offered_until_it_is_wiped_even_across_a_restart(driver, reopen):
    uuid = deploy(driver)
    HARDWARE["1"].may_finish.clear()
    driver.remove(uuid)
    assert states(driver) == ["wiping"]
    driver = reopen()
    assert driver.host_state().resources == {CLASS: 0}
    with pytest.raises(NoSpace, match=CLASS):
        deploy(driver)
    HARDWARE["1"].may_finish.set()
    wait_until(lambda: states(driver) == ["available"])
    assert (HARDWARE["1"].disk, driver.host_state().resources) == (b"", {CLASS: 1})


def test_a_failed_wipe_quarantines_the_node_until_an_administrator_wipes_it(driver, reopen):
    HARDWARE["1"].failing["wipe"] = "no access for root with bmc-secret"
    driver.remove(deploy(driver))
    wait_until(lambda: states(driver) == ["quarantined"])
    HARDWARE["1"].failing.clear()
    driver = reopen()
    driver.nodes().add(enrolment(1))  # Enrolling it again does not release it.
    assert (states(driver), driver.host_state().resources) == (["quarantined"], {CLASS: 0})
    (trouble,) = driver.troubles()
    assert trouble.what.endswith("no access for root with ***") and "nova0 node wipe node1" in trouble.remedy
    driver.nodes().wipe("node1")
    wait_until(lambda: states(driver) == ["available"])
    assert not driver.troubles()


def test_a_deploy_that_the_agent_did_not_finish_is_repeated_on_the_same_node(driver, reopen, tmp_path):
    instance = an_instance(flavor=FLAVOR)
    HARDWARE["1"].may_finish.clear()
    deploying = gevent.spawn(driver.define, instance, disks_of(instance, tmp_path))
    wait_until(lambda: HARDWARE["1"].disk == b"half")
    deploying.kill()
    driver = reopen()
    assert (states(driver), driver.find(instance.uuid)) == (["deploying"], None)
    HARDWARE["1"].may_finish.set()
    driver.define(instance, disks_of(instance, tmp_path))
    assert (states(driver), HARDWARE["1"].disk) == (["active"], IMAGE)


def test_an_unreachable_machine_keeps_its_server_and_its_last_power_state(driver):
    uuid = deploy(driver)
    driver.start(uuid)
    driver.nodes().add(enrolment(2))
    for hardware in HARDWARE.values():
        hardware.failing["is_on"] = "the BMC is unreachable"
    wait_until(lambda: states(driver) and len(driver.troubles()) == 2)
    assert (driver.find(uuid).power_state, driver.host_state().resources) == (PowerState.RUNNING, {CLASS: 1})
    with pytest.raises(DriverError, match="releasing node node1 failed: powering off: the BMC is unreachable"):
        driver.remove(uuid)
    assert states(driver) == ["active", "available"]
    driver.nodes().remove("node1", True)
    driver.remove(uuid)
    assert (driver.found(), HARDWARE["1"].is_on) == ([], True)


def test_leaving_the_cloud_powers_servers_off_and_says_that_they_were_not_wiped(driver):
    driver.start(deploy(driver))
    assert driver.sweep()[-1] == "node node1, whose disks were NOT wiped" and not HARDWARE["1"].is_on


def test_the_http_server_serves_only_current_shares(tmp_path):
    (tmp_path / "file").write_bytes(b"0123456789")
    server = HttpServer("127.0.0.1", 0)
    with server.share({"file": tmp_path / "file"}) as share:
        with server.share({"file": tmp_path / "file"}) as ended:
            assert requests.get(f"{ended.url}/file").content == b"0123456789"
        for url in (f"{ended.url}/file", f"{share.url}/other", f"{share.url}/%2e%2e/file", share.url):
            assert requests.get(url).status_code == 404
        assert requests.head(f"{share.url}/file").headers["Content-Length"] == "10"
        for wanted, status, body in (("2-4", 206, b"234"), ("8-", 206, b"89"), ("8-99", 206, b"89"), ("10-", 416, b"")):
            answer = requests.get(f"{share.url}/file", headers={"Range": f"bytes={wanted}"})
            assert (answer.status_code, answer.content) == (status, body)
        requests.post(f"{share.url}/message", b"failed\n\x1b\xff" + b"x" * 5000)
        message = share.messages.get_nowait()
        assert message.isprintable() and len(message) <= 1024
    with pytest.raises(requests.ConnectionError):
        requests.get(f"{share.url}/file")


@pytest.mark.parametrize(
    ("specs", "kernel", "refused"),
    [
        (SPECS, (), ""),
        ({}, (), "this flavor"),
        (SPECS | {f"resources:{CLASS}": "2"}, (), "this flavor"),
        (SPECS | {f"resources:{CLASS}ER": "1"}, (), "this flavor"),
        (SPECS | {f"resources:{CLASS}": "0"}, (), "this flavor"),
        (SPECS | {"resources:VCPU": "1"}, (), "this flavor"),
        (SPECS, ("vxlan",), "tenant networks"),
        (SPECS, ("vlan",), "VLAN networks"),
        (SPECS, ("qos",), "bandwidth limits"),
    ],
)
def test_the_scheduler_offers_nodes_only_what_they_support(specs, kernel, refused):
    host = made.host(drivers=(capabilities.of(SimulatedDriver),))
    request = msgspec.structs.replace(made.request(), flavor=made.flavor(specs=specs), needs=Needs(frozenset(kernel)))
    reason = DriverFilter().lack(host, request)[1]
    assert f"does not support {refused}" in reason if refused else reason == ""


def test_a_node_cannot_have_an_instance_profile():
    request = msgspec.structs.replace(made.request(), metadata_options=MetadataOptions(has_profile=True))
    assert (
        "instance profiles" in DriverFilter().lack(made.host(drivers=(capabilities.of(SimulatedDriver),)), request)[1]
    )


@pytest.fixture
def cloud(tmp_path, option):
    """Return a cloud whose agent `metal` has one node."""
    option("auto_evacuate", True)
    option("shared_storage_path", str(tmp_path / "shared"))
    (tmp_path / "shared").mkdir()
    cloud = WholeCloud(tmp_path)
    cloud.bus.serve(ImagesAgent(cloud.controller))
    (tmp_path / "disk.raw").write_bytes(IMAGE)
    image_id = register_file(cloud.store, tmp_path, name="whole", path=tmp_path / "disk.raw", disk_format="raw")
    cloud.image = cloud.store.read(lambda: ref(image_id))
    name = f"{SimulatedDriver.__module__}:SimulatedDriver"
    cloud.metal = start_host(cloud.net, "metal", tmp_path / "metal", compute_driver=name, volume_backends=())
    cloud.machines.append(cloud.metal)
    assert cloud.metal.adoption.adopted.wait(30)
    cloud.metal.bus.stub(ComputeAPI, "metal").add_node(enrolment(1))
    yield cloud
    cloud.metal.driver.close()
    cloud.close()


def boot(cloud, flavor=FLAVOR, **values):
    return cloud.settled(cloud.boot(flavor, image=cloud.image, **values))


def fault(cloud, row):
    return cloud.store.read(lambda: FaultRow.get(FaultRow.instance_uuid == row.uuid).message)


@pytest.mark.covers("S243")
def test_a_node_is_claimed_whole_and_reused_only_after_its_wipe(cloud):
    assert "does not support this flavor" in fault(cloud, boot(cloud, TINY))
    row = boot(cloud)
    assert (row.vm_state, row.host, HARDWARE["1"].is_on) == (VmState.ACTIVE, "metal", True)
    assert "No valid host" in fault(cloud, boot(cloud))
    HARDWARE["1"].may_finish.clear()
    cloud.ask("delete", row.uuid)
    wait_until(lambda: cloud.row(row.uuid).deleted_at)
    assert f"wanted 1 {CLASS}, metal has 0" in fault(cloud, boot(cloud))
    HARDWARE["1"].may_finish.set()
    wait_until(lambda: states(cloud.metal.driver) == ["available"])
    wait_until(lambda: boot(cloud).vm_state == VmState.ACTIVE)


def test_a_failed_deploy_names_its_step_and_the_node_is_wiped(cloud):
    HARDWARE["1"].failing["deploy"] = "writing the image: I/O error"
    assert fault(cloud, boot(cloud)) == "metal: deploying node node1 failed: writing the image: I/O error"
    wait_until(lambda: states(cloud.metal.driver) == ["available"])
    assert HARDWARE["1"].disk == b"" and not any(cloud.metal.guests.inventory().values())


def test_a_delete_interrupts_a_deploy(cloud):
    HARDWARE["1"].may_finish.clear()
    uuid = cloud.boot(FLAVOR, image=cloud.image)
    wait_until(lambda: HARDWARE["1"].disk == b"half")
    cloud.ask("delete", uuid)
    wait_until(lambda: cloud.row(uuid).deleted_at)
    assert states(cloud.metal.driver) == ["wiping"]


def test_a_machine_that_was_switched_off_is_shown_as_stopped(cloud, option):
    option("power_poll_interval_s", 1, "baremetal")
    row = boot(cloud)
    HARDWARE["1"].is_on = False
    wait_until(lambda: states(cloud.metal.driver) and cloud.row(row.uuid).vm_state == VmState.STOPPED)


def test_only_the_agents_own_machine_manages_nodes(cloud):
    with pytest.raises(NotAllowed):
        cloud.bus.stub(ComputeAPI, "metal").wipe_node("node1")
    with pytest.raises(NotSupported, match="fake driver has no bare-metal nodes"):
        cloud.machine("lab1").bus.stub(ComputeAPI, "lab1").nodes()


def test_an_unreachable_agent_is_not_fenced_and_its_servers_are_not_evacuated(cloud, option, monkeypatch):
    """Everything that could trigger it is enabled: the server opts in, and the agent shares storage with a host."""
    fenced = []
    option("fence_command", "true")
    option("fence_after_s", 0)
    monkeypatch.setattr(fence_command, "switch_off", fenced.append)
    cloud.machine("lab1")
    row = boot(cloud, metadata={"HA_Enabled": "True"})
    assert row.vm_state == VmState.ACTIVE and not cloud.metal.self_fence._opting_in()
    evacuation = cloud.controller.auto_evacuation
    evacuation.look()
    cloud.kill(cloud.metal)
    for _ in range(2):
        evacuation.look()
        evacuation._working.join()
    assert "metal" in evacuation._outages
    after = cloud.row(row.uuid)
    assert (fenced, after.host, after.task_state, HARDWARE["1"].is_on) == ([], "metal", None, True)
    with pytest.raises(Unimplemented, match="does not support evacuate"):
        cloud.store.read(lambda: driver_support.require_for(after, "evacuate"))
