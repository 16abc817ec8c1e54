"""Tests the failures of direct access with real daemons and a scripted monitor. tests/vm has the real guests."""

import contextlib
import os
import subprocess
from functools import partial

import pytest

from nova0.host.virt.volumes import GuestMonitor
from nova0.host.volumes import direct, peer_sockets
from nova0.host.volumes.relay import nbd
from nova0.objects.errors import DriverError, VolumeError
from tests.unit.volumes.storage_lab import GIB, an_export, does, new_id
from tests.waiting import wait_until

pytestmark = pytest.mark.once


class Monitor(GuestMonitor):
    def __init__(self, refuses=(), size=GIB):
        self.refuses, self.size, self.drive, self.nodes, self.pauses = refuses, size, "relay", [], 0

    def pid(self):
        return os.getpid()

    def device_id(self, attachment_id):
        return "disk"

    @contextlib.contextmanager
    def paused(self, marker):
        self.pauses += 1
        yield

    def execute(self, command, arguments, descriptor=None):
        if command in self.refuses:
            raise DriverError(f"{command} has failed", refused=True)
        if command == "qom-set":
            self.drive = arguments["value"]
        if command in ("blockdev-add", "blockdev-del"):
            others = [one for one in self.nodes if one["node-name"] != arguments["node-name"]]
            self.nodes = others + [arguments] * (command == "blockdev-add")
        disk = {"qdev": "disk", "inserted": {"node-name": self.drive, "image": {"virtual-size": self.size}}}
        return {"query-block": [disk], "query-named-block-nodes": self.nodes}.get(command, [])


@pytest.fixture
def hand_over(lab, monkeypatch):
    monkeypatch.setattr(peer_sockets, "PROBE_INTERVAL_S", 0.2)
    lab.volume, lab.local = lab.create(), an_export("store")
    lab.socket, connectors = lab.connect(*lab.export(lab.volume, lab.local)), lab.machines["store"].connectors
    state = direct.State(server=new_id(), attachment_id=lab.socket.name, export_name=lab.local.name)
    serving = connectors.machine.direct_disks.source_of(connectors.local_export(lab.socket.name))
    yield partial(serving.hand_over, state, stand_by=partial(connectors.stand_by, lab.socket.name))
    wait_until(lambda: not lab.machines["store"].upkeep.troubles(), lab.machines["store"].upkeep.troubles)


@pytest.mark.parametrize("command", ["add-fd", "blockdev-add", "qom-set"])
def test_the_relay_keeps_a_volume_that_the_guest_cannot_open(lab, hand_over, command):
    does(lab.socket, "write -P 5 0 4k")
    with pytest.raises(VolumeError, match=command):
        hand_over(monitor := Monitor([command]))
    assert (monitor.drive, monitor.nodes) == ("relay", [])
    does(lab.socket, "read -P 5 0 4k")


def test_no_other_host_is_served_until_the_guest_has_flushed_and_closed_the_volume(lab, hand_over):
    lab.host("lab1")
    hand_over(monitor := Monitor(["blockdev-reopen"]))
    with pytest.raises(VolumeError, match="blockdev-reopen"):
        lab.export(lab.volume, remote := an_export("lab1"))
    assert monitor.drive != "relay" and not lab.daemons()
    wait_until(lambda: any("has not released" in one.what for one in lab.machines["store"].upkeep.troubles()))
    monitor.refuses = ()
    does(lab.connect(*lab.export(lab.volume, remote)), "write 0 4k")
    assert (monitor.drive, monitor.nodes) == ("relay", [])


def test_a_guest_gets_no_volume_of_another_size_or_with_a_second_export(lab, hand_over):
    lab.host("lab1")
    hand_over(smaller := Monitor(size=GIB // 2))
    lab.export(lab.volume, lab.local, an_export("lab1"))
    hand_over(migrating := Monitor())
    assert smaller.pauses == migrating.pauses == 0


def test_a_header_that_names_a_data_file_is_never_opened(lab):
    volume = lab.create()
    [disk] = lab.directory.rglob("disk.qcow2")
    subprocess.run(["qemu-img", "create", "-qfqcow2", f"-odata_file={disk}.other", disk, "1G"], check=True)
    for use in (
        lambda: lab.api.snapshot(lab.next(volume), new_id()),
        lambda: lab.api.extend(lab.next(volume, size_gb=2)),
        lambda: lab.attach(volume),
    ):
        with pytest.raises(VolumeError, match="external data file"):
            use()


def test_the_relay_connects_again_after_the_guest_has_closed_the_volume(lab, hand_over):
    connectors, id = lab.machines["store"].connectors, lab.socket.name
    hand_over(Monitor())
    assert not connectors._daemons[id].probe_peers()
    connectors.machine.direct_disks.release(id)
    wait_until(lambda: connectors._daemons[id].probe_peers(), "the relay still stands by", timeout_s=30)


@pytest.mark.parametrize("multiattach", [False, True], ids=["relay", "QEMU"])
def test_each_kind_of_connector_answers_the_read_that_makes_it_reconnect(lab, multiattach):
    socket = lab.connect(*lab.export(lab.create(), an_export("store")), multiattach=multiattach)
    received = bytearray()

    def has_reply():
        with contextlib.suppress(BlockingIOError):
            received.extend(client.recv(4096))
        return nbd.CHUNK_MAGIC.to_bytes(4) in received

    with contextlib.closing(peer_sockets.request_read(socket)) as client:
        wait_until(has_reply, lambda: received)
    assert not nbd.reply_header(received, received.index(nbd.CHUNK_MAGIC.to_bytes(4)))[3]
