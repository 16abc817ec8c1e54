"""A running container is copied as of one instant, and is paused only while its latest changes are copied."""

import json
import logging
import os
import re
import shutil
import signal
from pathlib import Path

import gevent
import pytest

from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.driver_loader import load_driver
from nova0.host.virt.lxc import config, counters, disk_copies, write_trace
from nova0.host.virt.supervised import machine
from nova0.objects.backup import Bitmaps
from nova0.objects.errors import CaptureInterrupted, DriverError, NoSpace
from nova0.objects.states import ConsoleKind, PowerState
from nova0.system import mounts
from tests.unit.virt.driver_contract import an_instance
from tests.vm import database_writer
from tests.vm.guests import wait_for
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_supervised_drivers import FLAVOR
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.skipif(not shutil.which("gcc"), reason="needs gcc")]
DATA_BYTES, SLOTS, DELAY_US = 32 << 20, 256, 2000
MAX_PAUSED_BYTES = DATA_BYTES // 4  # The writer changes 1 MiB, but the kernel may write pages of 2 MiB.


def nothing():
    pass


def copied(log, state):
    return [int(count) for count in re.findall(rf"was {state} while (\d+) bytes", log)]


class Container:
    def __init__(self, directory, image):
        self.directory, self.instance, self.data = directory, an_instance(flavor=FLAVOR), os.urandom(DATA_BYTES)
        self.uuid, self.driver = self.instance.uuid, load_driver("lxc", "lab1", "copies", directory)[0]
        disks = GuestDisks(directory=directory / "instances" / self.uuid, base=image, base_format="raw")
        self.disk, self.archive = disks.root(self.instance), directory / "copy.tar"
        self.driver.define(self.instance, disks)

    @property
    def guest(self):
        return self.driver.guest(self.uuid)

    def path(self, name):
        return Path(f"/proc/{self.driver.init_pid(self.guest)}/root", name)

    def shell(self, script):
        return machine.run(*self.driver.lxc_command("attach", self.guest), "--", "sh", "-c", script)

    def start_writer(self):
        self.shell(": >/database; : >/counter")
        self.path("database").write_bytes(self.data)
        self.shell(database_writer.command(SLOTS, DELAY_US))

    def await_writes(self):
        """Return the writer's step, once it has changed every slot again."""
        counter = self.path("counter")
        goal = int.from_bytes(counter.read_bytes(), "little") + SLOTS
        wait_until(lambda: int.from_bytes(counter.read_bytes(), "little") >= goal, "the container writes")
        return goal

    def prepared(self):
        return self.driver.prepare_copy(self.instance, [self.disk], nothing)

    def snapshot(self):
        snapshots = self.driver.snapshots(self.instance, [self.disk.parent])
        snapshots.create({"one": self.disk})
        snapshots.export("one", self.archive, nothing)
        snapshots.delete("one")

    def capture(self):
        self.driver.capture_disks(self.instance, {self.disk: self.archive}, Bitmaps(), nothing, nothing)

    def export(self):
        self.driver.export_disk(self.instance, self.disk, self.archive, nothing)

    def copied_step(self):
        return database_writer.verified_step(self.archive, self.data, SLOTS)

    def copier(self):
        return self.driver._copies._prepared[self.uuid]._process

    def trace(self):
        pid = self.copier().pid
        return Path(f"/proc/{pid}/root{mounts.SCRATCH}/tracing/instances/{write_trace.INSTANCE_PREFIX}{pid}")

    def disk_files(self):
        return {path.name for path in self.guest.directory.glob("*.img")}


@pytest.fixture(scope="module")
def image(root_filesystems, tmp_path_factory):
    return database_writer.image_with_writer(root_filesystems["exe"], tmp_path_factory.mktemp("image"))


@pytest.fixture(scope="module")
def _container(image, tmp_path_factory):
    container = Container(tmp_path_factory.mktemp("state"), image)
    try:
        container.driver.start(container.uuid)
        wait_for(container.driver, container.uuid, "login:")
        container.start_writer()
        yield container
    finally:
        container.driver.remove(container.uuid)
        container.driver.close()


@pytest.fixture
def container(_container, caplog):
    """Yield a container that writes, and verify that it still does so afterwards and has no scratch file."""
    caplog.set_level(logging.INFO, disk_copies.__name__)
    yield _container
    _container.await_writes()
    assert _container.disk_files() == {"disk.img"}


