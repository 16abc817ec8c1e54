"""A cloud with the redfish driver deploys, controls and wipes emulated machines through sushy-tools."""

from __future__ import annotations

import base64
import json
import os
import shutil
from collections.abc import Iterator

import pytest

from tests.baremetal.sushy_tools import PASSWORD, USERNAME
from tests.vm.conftest import KEPT
from tests.vm.hosts import run
from tests.vm.rack import Rack, ramdisk_recipe, whole_disk_image
from tests.vm.test_three_hosts import NOVA0, Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(2400)]
BOOT_S = 600
ADDRESS = "10.77.0.55"
# The tiny guest has no cloud-init, so this script configures the NIC that the config drive names.
USER_DATA = """#!/bin/sh
mount -o ro "$(findfs LABEL=config-2)" /mnt
value() { grep -o "$1.: .[0-9a-f.:]*" /mnt/openstack/latest/network_data.json | head -n 1 | cut -d'"' -f3; }
nic=$(grep -l "$(value ethernet_mac_address)" /sys/class/net/*/address | cut -d/ -f5)
ifconfig "$nic" "$(value ip_address)" netmask "$(value netmask)"
"""


class MetalLab(Lab):
    rack: Rack

    def openstack(self, words: str) -> str:
        environment = [f"HOME={self.first.state_dir}", f"{os.environ['NOVA0_TEST_CLIENTS']}/openstack"]
        return self.first.run("env", *environment, "--os-cloud", "nova0-admin", *words.split(), timeout_s=300)

    def enrol(self, name: str, url: str, *more: str) -> None:
        words = ("node", "add", name, url, "--username", USERNAME, "--ca-file", str(self.rack.bmc.certificate), *more)
        self.nova0("lab1", *words, said=PASSWORD)

    def node(self, name: str) -> dict:
        return next(one for one in json.loads(self.nova0("lab1", "node", "list", "--json")) if one["name"] == name)

    def wait_for_node(self, name: str) -> dict:
        wait_until(lambda: self.node(name)["state"] != "wiping", f"{name} is wiped", BOOT_S, interval_s=5)
        return self.node(name)

    def server(self, name: str) -> dict:
        return json.loads(self.openstack(f"server show {name} -f json"))

    def wait_for_server(self, name: str, leaves: str) -> dict:
        def has_left() -> bool:
            servers = json.loads(self.nova0("lab1", "ps", "--all", "--json"))
            return next(one for one in servers if one["name"] == name)["status"] != leaves

        wait_until(has_left, f"{name} is no longer {leaves}", BOOT_S, interval_s=5)
        return self.server(name)

    def ssh(self, command: str) -> str:
        options = "-o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o BatchMode=yes -o ConnectTimeout=20"
        key = str(self.first.state_dir / "key")
        return self.first.run("ssh", "-F", "none", *options.split(), "-i", key, f"root@{ADDRESS}", command, check=False)


@pytest.fixture(scope="module")
def lab(switch, capability_cache, tiny_image) -> Iterator[MetalLab]:
    made = MetalLab(switch, capability_cache, tiny_image.manifest.parent, hosts=1)
    made.options = {"NOVA0_PHYSICAL_NETWORKS": "lab:up0", "NOVA0_BAREMETAL__POWER_POLL_INTERVAL_S": "5"}
    home = made.first.state_dir
    made.rack = Rack(switch.host(capability_cache))
    dhcp = "--conf-file=/dev/null --port=0 --no-ping --leasefile-ro --pid-file= --dhcp-range=10.77.0.200,10.77.0.210"
    made.rack.host.run("dnsmasq", *dhcp.split())
    try:
        made.start("--driver", "redfish")
        kept, ramdisk = KEPT / f"ramdisk-{ramdisk_recipe()}.iso", home / "baremetal/ramdisk.iso"
        if kept.exists():
            ramdisk.parent.mkdir(exist_ok=True)
            shutil.copy(kept, ramdisk)
        else:
            # The lab's namespace has no route to the package mirror.
            run("env", f"NOVA0_STATE_PATH={home}", str(NOVA0), "node", "build", timeout_s=900)
            shutil.move(shutil.copy(ramdisk, f"{kept}.{os.getpid()}"), kept)
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(home / "key"))
        (home / "user-data").write_text(USER_DATA)
        zeros = " ".join(f"--property resources:{name}=0" for name in ("VCPU", "MEMORY_MB", "DISK_GB"))
        pool = f"--allocation-pool start={ADDRESS},end={ADDRESS}"
        for command in (
            "network create --share --provider-network-type flat --provider-physical-network lab wire",
            f"subnet create --network wire --subnet-range 10.77.0.0/24 {pool} wire",
            f"flavor create --ram 384 --disk 1 --property resources:CUSTOM_BAREMETAL_SMALL=1 {zeros} metal",
            f"keypair create --public-key {home}/key.pub metal",
            f"image create --disk-format qcow2 --file {whole_disk_image(tiny_image, home)} whole",
        ):
            made.openstack(command)
        yield made
        for log in (home / "log").glob("*.log"):
            assert PASSWORD not in log.read_text()
            assert base64.b64encode(f"{USERNAME}:{PASSWORD}".encode()).decode() not in log.read_text()
    finally:
        made.end()
        made.rack.close()


