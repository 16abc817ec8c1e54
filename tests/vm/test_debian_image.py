"""`nova0 image build debian`: the image is built, boots, finds its cloud, and lets its user in."""

import base64
import time

import pytest

from nova0.host.disk.config_drive import write
from nova0.host.image import debian
from nova0.host.metadata import vendor_data
from nova0.host.metadata.server import MetadataServer
from nova0.host.virt.driver import GuestDisks
from nova0.objects.flavor import Flavor
from nova0.objects.image import ImageRef
from nova0.objects.metadata import config_drive_tree
from tests.vm.guests import instance, key, ssh, wait_for
from tests.vm.networks import CLUSTER, PING, Network, network_driver, tcp

pytestmark = [pytest.mark.root, pytest.mark.long]
FLAVOR = Flavor(flavor_id="2", name="m1.small", vcpus=2, memory_mb=1024, root_gb=4)
USER_DATA = base64.b64encode(b"#!/bin/sh\ntouch /run/user-data-ran\n").decode()
TIMEOUT_S = 900
VENDOR_DATA = {"cloud-init": "#cloud-config\nruncmd: [[touch, /run/vendor-data-ran]]\n"}


def test_a_debian_built_here_boots_and_cloud_init_is_done(host, tmp_path, monkeypatch):
    monkeypatch.setattr(vendor_data, "configured", lambda: VENDOR_DATA)
    began = time.monotonic()
    folder = host.state_dir / "images"  # where its hypervisor looks
    disk = debian.build(folder, print)
    print(f"built after {time.monotonic() - began:.0f} s")
    assert [path.name for path in folder.iterdir()] == ["debian.qcow2"]
    disk.chmod(0o644)
    keys = key(tmp_path)
    for number, source in enumerate(("ConfigDrive", "OpenStack")):
        boot(host, disk, *keys, Network(71 + number), source)


def boot(host, disk, key_path, keypair, network, source):
    """`source`: cloud-init's name for where it is to read."""
    port = network.port(host, 10, PING, tcp(22))
    image = ImageRef(id="d", name="debian", size=1, sha512="", disk_format="qcow2", properties=debian.PROPERTIES)
    made = instance(1, ports=(port,), keypair=keypair, image=image, flavor=FLAVOR, user_data=USER_DATA)
    drive = disk.with_name("config-drive.iso") if source == "ConfigDrive" else None
    if drive:
        write(config_drive_tree(made, bytes(512), VENDOR_DATA), drive)
        drive.chmod(0o644)
    driver, wires = host.driver(CLUSTER), network_driver(host)
    metadata = MetadataServer(host.name, lambda network_id, address: made)
    view = network.view(host)
    try:
        with host.inside():
            wires.apply(view)
            wires.plug(port)
            metadata.serve(network.id, wires.namespace(network.id))
        disks = GuestDisks(
            directory=host.state_dir / "instances" / made.uuid, base=disk, base_format="qcow2", config_drive=drive
        )
        driver.define(made, disks)
        began = time.monotonic()
        driver.start(made.uuid)
        wait_for(driver, made.uuid, "login:", timeout_s=TIMEOUT_S)
        print(f"at its login line after {time.monotonic() - began:.0f} s")

        def said(command):
            return ssh(host, key_path, port, command, user=debian.USER, check=False)

        deadline = time.monotonic() + TIMEOUT_S
        while "errors" not in (status := said("cat /run/cloud-init/result.json")):  # its own command takes a minute
            console = driver.console_log(made.uuid, 5000).decode(errors="replace")
            assert time.monotonic() < deadline, console
            time.sleep(2)  # polling: the guest sends no notification
        print(f"{source}: cloud-init is done after {time.monotonic() - began:.0f} s")
        assert f"DataSource{source}" in status and '"errors": []' in status, status
        assert said("hostname").strip() == made.hostname
        assert int(said("df --output=size -BM / | tail -1").strip().rstrip("M")) > 3500  # it grew with its disk
        assert said("cd /run; ls *-data-ran; sudo id -u").split() == ["user-data-ran", "vendor-data-ran", "0"]
        assert "systemd" in said("ps -p 1 -o comm=")
    finally:
        driver.remove(made.uuid)
        metadata.close()
        with host.inside():
            wires.forget(network.id)
        wires.close()
