"""A guest agent that has opened its port but does not answer, as in a busy guest, does not prevent a snapshot."""

import base64

import pytest

from nova0.host.disk import config_drive
from nova0.objects.metadata import config_drive_tree
from tests.vm.guests import disks, instance, wait_for
from tests.vm.networks import CLUSTER

pytestmark = [pytest.mark.root, pytest.mark.full]
STALL_THE_AGENT = b"""#!/bin/sh
until ls -l /proc/$(pidof qemu-ga)/fd | grep vport; do usleep 100000; done
killall -STOP qemu-ga
"""


def test_a_guest_whose_agent_is_stalled_is_copied_without_quiescing(host, tiny_image):
    driver = host.driver(CLUSTER)
    server = instance(1, user_data=base64.b64encode(STALL_THE_AGENT).decode(), config_drive=True)
    directory = host.state_dir / "instances" / server.uuid
    directory.mkdir(parents=True)
    drive, copy = directory / "disk.config", directory / "copy"
    config_drive.write(config_drive_tree(server), drive)
    files = disks(host, server, tiny_image, drive)
    driver.owner().file(copy)
    driver.define(server, files)
    driver.start(server.uuid)
    try:
        wait_for(driver, server.uuid, "user data ended: 0")
        driver.export_disk(server, files.root(server), copy, lambda: None)
        assert b"nova0-tiny" in copy.read_bytes(), "the copy has the label of the guest's file system"
        assert driver.volumes().freeze(server.uuid) is False
        driver.volumes().thaw(server.uuid)
    finally:
        driver.remove(server.uuid)
