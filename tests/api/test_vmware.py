"""Servers on a simulated vCenter, through the Compute API and a real host agent."""

import io
import json
import logging

import pycdlib
import pytest
from compute_cloud import Compute
from network_requests import make_network, make_port, make_subnet
from nova0.agents.images import ImagesAgent

from nova0.controller.compute.flavors import seed_flavors
from nova0.host.virt.vmware import driver as vmware
from nova0.host.virt.vmware.datastore import Directory
from tests.ports import free_port
from tests.unit.host.lab import kill_host, start_host
from tests.vmware import vcsim
from tests.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.once]
IMAGES = "/image/v2/images"


@pytest.fixture(scope="module")
def vcenter(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch, vcsim.running(tmp_path_factory.mktemp("vcsim")) as running:
        patch.setattr(vmware, "POLL_INTERVAL_S", 0.5)
        yield running


@pytest.fixture(scope="module")
def compute(cloud, vcenter, tmp_path_factory):
    """Return a cloud whose only host is the first cluster. Its network is a flat provider network."""
    cloud.controller.bus.serve(ImagesAgent(cloud.controller))
    cloud.store.write(seed_flavors)
    flavor = {"id": "big", "name": "big", "vcpus": 2, "ram": 128, "disk": 2}
    assert cloud.admin.post("/v2.1/flavors", {"flavor": flavor}).status_code == 200
    host, image = agent(cloud, "vc1"), upload(cloud, vcsim.vmdk(tmp_path_factory.mktemp("image") / "disk.vmdk"))
    made = Compute(cloud, host, image, provider_network(cloud, "192.0.2.0/24"))
    yield made
    kill(made.host)


@pytest.fixture(autouse=True)
def no_password_in_logs(caplog):
    caplog.set_level(logging.DEBUG, "nova0")
    yield
    assert not [one for one in caplog.get_records("call") if "horse" in caplog.handler.format(one)]


def agent(cloud, name):
    host = start_host(cloud.net, name, cloud.services.state_dir / name, compute_driver="vmware")
    assert host.adoption.adopted.wait(60)
    return host


def kill(host):
    kill_host(host)
    host.driver.close()


def upload(cloud, path, disk_format="vmdk", **properties):
    body = {"name": path.name, "disk_format": disk_format, "container_format": "bare", "visibility": "public"}
    image = cloud.admin.post(IMAGES, body | properties).json()["id"]
    octets = {"Content-Type": "application/octet-stream"}
    answer = cloud.admin("PUT", f"{IMAGES}/{image}/file", data=path.read_bytes(), headers=octets)
    assert answer.status_code == 204, answer.text
    return image


def provider_network(cloud, cidr, vlan=None, **subnet):
    kind = {"provider:network_type": "vlan", "provider:segmentation_id": vlan} if vlan else {}
    provider = {"provider:network_type": "flat", "provider:physical_network": "lab"} | kind
    network = make_network(cloud.admin, cidr, shared=True, **provider)
    make_subnet(cloud.admin, network, cidr, **subnet)
    return network["id"]


def act(compute, uuid, action, value, status):
    answer = compute.act(uuid, action, value, compute.cloud.admin)
    assert answer.status_code in (202, 204), answer.text
    return compute.wait(uuid, status, compute.cloud.admin)


def delete(compute, vcenter, *uuids):
    for uuid in uuids:
        assert compute.cloud.admin.delete(f"/v2.1/servers/{uuid}").status_code == 204
        compute.wait(uuid, "gone", compute.cloud.admin)
        wait_until(lambda uuid=uuid: vcenter.has_nothing_of(uuid))


def write_as_guest(vcenter, uuid, data):
    with open(vcenter.disk(uuid), "r+b") as disk:
        disk.write(data.ljust(512, b"\0"))


def first_sector(vcenter, uuid):
    return vcenter.disk(uuid).read_bytes()[:512].rstrip(b"\0")


def size(vcenter, uuid):
    """Return the machine's CPUs, its memory in MiB and its disk in GiB."""
    hardware = vcenter.machine(uuid).config.hardware
    return hardware.numCPU, hardware.memoryMB, vcenter.devices(uuid, "VirtualDisk")[0].capacityInKB >> 20


def config_drive(vcenter, uuid, name):
    [drive] = [one for one in vcenter.devices(uuid, "VirtualCdrom") if hasattr(one.backing, "fileName")]
    iso, content = pycdlib.PyCdlib(), io.BytesIO()
    iso.open_fp(io.BytesIO(vcenter.file(drive).read_bytes()))
    iso.get_file_from_iso_fp(content, rr_path=f"/openstack/latest/{name}")
    return json.loads(content.getvalue())


def failed_boot(compute, vcenter, **more):
    """Return the fault of a boot, once the cluster and the host have nothing left of the server."""
    uuid = compute.boot("refused", wait=False, **more)
    fault = compute.wait(uuid, "ERROR", compute.cloud.admin)["fault"]
    assert vcenter.has_nothing_of(uuid) and "horse" not in json.dumps(fault)
    assert not (compute.host.settings.state_dir / "instances" / uuid).exists()
    delete(compute, vcenter, uuid)
    return fault["message"]


@pytest.mark.covers("S242")
@pytest.mark.supports("vmware", "lifecycle", "config_drive")
def test_a_server_gets_its_disk_its_networks_and_a_config_drive(compute, vcenter, tmp_path):
    properties = {"vmware_adaptertype": "paraVirtual", "hw_vif_model": "vmxnet3", "vmware_ostype": "ubuntu64Guest"}
    image = upload(compute.cloud, vcsim.vmdk(tmp_path / "a.vmdk", b"Debian", subformat="streamOptimized"), **properties)
    vlan = provider_network(compute.cloud, "198.51.100.0/24", 120, enable_dhcp=False)
    uuid = compute.boot("web", imageRef=image, networks=[{"uuid": compute.network_id}, {"uuid": vlan}])
    machine = vcenter.machine(uuid)
    assert (machine.runtime.powerState, machine.config.guestId) == ("poweredOn", "ubuntu64Guest")
    assert size(vcenter, uuid) == (1, 64, 1) and first_sector(vcenter, uuid) == b"Debian"
    assert len(vcenter.devices(uuid, "ParaVirtualSCSIController")) == 1
    [address] = compute.wait(uuid, "ACTIVE")["addresses"]["192.0.2.0/24"]
    flat, tagged = vcenter.devices(uuid, "VirtualVmxnet3")
    assert (flat.macAddress, flat.backing.deviceName) == (address["OS-EXT-IPS-MAC:mac_addr"], "VM Network")
    port_groups = {one._moId: one.name for one in vcenter.datacenter.network}
    assert port_groups[tagged.backing.port.portgroupKey] == "DC0_DVPG0"
    assert config_drive(vcenter, uuid, "meta_data.json")["hostname"] == "web"
    static, leased = config_drive(vcenter, uuid, "network_data.json")["networks"]
    assert (static["type"], static["ip_address"], leased["type"]) == ("ipv4", address["addr"], "ipv4_dhcp")
    assert static["routes"][0]["gateway"] == "192.0.2.1"
    delete(compute, vcenter, uuid)


@pytest.mark.supports("vmware", "lifecycle", "suspend")
def test_power_actions_reach_the_machine(compute, vcenter):
    uuid = compute.boot("power", networks=[{"uuid": compute.network_id}])
    [nic] = vcenter.devices(uuid, "VirtualE1000")
    for action, value, status, state in (
        ("os-stop", None, "SHUTOFF", "poweredOff"),
        ("os-start", None, "ACTIVE", "poweredOn"),
        ("suspend", None, "SUSPENDED", "suspended"),
        ("resume", None, "ACTIVE", "poweredOn"),
        ("reboot", {"type": "SOFT"}, "ACTIVE", "poweredOn"),
        ("reboot", {"type": "HARD"}, "ACTIVE", "poweredOn"),
    ):
        booted = vcenter.machine(uuid).summary.runtime.bootTime
        act(compute, uuid, action, value, status)
        assert vcenter.machine(uuid).runtime.powerState == state
        assert action != "reboot" or vcenter.machine(uuid).summary.runtime.bootTime > booted
    assert [one.key for one in vcenter.devices(uuid, "VirtualE1000")] == [nic.key]
    answer = compute.act(uuid, "pause")
    assert answer.status_code == 501 and "the vmware driver does not support pause" in answer.text
    vcenter.machine(uuid).PowerOffVM_Task()
    compute.wait(uuid, "SHUTOFF")
    delete(compute, vcenter, uuid)


@pytest.mark.supports("vmware", "snapshot", "rebuild")
def test_a_snapshot_boots_and_a_rebuild_returns_to_the_image(compute, vcenter):
    uuid = compute.boot("original")
    write_as_guest(vcenter, uuid, b"installed")
    files = vcenter.files(uuid)
    image = compute.act(uuid, "createImage", {"name": "copy"}, version="2.45").json()["image_id"]
    compute.wait(uuid, "ACTIVE")
    shown = compute.cloud.demo.get(f"{IMAGES}/{image}").json()
    assert (shown["status"], shown["disk_format"]) == ("active", "vmdk")
    assert vcenter.files(uuid) == files  # The temporary snapshot and copy are gone.
    copy = compute.boot("copy", imageRef=image)
    assert first_sector(vcenter, copy) == b"installed"
    act(compute, copy, "rebuild", {"imageRef": compute.image_id}, "ACTIVE")
    assert first_sector(vcenter, copy) == b"boot sector" and len(vcenter.files(copy, "*-flat.vmdk")) == 1
    delete(compute, vcenter, uuid, copy)


@pytest.mark.supports("vmware", "resize")
def test_a_resize_is_reverted_or_confirmed(compute, vcenter):
    uuid = compute.boot("resized", networks=[{"uuid": compute.network_id}])
    write_as_guest(vcenter, uuid, b"before")
    for decision, expected in (("revertResize", ((1, 64, 1), b"before")), ("confirmResize", ((2, 128, 2), b"after"))):
        act(compute, uuid, "resize", {"flavorRef": "big"}, "VERIFY_RESIZE")
        assert (size(vcenter, uuid), first_sector(vcenter, uuid)) == ((2, 128, 2), b"before")
        write_as_guest(vcenter, uuid, b"after")
        act(compute, uuid, decision, None, "ACTIVE")
        assert (size(vcenter, uuid), first_sector(vcenter, uuid)) == expected
        assert vcenter.machine(uuid).runtime.powerState == "poweredOn"
        assert len(vcenter.files(uuid, "*-flat.vmdk")) == len(vcenter.files(uuid, "*.iso")) == 1
        assert config_drive(vcenter, uuid, "meta_data.json")["uuid"] == uuid
    delete(compute, vcenter, uuid)


def test_a_resize_that_fails_halfway_leaves_the_server_as_it_was(compute, vcenter, monkeypatch):
    uuid = compute.boot("unchanged")
    write_as_guest(vcenter, uuid, b"data")
    files = vcenter.files(uuid)
    break_config_drive_upload(monkeypatch, times=1)
    act(compute, uuid, "resize", {"flavorRef": "big"}, "ACTIVE")
    assert (size(vcenter, uuid), first_sector(vcenter, uuid), vcenter.files(uuid)) == ((1, 64, 1), b"data", files)
    assert vcenter.machine(uuid).runtime.powerState == "poweredOn"
    delete(compute, vcenter, uuid)


def test_a_restarted_agent_reconciles_and_its_absence_stops_nothing(compute, vcenter):
    cloud = compute.cloud
    kept, stopped, deleted = (compute.boot(name, metadata={"HA_Enabled": "true"}) for name in ("a", "b", "c"))
    booted = vcenter.machine(kept).summary.runtime.bootTime
    kill(compute.host)
    wait_until(lambda: cloud.admin.get("/v2.1/os-services?host=vc1").json()["services"][0]["state"] == "down")
    answer = compute.act(kept, "evacuate", {}, cloud.admin, version="2.37")
    assert answer.status_code == 501 and "the vmware driver does not support evacuate" in answer.text
    vcenter.machine(stopped).PowerOffVM_Task()
    assert cloud.demo.delete(f"/v2.1/servers/{deleted}").status_code == 204
    compute.host = agent(cloud, "vc1")
    compute.wait(stopped, "SHUTOFF")
    wait_until(lambda: vcenter.has_nothing_of(deleted))
    compute.wait(kept, "ACTIVE")
    assert vcenter.machine(kept).summary.runtime.bootTime == booted
    act(compute, stopped, "os-start", None, "ACTIVE")
    delete(compute, vcenter, kept, stopped)


def test_a_request_that_the_cluster_cannot_serve_names_the_reason(compute, vcenter, tmp_path):
    cloud, image = compute.cloud, vcsim.vmdk(tmp_path / "a.vmdk")
    tenant = make_network(cloud.demo, "tenant")
    make_subnet(cloud.demo, tenant)
    limited = {"id": "limited", "name": "limited", "vcpus": 1, "ram": 64, "disk": 1}
    cloud.admin.post("/v2.1/flavors", {"flavor": limited})
    cloud.admin.post("/v2.1/flavors/limited/os-extra_specs", {"extra_specs": {"quota:cpu_limit": "100"}})
    disabled = make_port(cloud.demo, {"id": compute.network_id}, admin_state_up=False)
    for request, message in (
        ({"flavorRef": "limited"}, "does not support the extra spec quota:cpu_limit"),
        ({"networks": [{"port": disabled["id"]}]}, "or disable it"),
        ({"imageRef": upload(cloud, image.with_suffix(".raw"), "raw")}, "raw images (convert the image to vmdk)"),
        ({"imageRef": upload(cloud, image, vmware_adaptertype="ide")}, "does not support vmware_adaptertype=ide"),
        ({"networks": [{"uuid": tenant["id"]}]}, "does not support tenant networks"),
        ({"networks": [{"uuid": provider_network(cloud, "10.121.0.0/24", 121)}]}, "port group named Missing"),
        ({"networks": [{"uuid": provider_network(cloud, "10.122.0.0/24", 122)}]}, "lab/122 has no port group"),
    ):
        assert message in failed_boot(compute, vcenter, **request)


def break_config_drive_upload(monkeypatch, times):
    """Break the connection while a config drive is uploaded, which follows the upload of the disk."""
    upload_file, failures = Directory.upload, iter(range(times))

    def upload_or_fail(directory, file, source):
        upload_file(directory, file, source)
        if file.endswith(".iso") and next(failures, None) is not None:
            raise ConnectionResetError("Connection reset by peer")

    monkeypatch.setattr(Directory, "upload", upload_or_fail)


def test_a_deploy_that_fails_halfway_is_cleaned_up(compute, vcenter, monkeypatch):
    break_config_drive_upload(monkeypatch, times=1)
    message = failed_boot(compute, vcenter)
    assert "vc1: uploading the config drive of instance-" in message and "vCenter is unreachable" in message


def test_an_outage_of_vcenter_fails_a_boot_and_harms_no_server(compute, vcenter, monkeypatch):
    survivor = compute.boot("survivor")
    with monkeypatch.context() as patch:
        stub = compute.host.driver._session._stub
        patch.setattr(stub, "port", free_port())  # Nothing listens there.
        patch.setattr(stub, "poolSize", 0)
        stub.DropConnections()
        uuid = compute.boot("refused", wait=False)
        message = compute.wait(uuid, "ERROR")["fault"]["message"]
        assert "looking up server" in message and "vCenter is unreachable" in message
        wait_until(lambda: "vCenter is unreachable" in str(compute.host.resources.state().troubles))
    wait_until(lambda: not compute.host.driver.troubles())
    compute.host.adoption.adopt_soon()
    wait_until(lambda: compute.host.records.get(uuid) is None)
    assert vcenter.has_nothing_of(uuid) and vcenter.machine(survivor).runtime.powerState == "poweredOn"
    delete(compute, vcenter, survivor)


def test_a_changed_password_fails_a_boot_without_showing_credentials(compute, vcenter, monkeypatch):
    monkeypatch.setattr("nova0.host.virt.vmware.session.LOGIN_PAUSE_S", 0)
    with vcsim.configured(host_password="wrong-horse"):
        vcenter.end_other_sessions()
        uuid = compute.boot("refused", wait=False)
        fault = compute.wait(uuid, "ERROR", compute.cloud.admin)["fault"]
    assert "vCenter rejected the login" in fault["message"] and vcenter.has_nothing_of(uuid)
    assert "horse" not in str(fault) and vcsim.USER not in str(fault)


@pytest.mark.supports("vmware", "cold_migration")
def test_a_server_moves_to_another_cluster(compute, vcenter):
    uuid = compute.boot("moved", networks=[{"uuid": compute.network_id}])
    write_as_guest(vcenter, uuid, b"data")
    with vcsim.configured(cluster_name="DC0_C1"):
        second = agent(compute.cloud, "vc2")
    try:
        for decision, cluster in (("revertResize", "DC0_C0"), ("confirmResize", "DC0_C1")):
            assert act(compute, uuid, "migrate", None, "VERIFY_RESIZE")["OS-EXT-SRV-ATTR:host"] == "vc2"
            act(compute, uuid, decision, None, "ACTIVE")
            wait_until(lambda: len(vcenter.files(uuid, "*.vmx")) == 1)
            runtime = vcenter.machine(uuid).runtime
            assert (runtime.host.parent.name, runtime.powerState) == (cluster, "poweredOn")
            assert first_sector(vcenter, uuid) == b"data"
        delete(compute, vcenter, uuid)
    finally:
        kill(second)