def create(lab: MetalLab, name: str) -> dict:
    more = f"--key-name metal --user-data {lab.first.state_dir}/user-data --config-drive true"
    lab.openstack(f"server create --flavor metal --image whole --network wire {more} {name}")
    return lab.wait_for_server(name, leaves="BUILD")


@pytest.mark.covers("S243")
@pytest.mark.supports("redfish", "lifecycle", "config_drive")
def test_a_node_boots_the_image_from_its_disk_answers_ssh_and_is_wiped(lab: MetalLab) -> None:
    rack = lab.rack
    lab.enrol("one", rack.add("one", "52:54:00:aa:00:01"), "--class", "small")
    assert not rack.machine("one").isActive() and not rack.disk("one").read_bytes().replace(b"old!", b"")

    server = create(lab, "web")
    assert server["status"] == "ACTIVE", server["fault"]["message"]
    assert lab.node("one")["server"] == server["id"]
    assert "cdrom" not in rack.machine("one").XMLDesc()
    wait_until(lambda: lab.ssh("hostname").strip() == "web", "the node answers ssh", BOOT_S, interval_s=5)
    assert lab.ssh("findfs LABEL=config-2").strip() == "/dev/vda2"
    assert lab.ssh("cat /proc/1/cmdline /proc/cmdline").count("nova0_url") == 0

    lab.openstack("server stop web")
    assert lab.wait_for_server("web", leaves="ACTIVE")["status"] == "SHUTOFF" and not rack.machine("one").isActive()
    assert "Power down" in (rack.directory / "one.log").read_text(errors="replace")
    lab.openstack("server start web")
    assert lab.wait_for_server("web", leaves="SHUTOFF")["status"] == "ACTIVE"
    boot = rack.machine("one").ID()
    lab.openstack("server reboot --hard web")
    assert lab.wait_for_server("web", leaves="HARD_REBOOT")["status"] == "ACTIVE"
    assert rack.machine("one").ID() > boot
    rack.machine("one").destroy()  # Somebody switches the machine off.
    assert lab.wait_for_server("web", leaves="ACTIVE")["status"] == "SHUTOFF"

    lab.openstack("server delete --wait web")
    assert lab.wait_for_node("one")["state"] == "available"
    assert not rack.machine("one").isActive()
    assert not any(rack.disk("one", number).read_bytes().strip(b"\0") for number in (1, 2))
    lab.nova0("lab1", "node", "rm", "one")


def test_a_disk_that_cannot_be_written_fails_the_deploy_and_quarantines_the_node(lab: MetalLab) -> None:
    url = lab.rack.add("two", "52:54:00:aa:00:02", read_only=True)
    lab.enrol("two", url, "--class", "small", "--ramdisk-address", "10.77.0.99/24", "--ramdisk-gateway", "10.77.0.1")
    server = create(lab, "db")
    assert server["status"] == "ERROR"
    assert "deploying node two failed: writing the image: cannot write to vda" in server["fault"]["message"]

    node = lab.wait_for_node("two")
    assert node["state"] == "quarantined" and node["error"].startswith("erasing the disks: cannot erase vda")
    assert not lab.rack.machine("two").isActive() and "cdrom" not in lab.rack.machine("two").XMLDesc()
    assert "No valid host" in create(lab, "next")["fault"]["message"]
    assert "is quarantined" in lab.refusal("lab1", "node", "rm", "two")
