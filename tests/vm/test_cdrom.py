"""A real guest installs itself from a CD. The tests go on with one server, in this order."""

from __future__ import annotations

import json
import re

import pytest

from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.operations.installer import installer_iso
from tests.vm.test_operations import RealCloud, real  # noqa: F401 - a fixture
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]
HARD = {"type": "HARD"}


class Guest:
    def __init__(self, cloud: RealCloud, server: str) -> None:
        self.cloud, self.server, self._seen = cloud, server, {}

    def says(self) -> str:
        """Its next line."""
        host = self.cloud.show(self.server)[HOST]
        log, seen = self.cloud.host_dirs[host] / "instances" / self.server / "console.log", self._seen.get(host, 0)
        lines = wait_until(lambda: re.findall(r"<([a-z ]+)>", log.read_text())[seen:], log.read_text, interval_s=0.05)
        self._seen = {host: seen + len(lines)}
        return lines[-1]

    def after(self, action: str, body: object = None) -> str:
        self.cloud.do(self.server, action, body)
        return self.says()

    def after_reset(self) -> str:
        """As when it reboots itself: its QEMU stays, and nova0 has no part in it."""
        with self.cloud.libvirt(self.cloud.show(self.server)[HOST]) as connection:
            connection.lookupByUUIDString(self.server).reset()
        return self.says()

    def change(self, **wanted: object) -> None:
        asked = self.cloud.change_cdrom(self.server, **wanted)
        assert asked.status == 202, asked


@pytest.fixture(scope="module")
def guest(real, tmp_path_factory):  # noqa: F811
    file = tmp_path_factory.mktemp("iso") / "first.iso"
    file.write_bytes(installer_iso("first"))
    assert "nova0 vnc NAME" in real.nova0("image", "add", str(file))
    assert "`nova0 vnc one`" in real.nova0("launch", "first", "one", "--flavor", "small")
    return Guest(real, real.sql("SELECT uuid FROM instance")[0][0])


@pytest.mark.supports("libvirt", "change_cd")
def test_it_installs_from_its_cd_and_then_boots_as_drive_and_boot_order_say(guest):
    cloud = guest.cloud
    assert guest.says() == "first installs"
    assert guest.after_reset() == "first is installed"
    assert "has first in its CD drive; boot order: cdrom, hd" in cloud.nova0("cdrom", "one", "--boot", "cdrom")
    assert guest.after("reboot", HARD) == "first installs"
    assert json.loads(cloud.nova0("cdrom", "one", "--eject", "--json"))["image_id"] is None
    assert guest.after_reset() == "first is installed"
    guest.change(image_id=cloud.new_iso("second"))
    assert guest.after_reset() == "second installs"
    guest.change(boot_order=["hd", "cdrom"])
    cloud.do(guest.server, "os-stop")
    assert guest.after("os-start") == "second is installed"


@pytest.mark.long
def test_its_drive_goes_with_it_full_or_empty(guest):
    cloud = guest.cloud
    guest.change(boot_order=["cdrom", "hd"])
    assert guest.after("reboot", HARD) == "second installs"
    cloud.do(guest.server, "os-migrateLive", LIVE)
    assert guest.after_reset() == "second installs"
    guest.change(image_id=None)
    cloud.do(guest.server, "os-migrateLive", LIVE)
    assert guest.after_reset() == "second is installed"
    cloud.nova0("image", "rm", "first")
    guest.change(image_id=cloud.new_iso("third"))
    assert guest.after_reset() == "third installs"
    assert guest.after("migrate") == "third installs"
    cloud.do(guest.server, "confirmResize")
    guest.change(image_id=None)
    cloud.do(guest.server, "shelve")
    assert Guest(cloud, guest.server).after("unshelve") == "third is installed"
    checker.settle(cloud)


@pytest.mark.long
def test_its_snapshot_is_a_disk_whose_servers_take_a_cd_beside_their_config_drive(guest):
    cloud = guest.cloud
    image = cloud.act(guest.server, "createImage", {"name": "installed"}).body["image_id"]
    cloud.wait_idle()
    assert cloud.request("GET", f"/image/v2/images/{image}").json()["disk_format"] == "qcow2"
    two = Guest(cloud, cloud.boot(imageRef=image, config_drive=True))
    assert (installed := two.says()).endswith("is installed")
    assert two.after("rescue", {"rescue_image_ref": cloud.new_iso("live")}) == "live installs"
    assert two.after("unrescue") == "live is installed"
    cloud.do(two.server, "os-stop")
    two.change(image_id=cloud.new_iso("later"), boot_order=["cdrom", "hd"])
    assert two.after("os-start") == "later installs"
    assert two.after("rescue") == installed
    assert two.after("unrescue") == "later installs"
    by_scsi = cloud.new_iso("again", hw_cdrom_bus="virtio")
    assert two.after("rebuild", {"imageRef": by_scsi}) == "again installs"
    assert two.after("rebuild", {"imageRef": image}) == installed
    checker.settle(cloud)


@pytest.mark.parametrize(("root_bus", "cd_bus"), [("virtio", None), ("scsi", "sata"), ("virtio", "scsi")])
def test_a_blank_root_volume_is_installed_from_an_iso_volume(real, root_bus, cd_bus):  # noqa: F811
    volume = {"destination_type": "volume", "volume_size": 1, "delete_on_termination": True}
    root = {"source_type": "blank", "boot_index": 0, "disk_bus": root_bus}
    cd = {"source_type": "image", "uuid": real.new_iso("volume"), "boot_index": 1, "device_type": "cdrom"}
    mappings = [volume | root, volume | cd | ({"disk_bus": cd_bus} if cd_bus else {})]
    guest = Guest(real, server := real.boot(imageRef="", block_device_mapping_v2=mappings, config_drive=True))
    assert guest.says() == "volume installs"
    real.do(server, "os-migrateLive", LIVE)
    assert guest.after_reset() == "volume is installed"
    installer = real.show(server)["os-extended-volumes:volumes_attached"][1]["id"]
    assert real.detach_volume(server, installer).status == 409
    real.do(server, "os-stop")
    assert real.detach_volume(server, installer).status == 202
    real.wait_idle()
    assert guest.after("os-start") == "volume is installed"
    real.do(server, "forceDelete")
