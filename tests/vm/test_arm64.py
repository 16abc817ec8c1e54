"""An arm64 guest of the tiny image, defined as an arm64 host without KVM would define it."""

import shutil
import socket

import pytest
from msgspec.structs import replace

from nova0.controller.scheduler.hosts import compatibility
from nova0.host.image import tiny
from nova0.host.image.tiny.build import ARM_PROPERTIES, recipe
from nova0.host.metadata.server import MetadataServer
from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.libvirt import capacity
from nova0.objects.states import PowerState
from tests.viewers import Reader
from tests.vm.guests import FLAVOR, disks, instance, key, ssh, wait_for
from tests.vm.networks import CLUSTER, Network, network_driver, tcp
from tests.waiting import wait_until

pytestmark = [
    pytest.mark.root,
    pytest.mark.long,
    pytest.mark.skipif(not shutil.which("qemu-system-aarch64"), reason="needs qemu-system-arm and qemu-efi-aarch64"),
]


def arm64_driver(host):
    driver = host.driver(CLUSTER)
    emulator = driver._call("test", lambda conn: capacity.emulator(conn, "aarch64"))
    driver._capabilities = driver._capabilities_for(emulator, "aarch64", "qemu")
    return driver


def test_keys_typed_on_the_screen_reach_the_firmware(switch):
    """The guest has an empty disk, so UEFI starts its shell, which also writes to the serial console."""
    host = switch.host()
    driver, server = arm64_driver(host), instance(2, image=None, flavor=replace(FLAVOR, memory_mb=256))
    server = replace(server, **compatibility.pinned(server, driver.host_state(), ()))
    directory = host.state_dir / "instances" / server.uuid
    driver.define(server, GuestDisks(directory=directory, base=None, base_format="raw", blank=True))
    driver.start(server.uuid)
    wait_for(driver, server.uuid, "Shell>", timeout_s=300)
    with socket.socket(socket.AF_UNIX) as screen:
        screen.connect(str(directory / "vnc"))
        viewer = Reader(lambda: screen.recv(65536), screen.sendall)
        viewer.handshake()
        viewer.type("ver\n")
        wait_for(driver, server.uuid, "UEFI Interactive Shell", times=2, timeout_s=60)
    driver.remove(server.uuid)


def test_an_arm64_guest_boots_answers_ssh_and_shuts_down(switch, tmp_path):
    host, network = switch.host(), Network(71)
    image = tiny.build(host.state_dir / "images" / recipe(), arch="arm64")
    driver, networks = arm64_driver(host), network_driver(host)

    key_path, keypair = key(tmp_path)
    port = network.port(host, 11, tcp(22))
    server = instance(1, ports=(port,), keypair=keypair, flavor=replace(FLAVOR, memory_mb=512))
    server = replace(server, image=replace(server.image, properties=ARM_PROPERTIES))
    metadata = MetadataServer(host.name, lambda network_id, address: server)
    with host.inside():
        networks.apply(network.view(host))
        networks.plug(port)
        metadata.serve(network.id, networks.namespace(network.id))
    try:
        driver.define(server, disks(host, server, image))
        driver.start(server.uuid)
        assert "not loaded" not in wait_for(driver, server.uuid, "login:", timeout_s=300)
        assert ssh(host, key_path, port, "uname -m; ls -d /sys/firmware/efi").split() == [
            "aarch64",
            "/sys/firmware/efi",
        ]
        driver.shut_down(server.uuid)
        wait_until(lambda: driver.find(server.uuid).power_state == PowerState.SHUTDOWN, interval_s=0.2)
    finally:
        driver.remove(server.uuid)
        metadata.close()
        with host.inside():
            networks.forget(network.id)
        networks.close()
