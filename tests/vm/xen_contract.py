"""Runs the shared driver contract against Xen. test_xen.py starts this file with pytest in dom0."""

from dataclasses import replace
from pathlib import Path

import pytest

from nova0.host.virt.xen.driver import XenDriver
from nova0.objects.errors import DriverError
from nova0.objects.flavor import Flavor
from tests.unit.virt.driver_contract import SHUTDOWN, DriverContract, an_instance
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def opened(tmp_path_factory):
    driver = XenDriver("xen1", "contract", tmp_path_factory.mktemp("state"))
    driver.open()
    yield driver
    driver.close()


class TestXen(DriverContract):
    """Most guests have an empty disk, and so wait at GRUB's prompt."""

    @pytest.fixture
    def driver(self, opened):
        yield opened
        for guest in opened.found():
            opened.remove(guest.uuid)

    @pytest.fixture
    def tmp_path(self, opened):
        return opened.state_dir

    def test_a_disk_that_cannot_be_opened_fails_the_start(self, driver, tmp_path):
        instance = self.defined(driver, tmp_path)
        self.disks(instance, tmp_path).root(instance).write_bytes(b"damaged")
        with pytest.raises(DriverError, match="could not open the disk"):
            driver.start(instance.uuid)
        assert self.state(driver, instance.uuid) == SHUTDOWN

    def test_a_shutdown_request_returns_at_once_and_the_guest_obeys(self, driver, tmp_path):
        instance = an_instance(flavor=Flavor(flavor_id="1", name="m1.tiny", vcpus=1, memory_mb=256, root_gb=1))
        tiny = {"kernel": Path("/srv/tiny.vmlinuz"), "ramdisk": Path("/srv/tiny.initrd")}
        driver.define(instance, replace(self.disks(instance, tmp_path), **tiny))
        driver.start(instance.uuid)

        def log():
            return driver.console_log(instance.uuid, 4096).decode(errors="replace")

        wait_until(lambda: "login:" in log(), log, 300, 2)
        driver.shut_down(instance.uuid)
        self.wait_for(driver, instance.uuid, SHUTDOWN, 120)