@pytest.mark.parametrize("kind", ["snapshot", "capture", "export"])
def test_a_copy_is_of_one_instant_and_pauses_only_for_the_changes(container, caplog, kind):
    before = container.await_writes()
    getattr(container, kind)()
    assert container.copied_step() >= before
    [running], [paused] = copied(caplog.text, "running"), copied(caplog.text, "paused")
    assert running > DATA_BYTES and paused < MAX_PAUSED_BYTES and "whole disk" not in caplog.text


def test_the_copy_equals_the_disk_after_writes_and_discards_that_follow_the_first_pass(container, caplog):
    container.shell("head -c 12m /dev/urandom >/large; head -c 1m /dev/urandom >/small; sync -f /large")
    disk = container.guest.disk(container.disk.name)
    with container.prepared():
        allocated = disk.stat().st_blocks * 512
        container.shell("rm /large /small; sync -f /")
        wait_until(lambda: disk.stat().st_blocks * 512 < allocated - (12 << 20), "the blocks are discarded")
        container.await_writes()
        container.driver.pause(container.uuid)
        try:
            with container.driver._copies.copy(container.guest, disk, nothing) as copy:
                machine.run("cmp", "--bytes", 256 << 20, disk, copy)
                assert copy.stat().st_blocks * 512 < allocated - (8 << 20)
            assert container.guest.is_paused
        finally:
            container.driver.unpause(container.uuid)
    assert 0 < copied(caplog.text, "paused")[0] < MAX_PAUSED_BYTES


@pytest.mark.parametrize("fault", ["stopped", "overflowed"])
def test_an_incomplete_trace_causes_a_whole_copy(container, caplog, fault):
    with container.prepared():
        if fault == "stopped":
            (container.trace() / "tracing_on").write_text("0")
        else:
            (container.trace() / "buffer_size_kb").write_text("1")
            container.copier().send_signal(signal.SIGSTOP)
        try:
            container.shell("dd if=/dev/zero of=/many bs=4k count=2000 oflag=direct; rm /many")
        finally:
            container.copier().send_signal(signal.SIGCONT)
        before = container.await_writes()
        container.capture()
    assert container.copied_step() >= before
    assert "whole disk was copied, because the trace of its writes was incomplete" in caplog.text


def test_a_kernel_without_tracing_causes_a_whole_copy(container, caplog, tmp_path, monkeypatch):
    refusal = '[ "$2" != tracefs ] || { echo "unknown filesystem type" >&2; exit 32; }'
    (tmp_path / "mount").write_text(f'#!/bin/sh\n{refusal}\nexec {shutil.which("mount")} "$@"\n')
    (tmp_path / "mount").chmod(0o755)
    monkeypatch.setitem(machine.ENVIRONMENT, "PATH", f"{tmp_path}:{machine.ENVIRONMENT['PATH']}")
    before = container.await_writes()
    container.snapshot()
    assert container.copied_step() >= before
    assert copied(caplog.text, "running") == [0] and copied(caplog.text, "paused")[0] > DATA_BYTES
    assert "because the kernel cannot trace its writes (mount: unknown filesystem type)" in caplog.text


def test_without_space_a_snapshot_fails_and_an_export_needs_no_copy(container, caplog, monkeypatch):
    monkeypatch.setattr(disk_copies, "MIN_FREE_BYTES", 1 << 60)
    with pytest.raises(NoSpace, match=r"lab1: taking a snapshot .*too little space"):
        container.snapshot()
    before = container.await_writes()
    container.export()
    assert container.copied_step() >= before and "the host has no space for a copy" in caplog.text


def test_a_cancelled_copy_leaves_nothing(container, monkeypatch):
    def cancel():
        raise CaptureInterrupted("cancelled")

    monkeypatch.setattr(disk_copies, "CHECK_INTERVAL_S", 0.001)
    with pytest.raises(CaptureInterrupted):
        container.driver.export_disk(container.instance, container.disk, container.archive, cancel)


def test_the_next_copy_removes_the_trace_of_a_killed_one(container):
    with container.prepared():
        killed = container.trace().name
        container.copier().kill()
        container.copier().wait()
        with pytest.raises(DriverError, match="lab1: backing up guest"):
            container.capture()
    with container.prepared():
        assert container.trace().exists() and not container.trace().with_name(killed).exists()


