"""A root disk on shared storage: how it is made, what is taken over from another host, and its watchdog."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import xml.etree.ElementTree as ET
from dataclasses import replace

import pytest

from nova0.host.disk import overlay, ownership
from nova0.host.virt import qemu_watchdog
from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.libvirt.domain import disk_files
from nova0.host.virt.libvirt.guest_xml import guest_xml
from nova0.objects.errors import ImageUnusable
from nova0.system import clock
from tests.unit.virt.test_guest_xml import DIRECT, INSTANCE, MACHINE
from tests.waiting import wait_until


def test_it_has_all_of_its_image_and_libvirt_opens_nothing_under_it(tmp_path):
    base, shared = tmp_path / "base", tmp_path / "shared" / INSTANCE.uuid
    base.write_bytes(b"image" * 1024)
    disks = GuestDisks(directory=tmp_path / "local", base=base, base_format="raw", shared=shared)
    disk_files.make(INSTANCE, disks, ownership.ours())
    base.unlink()
    assert overlay.backing(disks.root(INSTANCE)) is None and b"image" in disks.root(INSTANCE).read_bytes()
    assert [*shared.iterdir(), *disks.directory.glob("disk*")] == [disks.root(INSTANCE)]
    disk = ET.fromstring(guest_xml(INSTANCE, replace(DIRECT, shared=shared), MACHINE)).find("devices/disk")
    assert (disk.find("driver").get("cache"), len(disk.find("backingStore"))) == ("none", 0)
    assert disk.find("source/seclabel").get("relabel") == "no", "libvirt would give it to root when the guest ends"


@pytest.mark.parametrize("made", ["", "-b other -F raw", "-o data_file=other", "-f raw"])
def test_only_its_header_is_looked_at_and_that_names_no_other_file(tmp_path, made):
    (tmp_path / "other").write_bytes(bytes(512))
    subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", *made.split(), "disk", "1M"], cwd=tmp_path, check=True)
    os.truncate(tmp_path / "disk", 1024)  # as to a reader that its guest overtakes
    if made:
        with pytest.raises(ImageUnusable, match="not a standalone qcow2"):
            disk_files.check_header(tmp_path / "disk")
    else:
        disk_files.check_header(tmp_path / "disk")


def test_the_watchdog_kills_only_this_hosts_promised_guests_and_only_when_the_lease_has_ended(tmp_path):
    promised, other, lease = INSTANCE.uuid, "0" * 36, tmp_path / "lease"
    lease.write_text(json.dumps({"boot": clock.boot_id(), "promises": [{"servers": [promised]}]}))
    guests = [
        subprocess.Popen([sys.executable, "-S", "-c", "input()", f"/srv/{host}/{uuid}/disk-0"], stdin=subprocess.PIPE)
        for host, uuid in (("lab1", other), ("lab11", promised), ("lab1", promised))
    ]
    try:
        ends = clock.ticks() + 1.5
        os.utime(lease, (ends, ends))
        qemu_watchdog.start(lease, "lab1", os.getuid())
        assert guests[-1].wait(60) == -9 and clock.ticks() >= ends
        lease.unlink()
        wait_until(lambda: not qemu_watchdog._runs(lease), "it ends with its file")
        assert [guest.poll() for guest in guests[:2]] == [None, None]
    finally:
        lease.unlink(missing_ok=True)
        for guest in guests:
            guest.kill()
            guest.communicate()
