"""Clones real guests with the libvirt driver. test_instant_cloud.py tests instant servers through a whole cloud."""

import shutil
import time

import pytest
from msgspec.structs import replace

from nova0.host.virt.libvirt.instant import handshake
from nova0.host.virt.libvirt.instant.clones import DomainClones
from nova0.objects.instant import BOOTED_NOTE, CLONED_NOTE, SERVER_PROPERTY, SPARE
from nova0.objects.states import PowerState
from tests.vm.guests import disks, instance, key, ssh, wait_for
from tests.vm.networks import CLUSTER, Network, network_driver, tcp

pytestmark = pytest.mark.root
VIRTIO_NET, VIRTIO_BALLOON = "0x0001", "0x0005"
IDENTITY = "hostname; cat /sys/class/net/eth0/address /etc/machine-id; md5sum </etc/dropbear/ed25519 | head -c 32"


def test_clones_differ_and_one_that_does_not_confirm_its_reseed_is_destroyed(host, tiny_image, tmp_path, monkeypatch):
    driver, wires, network = host.driver(CLUSTER), network_driver(host), Network(81)
    key_path, keypair = key(tmp_path)
    common = {"keypair": keypair, "image": instance(0).image, "metadata": {SERVER_PROPERTY: "true"}}
    ports = [network.port(host, last, tcp(22)) for last in (11, 12, 13)]
    ports = [replace(port, addresses=(replace(port.addresses[0], dhcp=True),)) for port in ports]
    *good, bad = servers = [instance(number, ports=(port,), **common) for number, port in enumerate(ports, 1)]
    clones = driver.clones()
    try:
        with host.inside():
            wires.apply(network.view(host))
            for server in servers:
                wires.plug(server.ports[0])
        for server in servers:
            driver.define(server, disks(host, server, tiny_image))
            clones.prepare(server, lambda: None)
        assert len(list(host.state_dir.glob("images/_templates/*/*/memory"))) == 1

        unique = set()
        for server in good:
            assert clones.start(server, lambda: None), driver.console_log(server.uuid, 500)
            assert wait_for(driver, server.uuid, "nova0-tiny ready:").startswith(CLONED_NOTE)
            before = time.time()
            now, name, mac, *secrets = ssh(host, key_path, server.ports[0], f"date +%s; {IDENTITY}").split()
            assert (name, mac) == (server.hostname, server.ports[0].mac)
            assert before - 3 < int(now) < time.time() + 2
            unique.update(secrets)
        assert len(unique) == 4
        assert ssh(host, key_path, good[0].ports[0], "ls /proc/fs/jbd2").startswith("vda"), "the disk has no journal"
        devices = ssh(host, key_path, good[0].ports[0], "cat /sys/bus/virtio/devices/*/device").split()
        assert VIRTIO_NET in devices and VIRTIO_BALLOON not in devices, "a balloon punches holes into the template"

        monkeypatch.setattr(handshake, "SEED_BYTES", 1)  # The guest refuses such a seed.
        disk = disks(host, bad, tiny_image).root(bad)
        empty = disk.read_bytes()
        assert not clones.start(bad, lambda: None)
        assert driver.find(bad.uuid).power_state == PowerState.SHUTDOWN
        assert driver.console_log(bad.uuid, 500).decode().startswith(BOOTED_NOTE + "its clone did not confirm")
        assert disk.read_bytes() == empty
        assert not list(host.state_dir.glob("images/_transfers/*"))
    finally:
        for server in servers:
            driver.remove(server.uuid)
        with host.inside():
            wires.forget(network.id)
        wires.close()


def test_a_spare_waits_paused_and_is_cloned_again_after_its_host_was_restarted(host, tiny_image, tmp_path):
    driver, wires, network = host.driver(CLUSTER), network_driver(host), Network(82)
    key_path, keypair = key(tmp_path)
    port = network.port(host, 11, tcp(22))
    port = replace(port, addresses=(replace(port.addresses[0], dhcp=True),))
    spare = instance(4, ports=(port,), image=instance(0).image, metadata={SERVER_PROPERTY: SPARE})
    clones = driver.clones()
    try:
        with host.inside():
            wires.apply(network.view(host))
            wires.plug(port)
        driver.define(spare, files := disks(host, spare, tiny_image))
        empty = files.root(spare).read_bytes()
        clones.hold(spare, lambda: None)
        assert clones.holds(spare.uuid) and driver.find(spare.uuid).power_state == PowerState.PAUSED

        driver.cut_power(spare.uuid)  # A reboot ends the guest and the agent, and invalidates the templates.
        shutil.rmtree(next(host.state_dir.glob("images/_templates/boot-*")))
        clones = DomainClones(driver)
        clones.recover()
        assert files.root(spare).read_bytes() == empty
        clones.hold(spare, lambda: None)
        assert clones.holds(spare.uuid)

        server = replace(spare, hostname="taken", keypair=keypair, metadata={SERVER_PROPERTY: "true"})
        clones.prepare(server, lambda: None)
        assert clones.start(server, lambda: None), driver.console_log(server.uuid, 500)
        assert wait_for(driver, server.uuid, "nova0-tiny ready:").startswith(CLONED_NOTE)
        assert ssh(host, key_path, port, "hostname").strip() == "taken"
        assert not clones.holds(server.uuid) and not list(host.state_dir.glob("images/_templates/spares/*"))
    finally:
        driver.remove(spare.uuid)
        with host.inside():
            wires.forget(network.id)
        wires.close()