def test_a_new_agent_ends_the_pause_of_a_copy_but_not_that_of_a_user(container):
    def restart_agent():
        container.driver.close()
        container.driver = load_driver("lxc", "lab1", "copies", container.directory)[0]
        return container.driver.find(container.uuid).power_state

    with container.prepared():
        container.driver.pause(container.uuid)
        (container.guest.directory / "one.snapshot.part.img").touch()
        assert restart_agent() == PowerState.RUNNING and container.disk_files() == {"disk.img"}
    container.driver.pause(container.uuid)
    container.capture()
    assert restart_agent() == PowerState.PAUSED
    container.driver.unpause(container.uuid)


def test_a_session_waits_for_the_end_of_a_pause_for_a_copy(container):
    with container.prepared():
        container.driver.pause(container.uuid)
        resuming = gevent.spawn_later(0.2, container.driver.unpause, container.uuid)
        try:
            container.driver.consoles().open(container.uuid, ConsoleKind.EXEC).close()
        finally:
            resuming.get()


@pytest.mark.skipif(not (config.CGROUPS / "freezer").exists(), reason="needs cgroup v1")
def test_lxc_never_has_to_wait_for_the_freezer(container, monkeypatch):
    def recording(command, guest, *options):
        states.append((command, counters.freezer_of(guest).read_text().strip()))
        return run(command, guest, *options)

    states, run = [], container.driver._lxc
    with monkeypatch.context() as patch:
        patch.setattr("nova0.host.virt.lxc.driver.FREEZE_POLLS", 10_000)
        patch.setattr(container.driver, "_lxc", recording)
        container.driver.pause(container.uuid)
        container.driver.unpause(container.uuid)
    assert [one for one in states if one[0] != "info"] == [("freeze", "FROZEN"), ("unfreeze", "THAWED")]


def test_the_program_deletes_its_copy_if_the_agent_disappears(container):
    running = disk_copies.LiveCopy(
        container.guest.disk(container.disk.name), copy := container.directory / "x", nothing
    )
    running.wait()
    assert copy.exists()
    running.close()
    assert not copy.exists()


def test_a_reboot_during_the_copy_is_tracked(container, caplog):
    with container.prepared():
        container.driver.reset(container.uuid)
        wait_for(container.driver, container.uuid, "login:", times=2)
        container.data = container.path("database").read_bytes()
        container.shell(f": >/counter; {database_writer.command(SLOTS, DELAY_US)}")
        before = container.await_writes()
        container.capture()
    assert container.copied_step() >= before and "whole disk" not in caplog.text


@pytest.mark.full
def test_the_commands_save_a_container_and_its_volume_as_of_one_instant(switch, image, tmp_path):
    def assert_one_instant():
        root, volume = map(int, lab.shell("box", "cat /counter /data/counter | od -A n -t u8").split())
        assert root > 0 and root - volume in (0, 1)

    lab = MixedLab(switch, None, tmp_path / "none", hosts=1, drivers="lxc")
    try:
        lab.start()
        lab.do("image", "add", image, "--name", "writer")
        lab.do("volume", "create", "data", 1)
        uuid = json.loads(lab.do("launch", "writer", "box", "--volume", "data:/data", "--json"))["id"]
        writer = database_writer.command(SLOTS, DELAY_US, "/data/counter")
        lab.shell("box", f"head -c {DATA_BYTES} /dev/urandom >/database; {writer}")
        lab.do("snapshot", "create", "box", "one", "--volumes")
        lab.do("backup", "--all", tmp_path / "backups")
        log = (lab.first.state_dir / "log/host.log").read_text()
        assert [count > DATA_BYTES for count in copied(log, "running")] == [True, True]
        assert [count < MAX_PAUSED_BYTES for count in copied(log, "paused")] == [True, True]
        assert not (lab.first.state_dir / "lxc" / uuid / disk_copies.SCRATCH).exists()
        lab.do("snapshot", "restore", "box", "one", "--yes")
        assert_one_instant()
        lab.do("restore", tmp_path / "backups", "--server", "box", "--replace", "--yes")
        assert_one_instant()
    finally:
        lab.end()
