"""What a host with `file` volumes mends by itself, and what it refuses for want of room."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
from pathlib import Path

import gevent
import pytest
from gevent.event import Event

from nova0.host.volumes import peer_sockets, storage_daemon
from nova0.host.volumes.file.driver import FileVolumeDriver
from nova0.objects.errors import NoSpace
from tests.unit.volumes.storage_lab import does, new_id
from tests.waiting import wait_until

pytestmark = pytest.mark.once
MIB = 1024**2


@pytest.fixture
def quick(monkeypatch):
    monkeypatch.setattr(peer_sockets, "PROBE_INTERVAL_S", 0.1)
    monkeypatch.setattr(storage_daemon, "HANGS_S", 1.0)
    monkeypatch.setattr(storage_daemon, "ASK_S", 0.1)


def snapshots_in(lab):
    [disk] = lab.directory.rglob("disk.qcow2")
    listed = subprocess.run(["qemu-img", "snapshot", "-U", "-l", disk], capture_output=True, text=True, check=True)
    return [line.split()[1] for line in listed.stdout.splitlines()[2:]]


@pytest.mark.parametrize("in_a_snapshot", [False, True])
def test_a_storage_daemon_that_hangs_is_replaced_and_its_guest_goes_on(quick, lab, in_a_snapshot):
    socket = lab.attach(volume := lab.create())
    does(socket, "write -P 1 0 4k")
    [pid] = lab.daemons()
    gevent.sleep(0.3)
    assert lab.daemons() == [pid], "one that answers is left alone"
    os.kill(pid, signal.SIGSTOP)
    if in_a_snapshot:
        gevent.spawn(pytest.raises, Exception, lab.api.snapshot, lab.next(volume), new_id())
    wait_until(lambda: pid not in lab.daemons())
    does(socket, "read -P 1 0 4k", "write 4k 4k")


def test_a_connector_that_hangs_is_ended_so_that_its_guest_gets_another(quick, lab):
    lab.attach(lab.create())
    [pid] = lab.daemons("endpoint=client")
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: not lab.machines["store"].connectors.connected())


def test_a_snapshot_needs_room_for_what_is_written_over_and_a_copy_does_not(lab, monkeypatch):
    volume, empty = lab.create(), lab.create()
    does(lab.attach(volume), "write 0 16M")
    roomy = shutil.disk_usage(lab.directory)._replace(free=1 << 40)
    full = roomy._replace(total=40 * MIB, free=8 * MIB)
    monkeypatch.setattr(shutil, "disk_usage", lambda folder: full if Path(folder).name == "pool" else roomy)
    with pytest.raises(NoSpace, match=r"store: .* needs 1\d MiB and a reserve .* only 8 MiB are free"):
        lab.api.snapshot(lab.next(volume), new_id())
    assert not list(lab.directory.rglob("*.snapshot"))
    lab.api.make_copy(lab.next(volume), new_id(), "qcow2")
    lab.api.snapshot(lab.next(empty), new_id())


@pytest.mark.parametrize("cut_in", ["_convert", "_internal"])
def test_a_copy_that_was_cut_short_leaves_no_snapshot(lab, monkeypatch, cut_in):
    volume, kept, reached = lab.create(), new_id(), Event()
    socket = lab.attach(volume)
    lab.api.snapshot(lab.next(volume), kept)
    internal = FileVolumeDriver._internal

    def stand_still(*args, make=None):
        if make is not None:
            internal(*args, make=make)
        if make is not False:
            monkeypatch.setattr(FileVolumeDriver, "_internal", lambda *args, make: Event().wait())  # as if killed
            reached.set()
            Event().wait()

    monkeypatch.setattr(FileVolumeDriver, cut_in, stand_still)
    copying = gevent.spawn(lab.machines["store"].volumes.make_copy, lab.next(volume), new_id(), "raw")
    reached.wait()
    lab.kill("store")
    while not copying.dead:
        copying.kill(timeout=0.01)
    monkeypatch.setattr(FileVolumeDriver, "_internal", internal)
    assert snapshots_in(lab) == [kept, "copy"]
    lab.host()
    wait_until(lambda: not list(lab.directory.rglob("copy.*")) and not list(lab.directory.rglob("*.part")))
    assert snapshots_in(lab) == [kept]
    does(socket, "write 0 4k")
