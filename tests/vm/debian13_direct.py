"""Tests direct access to file and LVM volumes with the system's libvirtd. test_lvm.py runs this in an emulated machine.

The guest has no operating system, so QEMU's monitor writes to its device.
"""

import os
import signal
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from nova0.host.operations import prepare, start, volumes
from nova0.host.volumes import backup_job
from nova0.objects.errors import CaptureInterrupted
from nova0.objects.volume import AttachedVolume
from tests.unit.host.lab import FakeConductor, an_instance
from tests.unit.volumes.driver_contract import captured
from tests.unit.volumes.storage_lab import StorageLab, an_export, does, new_id
from tests.vm.debian13_lvm import entry, group, pool_size  # noqa: F401 - These are fixtures.
from tests.waiting import wait_until

SLOWLY = {"timeout_s": 300, "interval_s": 1}


@pytest.fixture(params=["file", "directory", "lvm"])
def lab(request, monkeypatch):
    monkeypatch.setattr(FakeConductor, "volume_connection", lambda self, uuid, attachment_id: self.connection)
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        os.chmod(directory, 0o711)
        pool = {"file": "pool:file", "directory": f"pool:file:{directory}"}.get(request.param)
        with closing(StorageLab(Path(directory), pool or request.getfixturevalue("entry"))) as made:
            host = made.host(compute_driver="libvirt", network_driver="none")
            made.conductor.lease_ms = 600_000
            yield made
            host.upkeep.close()
            host.driver.sweep()


def test_a_guest_keeps_its_writes_through_backups_switches_an_extension_and_a_kill(lab, monkeypatch):
    guests, volume, export, attachment = lab.machines["store"].guests, lab.create(), an_export("store"), new_id()
    [lab.conductor.connection] = lab.export(volume, export)
    disk = AttachedVolume(attachment_id=attachment, volume_id=volume.id, device="vdb")
    lab.conductor.placed = [server := an_instance(ports=0, volumes=(disk,))]
    prepare.prepare(guests, server, [], lambda progress: None)
    start.start(guests, server.uuid, server.generation)
    monitor = guests.volumes.driver_of(server.uuid).monitor(server.uuid)

    def device():
        with guests.locks.hold(server.uuid):
            return next(one for one in monitor.execute("query-block", {}) if attachment in one["qdev"])

    def write(cluster, node="nova0-", flags=""):
        wait_until(lambda: device()["inserted"]["node-name"].startswith(node), device, **SLOWLY)
        command = f'qemu-io -d {device()["qdev"]} "write {flags} -P {cluster + 1} {cluster * 64}k 64k"'
        assert monitor.execute("human-monitor-command", {"command-line": command}) == ""

    write(0)
    assert not lab.daemons()
    if ":lvm:" in lab.entry:  # Its backup reads a thin snapshot, and does not involve QEMU.
        write(1)
    else:
        assert captured(lab, volume, 1, lambda: write(1, node="")) == (False, {0: 1})
        finish, release = backup_job.finish, guests.volumes.local.release
        monkeypatch.setattr(backup_job, "finish", lambda *args: release(attachment) or finish(*args))
        with pytest.raises(CaptureInterrupted):
            captured(lab, volume, 2)
        monkeypatch.setattr(backup_job, "finish", finish)
        write(1)
        assert captured(lab, volume, 2) == (True, {1: 2})
    lab.api.snapshot(lab.next(volume), new_id())
    write(2)
    lab.host("lab1")
    _, remote = lab.export(volume, export, an_export("lab1"))
    write(3, node="libvirt-")
    does(lab.connect(remote), "read -P 3 128k 64k", "read -P 4 192k 64k")
    lab.export(volume, export)
    write(4)
    lab.api.extend(volume := lab.next(volume, size_gb=2))
    volumes.extend(guests, server.uuid, attachment, 2)
    write(5, flags="-f")
    assert device()["inserted"]["image"]["virtual-size"] == 2 << 30
    os.kill(monitor.pid(), signal.SIGKILL)
    does(guests.volumes.connectors.socket(attachment), *(f"read -P {n + 1} {n * 64}k 64k" for n in range(6)))
