"""The libvirt driver never waits for shared storage on the event loop."""

import dataclasses
import shutil
import tempfile
from pathlib import Path

import pytest
from msgspec.structs import replace

from nova0.host.disk import file_server, ownership
from nova0.objects.backup import Bitmaps
from tests.blocking import no_access_from_the_loop
from tests.vm.guests import disks, instance
from tests.vm.networks import CLUSTER

pytestmark = pytest.mark.root


def test_disks_on_shared_storage_are_used_from_other_threads(host, tiny_image, request):
    driver, server, shared = host.driver(CLUSTER), instance(1), Path(tempfile.mkdtemp(dir="/tmp"))
    request.addfinalizer(lambda: shutil.rmtree(shared))
    server = replace(server, flavor=replace(server.flavor, root_gb=1))
    ownership.passage(shared)
    file_server.register(shared)
    files = dataclasses.replace(disks(host, server, tiny_image), shared=shared / server.uuid)
    disk, copy = files.root(server), host.state_dir / "copy"
    driver.owner().file(copy)
    with no_access_from_the_loop(shared):
        driver.define(server, files)
        driver.check_shared_disk(disk)
        driver.start(server.uuid)
        driver.cut_power(server.uuid)
        driver.export_disk(server, disk, copy, lambda: None)
        driver.capture_disks(server, {disk: copy}, Bitmaps(), lambda: None, lambda: None)
        driver.live_migration().make_disk(server, disk)
        driver.remove(server.uuid)
