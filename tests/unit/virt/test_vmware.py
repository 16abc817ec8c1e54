"""The vmware driver against vcsim: the driver contract, bad settings, bad images and interruptions."""

import socket
import subprocess
import sys

import pytest
from msgspec.structs import replace

from nova0.config import CONF
from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.vmware import driver as vmware
from nova0.host.virt.vmware.datastore import Directory
from nova0.objects.errors import DriverError, ImageUnusable, Stale
from nova0.objects.states import PowerState
from tests.ports import free_port
from tests.unit.virt.driver_contract import DriverContract, an_instance
from tests.vmware import vcsim
from tests.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.once]


@pytest.fixture(scope="module")
def vcenter(tmp_path_factory):
    with vcsim.running(tmp_path_factory.mktemp("vcsim")) as running:
        yield running


@pytest.fixture
def driver(vcenter, tmp_path, monkeypatch):
    monkeypatch.setattr(vmware, "POLL_INTERVAL_S", 0.2)
    opened = vmware.VMwareDriver("vc1", "contract", tmp_path)
    assert opened.open() == []
    yield opened
    opened.sweep()


def disks_of(instance, tmp_path, base=None):
    base = base or vcsim.vmdk(tmp_path / "image.vmdk")
    return GuestDisks(directory=tmp_path / "instances" / instance.uuid, base=base, base_format="vmdk")


def running(driver, tmp_path):
    instance = an_instance()
    driver.define(instance, disks_of(instance, tmp_path))
    driver.start(instance.uuid)
    return instance


class TestContract(DriverContract):
    @pytest.fixture
    def driver(self, driver):
        return driver

    def disks(self, instance, tmp_path):
        return disks_of(instance, tmp_path)


def test_capacity_is_that_of_the_available_hosts_and_the_matching_datastores(driver, vcenter):
    hosts = vcenter.datacenter.hostFolder.childEntity[0].host
    state, one = driver.host_state(), hosts[0].summary.hardware
    assert (state.vcpus, state.memory_mb) == (2 * one.numCpuThreads, 2 * one.memorySize >> 20)
    assert state.disk_gb == vcenter.datacenter.datastore[0].summary.capacity >> 30
    hosts[0].EnterMaintenanceMode_Task(timeout=0)
    try:
        with vcsim.configured(datastore_regex="ssd-"):
            assert (driver.host_state().vcpus, driver.host_state().disk_gb) == (one.numCpuThreads, 0)
    finally:
        hosts[0].ExitMaintenanceMode_Task(timeout=0)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"host_password": "wrong-horse"}, "connecting to vCenter failed: vCenter rejected the login"),
        ({"host_password": None}, r"needs \[vmware\] host_password"),
        ({"ca_file": None}, "certificate is not trusted"),
        ({"ca_file": "/missing.pem"}, "loading .* ca_file failed"),
        ({"host_ip": "localhost"}, "certificate is not trusted .Hostname mismatch"),
        ({"cluster_name": "other"}, "finding the cluster failed: vCenter has 0 clusters named other"),
        ({"datastore_regex": "("}, "datastore_regex is invalid"),
        ({"port_groups": ["lab/4095:x"]}, "port_groups: 'lab/4095:x' is invalid"),
        ({"port_groups": ["lab:x", "lab:y"]}, "repeats a network"),
    ],
)
def test_a_bad_setting_is_refused_by_name(vcenter, tmp_path, settings, message):
    with vcsim.configured(**settings), pytest.raises(DriverError, match=message) as refusal:
        vmware.VMwareDriver("vc1", "c", tmp_path).open()
    assert "horse" not in refusal.value.message and refusal.value.__cause__ is None


def test_the_driver_loads_without_pyvmomi_and_asks_for_it(vcenter, tmp_path, monkeypatch):
    program = "import sys; sys.modules['pyVmomi'] = None; import nova0.host.virt.vmware.driver"
    subprocess.run([sys.executable, "-c", program], check=True)
    monkeypatch.setitem(sys.modules, "pyVmomi", None)
    with pytest.raises(DriverError, match=r"pip install 'nova0\[vmware\]'"):
        vmware.VMwareDriver("vc1", "c", tmp_path).check()


def test_an_unreachable_vcenter_is_reported(vcenter, tmp_path, monkeypatch):
    monkeypatch.setattr("nova0.host.virt.vmware.session.TIMEOUT_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as mute:
        for port in (free_port(), mute.getsockname()[1]):
            with vcsim.configured(host_port=port), pytest.raises(DriverError, match="vCenter is unreachable"):
                vmware.VMwareDriver("vc1", "c", tmp_path).check()


def test_shared_storage_is_refused_because_it_enables_fencing(vcenter, tmp_path):
    CONF.set_override("shared_storage_path", str(tmp_path))
    try:
        with pytest.raises(DriverError, match="unset shared_storage_path"):
            vmware.VMwareDriver("vc1", "c", tmp_path).open()
    finally:
        CONF.clear_override("shared_storage_path")


def test_insecure_skips_verification_and_says_so(vcenter, tmp_path):
    unverified = vmware.VMwareDriver("vc1", "c", tmp_path)
    with vcsim.configured(ca_file=None, insecure=True):
        assert "not verified" in unverified.open()[0]
    unverified.close()


def test_an_expired_session_is_renewed(driver, vcenter, tmp_path):
    instance = running(driver, tmp_path)
    vcenter.end_other_sessions()
    driver.cut_power(instance.uuid)
    assert vcenter.machine(instance.uuid).runtime.powerState == "poweredOff"


def test_a_rejected_login_is_not_repeated_at_once(vcenter, tmp_path):
    locked_out = vmware.VMwareDriver("vc1", "c", tmp_path)
    locked_out.open()
    with vcsim.configured(host_password="wrong-horse"):
        vcenter.end_other_sessions()
        with pytest.raises(DriverError, match="rejected the login"):
            locked_out.find(an_instance().uuid)
    with pytest.raises(DriverError, match="rejected the login"):  # vCenter would accept the password now.
        locked_out.find(an_instance().uuid)
    locked_out.close()


def test_machines_of_other_owners_are_left_alone(driver, vcenter, tmp_path):
    instance = running(driver, tmp_path)
    for host, cloud in (("vc2", "contract"), ("vc1", "another cloud")):
        other = vmware.VMwareDriver(host, cloud, tmp_path / "other")
        other.open()
        assert other.find(instance.uuid) is None
        other.remove(instance.uuid)
        assert other.sweep() == []
    assert driver.find(instance.uuid).power_state == PowerState.RUNNING and vcenter.disk(instance.uuid).exists()


def test_a_power_change_in_vcenter_is_reported(driver, vcenter, tmp_path):
    instance, events = running(driver, tmp_path), []
    driver.on_event = events.append
    vcenter.machine(instance.uuid).PowerOffVM_Task()
    wait_until(lambda: [(one.uuid, one.kind) for one in events][-1:] == [(instance.uuid, "stopped")])


def test_an_image_that_names_another_file_is_refused(driver, vcenter, tmp_path):
    parent = vcsim.vmdk(tmp_path / "parent.vmdk")
    child, no_capacity = tmp_path / "child.vmdk", tmp_path / "no-capacity.vmdk"
    subprocess.run(["qemu-img", "create", "-q", "-f", "vmdk", "-F", "vmdk", "-b", parent, child], check=True)
    no_capacity.write_bytes(parent.read_bytes()[:12] + bytes(8) + parent.read_bytes()[20:])
    descriptor = vcsim.vmdk(tmp_path / "descriptor.vmdk", subformat="monolithicFlat")
    for image, message in ((child, "refers to"), (no_capacity, "not a monolithic"), (descriptor, "not a monolithic")):
        instance = an_instance()
        with pytest.raises(ImageUnusable, match=f"vc1: checking the image failed: .*{message}"):
            driver.define(instance, disks_of(instance, tmp_path, image))
        with pytest.raises(ImageUnusable, match=message):
            driver.grow_disk(image, 1)
        assert vcenter.files(instance.uuid, "*.vmdk") == []


def test_an_image_larger_than_the_flavor_is_refused(driver, tmp_path):
    instance, image = an_instance(), tmp_path / "large.vmdk"
    subprocess.run(["qemu-img", "create", "-q", "-f", "vmdk", image, "2G"], check=True)
    with pytest.raises(ImageUnusable, match=r"needs 2\.0 GiB, but the flavor allows 1 GiB"):
        driver.define(instance, disks_of(instance, tmp_path, image))


def test_an_interrupted_upload_is_repeated(driver, vcenter, tmp_path, monkeypatch):
    instance, upload = an_instance(), Directory.upload

    def interrupted(directory, file, source):
        source.write_bytes(b"half")
        upload(directory, file, source)
        raise ConnectionResetError

    with monkeypatch.context() as patch, pytest.raises(DriverError, match=r"uploading the disk of .* failed"):
        patch.setattr(Directory, "upload", interrupted)
        driver.define(instance, disks_of(instance, tmp_path))
    assert driver.find(instance.uuid).generation == 0
    driver.define(instance, disks_of(instance, tmp_path))
    assert vcenter.disk(instance.uuid).read_bytes() == b"boot sector".ljust(2 << 20, b"\0")


def test_a_suspended_machine_is_exported_and_removed(driver, vcenter, tmp_path):
    instance, copy = running(driver, tmp_path), tmp_path / "copy"
    driver.suspend(instance.uuid)
    driver.export_disk(instance, disks_of(instance, tmp_path).root(instance), copy, lambda: None)
    subprocess.run(["qemu-img", "compare", "-q", copy, tmp_path / "image.vmdk"], check=True)
    assert driver.find(instance.uuid).power_state == PowerState.SUSPENDED
    driver.remove(instance.uuid)
    assert vcenter.has_nothing_of(instance.uuid)


def test_an_interrupted_export_leaves_no_snapshot_or_copy(driver, vcenter, tmp_path):
    instance = running(driver, tmp_path)
    before = vcenter.files(instance.uuid)
    vcenter.machine(instance.uuid).CreateSnapshot_Task("an administrator's", memory=False, quiesce=False)

    def superseded():
        raise Stale("deleted")

    with pytest.raises(Stale):
        driver.export_disk(instance, disks_of(instance, tmp_path).root(instance), tmp_path / "copy", superseded)
    vcenter.machine(instance.uuid).CreateSnapshot_Task("nova0-export", memory=False, quiesce=False)
    driver.abort_export(instance.uuid)
    [kept] = vcenter.machine(instance.uuid).snapshot.rootSnapshotList
    assert (kept.name, kept.childSnapshotList) == ("an administrator's", [])
    assert vcenter.files(instance.uuid, "*.vmdk") == [name for name in before if name.endswith(".vmdk")]
    assert list((tmp_path / "instances" / instance.uuid).iterdir()) == []


def test_a_rolled_back_disk_is_detached_and_the_former_one_returns(driver, vcenter, tmp_path):
    old = running(driver, tmp_path)
    with pytest.raises(DriverError, match="is using the disk"):
        driver.drop_disk(old.uuid, old.disk)
    driver.cut_power(old.uuid)
    vcenter.disk(old.uuid).write_bytes(b"the guest's data")
    driver.define(replace(old, disk="ab12", generation=2), disks_of(old, tmp_path))
    driver.drop_disk(old.uuid, "ab12")
    assert vcenter.files(old.uuid, "*.vmdk") == ["disk-flat.vmdk", "disk.vmdk"]
    driver.define(replace(old, generation=3), disks_of(old, tmp_path))
    assert vcenter.disk(old.uuid).read_bytes() == b"the guest's data"
