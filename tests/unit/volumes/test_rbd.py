"""The driver `rbd`, against a real Ceph."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import signal
import subprocess

import gevent
import pytest
from msgspec.structs import replace

from nova0.drivers.findings import WARNING, Look
from nova0.host.volumes import backends, removal
from nova0.host.volumes.rbd import access, driver
from nova0.objects.errors import NoSpace, Stale, VolumeError
from nova0.objects.volume import Source, Volume, VolumeKey, target_of
from tests import ceph
from tests.unit.volumes.ceph_lab import CephLab, Guest, key_file
from tests.unit.volumes.driver_contract import BytesContract, DriverContract
from tests.unit.volumes.storage_lab import GIB, an_export, does, new_id, qemu_io
from tests.unit.volumes.test_copies import send
from tests.unit.volumes.test_encryption import encrypted, unlocked
from tests.waiting import wait_until

pytestmark = pytest.mark.root
long = pytest.mark.long


@pytest.fixture(scope="module")
def cluster():
    made = ceph.Cluster(cephx=True, more="osd client watch timeout = 6")
    made.argument = made.pool("volumes")
    yield made
    made.remove()


@pytest.fixture
def entry(cluster):
    return f"pool:rbd:{cluster.argument}"


@pytest.fixture
def lab_kind():
    return CephLab


@pytest.fixture(autouse=True)
def long_first_look(monkeypatch):
    monkeypatch.setattr(driver, "FIRST_LOOK_S", 60)


def traces(cluster, volume):
    """Its images and users."""
    listed = cluster.run("rbd", "ls", "volumes") + cluster.run("ceph", "auth", "ls")
    return [line for line in listed.splitlines() if volume.id in line and "caps" not in line]


def watchers(cluster, target):
    return json.loads(cluster.run("rbd", "status", f"volumes/{target.image}", "--format=json"))["watchers"]


@long
class TestContract(DriverContract, BytesContract):
    def test_its_volumes_go_with_the_machine(self, lab, cluster):
        """They don't."""
        volume = lab.create()
        lab.kill("store")
        state_dir = lab.directory / "store"
        assert (removal.volumes_here(state_dir), removal.remove_volumes(state_dir)) == ([], [])
        assert removal.shared_pools(state_dir) == ["pool"] and traces(cluster, volume)

    def test_a_read_only_export_takes_no_write(self, lab):
        volume = lab.create()
        (connection,) = lab.export(volume, an_export("store", read_only=True))
        assert qemu_io(connection.target, "read 0 512", read_only=True).returncode == 0
        assert qemu_io(connection.target, "write -P 1 0 512").returncode
        does(lab.attach(volume), "read -P 0 0 512")


@pytest.mark.covers("S004")
def test_closing_an_export_ends_its_writes_and_no_others(lab, cluster):
    volume, going, staying = lab.create(), an_export("lab1"), an_export("lab2")
    first, second = (one.target for one in lab.export(volume, going, staying))
    assert first.key != second.key and first.key not in repr(first)
    with Guest(first) as old, Guest(second) as new:
        assert old.does("write -P 1 0 4k") and new.does("write -P 2 4k 4k") and old.does("read -P 2 4k 4k")
        lab.restart()
        assert lab.export(volume, staying)[0].target == second
        assert not old.does("write -P 3 0 4k")
        assert new.does("read -P 1 0 4k") and new.does("write -P 4 0 4k")
        lab.api.extend(lab.next(volume, size_gb=2))
        assert new.does("truncate 2G") and new.does(f"write {GIB} 4k")
        assert first.user not in cluster.run("ceph", "auth", "ls")
        assert subprocess.run(["grep", "-rqF", second.key, lab.directory]).returncode == 1
        lab.api.delete(lab.next(volume))
        assert not new.does("write 0 4k")
    assert not traces(cluster, volume)


@long
def test_a_key_reaches_its_image_and_nothing_else(lab, cluster, tmp_path):
    volume, other = lab.create(), lab.create()
    mine, theirs = lab.attach(volume), lab.attach(other)
    does(theirs, "write -P 1 0 4k")
    lab.api.snapshot(lab.next(other), new_id())
    info = {
        one: json.loads(cluster.run("rbd", "info", f"volumes/{one.image}", "--format=json")) for one in (mine, theirs)
    }
    snapshot = json.loads(cluster.run("rbd", "snap", "ls", f"volumes/{theirs.image}", "--format=json"))[0]["id"]
    data = {one: f"{info[one]['block_name_prefix']}.{0:016}" for one in info}
    user = key_file(mine, tmp_path)

    def may(program, *words):
        return not subprocess.run([program, *user, *words], capture_output=True, timeout=60).returncode

    assert may("rados", "-p", "volumes", "put", data[mine], tmp_path / "key")
    for words in (["ls"], ["stat", data[theirs]], ["listomapkeys", f"nova0.{volume.id}"], ["stat", "rbd_directory"]):
        assert not may("rados", "-p", "volumes", *words), words
    assert not may("rbd", "ls", "volumes") and not may("ceph", "osd", "blocklist", "add", "192.0.2.1")
    assert qemu_io(replace(mine, image=theirs.image), "read 0 512", read_only=True).returncode
    remove = f"""import rados
key = {{"key": {mine.key!r}, "keyring": ""}}
with rados.Rados(conffile={str(cluster.conf)!r}, rados_id={mine.user!r}, conf=key) as ceph:
    ceph.open_ioctx("volumes").remove_self_managed_snap({snapshot})"""
    assert (
        "Permission" in subprocess.run([access.PYTHON, "-c", remove], capture_output=True, text=True, timeout=60).stderr
    )

    forged = len(info[theirs]["block_name_prefix"]).to_bytes(4, "little") + info[theirs]["block_name_prefix"].encode()
    (tmp_path / "forged").write_bytes(forged)
    header = f"rbd_header.{info[mine]['id']}"
    assert may("rados", "-p", "volumes", "setomapval", header, "object_prefix", "--input-file", tmp_path / "forged")
    for call in (lambda: lab.create(source=Source(volume_id=volume.id)), lambda: lab.api.delete(lab.next(volume))):
        with pytest.raises(VolumeError, match="forged"):
            call()
    does(theirs, "read -P 1 0 4k")


@long
@pytest.mark.parametrize("known_by", ["a monitor", "its note"])
def test_a_guest_that_was_cut_off_writes_nothing_when_it_is_back(lab, cluster, known_by, monkeypatch):
    """Its watch has expired. A monitor that starts again has forgotten it, too."""
    volume = lab.create()
    if known_by == "a monitor":
        monkeypatch.setattr(driver.RbdVolumeDriver, "upkeep", lambda self: [])
    target = lab.attach(volume)
    with Guest(target) as guest:
        assert guest.does("write -P 1 0 4k")
        guest.freeze()
        wait_until(lambda: not watchers(cluster, target), timeout_s=120)
        if known_by == "its note":
            wait_until(lambda: "client " in cluster.run("rados", "-p", "volumes", "listomapkeys", f"nova0.{volume.id}"))
            cluster.restart_monitor()
            lab.restart()
        successor = lab.attach(volume)
        does(successor, "write -P 2 0 4k")
        guest.thaw()
        assert not guest.does("write -P 3 0 4k")
    does(successor, "read -P 2 0 4k")


def test_another_host_goes_on_and_the_first_does_no_harm(lab, cluster):
    volume, snapshot_id, old, new = lab.create(), new_id(), an_export("lab1"), an_export("lab2")
    lab.host("heir")
    heir = lab.ready("heir")
    assert lab.pool().shared == lab.pool("heir").shared != ""
    with Guest(lab.export(volume, old)[0].target) as guest:
        assert guest.does("write -P 1 0 4k")
        lab.api.snapshot(lab.next(volume), snapshot_id)
        late = lab.next(volume)
        target = target_of(new, heir.set_exports(lab.next(volume), (new,)))
        assert not guest.does("write -P 2 0 4k")
    for call in (lambda: lab.api.set_exports(late, (old,)), lambda: lab.api.delete_snapshot(late, snapshot_id)):
        with pytest.raises(Stale, match="which is recorded in Ceph"):
            call()
    does(target, "read -P 1 0 4k")
    heir.delete(lab.next(volume))
    assert not traces(cluster, volume)


@long
def test_a_host_that_froze_at_work_finishes_nothing(lab, cluster):
    volume, snapshot_id = lab.create(), new_id()
    stopping = "import os, runpy, signal; c = runpy.run_path(%r); v = c['Volume'](c['Ceph'](%r, %r, 'admin'), %r)\n"
    stopping %= (str(access.CLIENT), "volumes", str(cluster.conf), volume.id)
    stopping += "with v.alone(1): print(flush=True); input(); v.delete()"
    pipe = subprocess.PIPE
    with subprocess.Popen([access.PYTHON, "-c", stopping], stdin=pipe, stdout=pipe, stderr=pipe) as frozen:
        frozen.stdout.readline()
        lab.api.snapshot(lab.next(volume), snapshot_id)
        frozen.communicate(b"\n", timeout=60)
    assert frozen.returncode
    does(lab.attach(volume), "read 0 512")


@long
def test_space_comes_back_also_of_a_create_that_was_killed(lab, cluster):
    def objects():
        return {name for name in cluster.run("rados", "-p", "volumes", "ls").split() if not name.startswith("nova0.")}

    before, volume = objects(), lab.create()
    does(lab.attach(volume), "write 0 8M")
    written = objects()
    does(lab.attach(volume), "discard 0 8M")
    assert len(objects()) == len(written) - 2
    does(lab.attach(volume), "write 0 8M")
    lab.api.snapshot(lab.next(volume), new_id())
    half, asked = Volume(id=new_id(), generation=1, backend="pool", size_gb=1), gevent.event.Event()
    lab.images.before = lambda offset: (asked.set(), gevent.sleep(60))
    creating = gevent.spawn(lab.api.create, half, image=lab.images.add("slow", b"x" * 512))
    asked.wait()
    creating.kill()
    lab.host("heir")
    for one in (volume, half):
        lab.ready("heir").delete(lab.next(one))
        assert not traces(cluster, one)
    wait_until(lambda: objects() <= before, timeout_s=120)


@long
def test_a_ceph_that_is_away_is_a_trouble_and_stops_nothing_else(lab, cluster, monkeypatch):
    volume = lab.create()
    assert 8 <= lab.pool().free_gb <= lab.pool().total_gb == 9
    monkeypatch.setattr(driver, "LOOK_S", 0.5)
    monkeypatch.setattr(driver, "FIRST_LOOK_S", 0.1)
    os.kill(cluster.monitor.pid, signal.SIGSTOP)
    try:
        wait_until(lambda: "ceph -s" in lab.conductor.reports[-1].pools[0].trouble, timeout_s=120)
        wait_until(lambda: lab.pool().states == ("unreachable",), timeout_s=120)
        with gevent.Timeout(4):
            lab.restart()
            assert lab.pool().trouble
        with pytest.raises(VolumeError, match=r"store: .*ceph -s"):
            lab.attach(volume)
    finally:
        os.kill(cluster.monitor.pid, signal.SIGCONT)
    wait_until(lambda: lab.conductor.reports[-1].pools[0].total_gb, timeout_s=120)
    does(lab.attach(volume), "read 0 512")


@pytest.mark.full
def test_a_full_degraded_or_stopped_ceph_is_reported(lab, cluster, monkeypatch):
    def after(*commands):
        for command in commands:
            cluster.run("ceph", "osd", *command.split())

    def reported(*states):
        def last():
            return lab.conductor.reports[-1].pools[0].states

        wait_until(lambda: last() == states, last, timeout_s=120)

    monkeypatch.setattr(driver, "LOOK_S", 1.0)
    volume = lab.create()
    does(lab.attach(volume), "write 0 32M")
    lab.export(volume)
    reported()
    try:
        after("set-nearfull-ratio 0.001")
        reported("nearly_full")
        after("set-backfillfull-ratio 0.0015", "set-full-ratio 0.002")
        reported("full")
    finally:
        after("set-full-ratio 0.95", "set-backfillfull-ratio 0.9", "set-nearfull-ratio 0.85")
    try:
        after("pool set volumes size 2", "pool set volumes min_size 1")
        reported("degraded")
        after("set noup", "down 0")
        reported("down")
    finally:
        after("unset noup")
        cluster.run("ceph", "config", "set", "mon", "mon_allow_pool_size_one", "true")
        after("pool set volumes size 1 --yes-i-really-mean-it")
    reported()
    lab.ready()


@contextlib.contextmanager
def full(cluster):
    """Make Ceph full by lowering its ratios."""

    def set_ratios(is_full, *ratios):
        for name, ratio in ratios:
            cluster.run("ceph", "osd", f"set-{name}-ratio", ratio)
        wait_until(lambda: ("full" in access.CephPool.of(cluster.argument).ask("states")) == is_full, timeout_s=120)

    try:
        set_ratios(True, ("nearfull", "0.0001"), ("backfillfull", "0.0002"), ("full", "0.0003"))
        yield
    finally:
        set_ratios(False, ("full", "0.95"), ("backfillfull", "0.9"), ("nearfull", "0.85"))


@pytest.mark.full
@pytest.mark.parametrize("has_trash", [True, False])
def test_a_volume_that_is_deleted_while_ceph_is_full_leaves_no_image(lab, cluster, has_trash, monkeypatch):
    """librbd removes an image through the object rbd_trash, which a full pool cannot create."""
    monkeypatch.setattr(driver.RbdVolumeDriver, "upkeep", lambda self: [])
    volume = lab.create()
    with lab.attached(volume) as target:
        does(target, "write 0 32M")
    subprocess.run(["rados", "-c", cluster.conf, "-p", "volumes", "rm", "rbd_trash"], capture_output=True)
    if has_trash:  # A host creates the object when it connects.
        lab.restart()
    prefix = json.loads(cluster.run("rbd", "info", f"volumes/{target.image}", "--format=json"))["block_name_prefix"]
    with full(cluster):
        with contextlib.nullcontext() if has_trash else pytest.raises(NoSpace, match="will be removed"):
            lab.api.delete(lab.next(volume))
        assert prefix not in cluster.run("rados", "-p", "volumes", "ls")
        assert bool(traces(cluster, volume)) != has_trash
    lab.machines["store"].volumes.finish_deletes()
    assert not traces(cluster, volume)


@long
def test_an_encrypted_volume_is_copied_in_from_elsewhere_and_taken_over(lab):
    key, snapshot_id = VolumeKey(secret=os.urandom(32)), new_id()
    source = encrypted(lab, key=key)
    does(unlocked(lab, source, key), "write -P 1 0 4k", f"write -P 1 {GIB - 4096} 4k")
    lab.api.snapshot(lab.next(source), snapshot_id)
    target = replace(source, id=new_id())
    send(lab, source, target, snapshot_id)
    lab.host("heir")
    clone = replace(source, id=new_id())
    lab.ready("heir").create(clone, Source(volume_id=target.id), key=key)
    does(unlocked(lab, clone, key), "read -P 1 0 4k", f"read -P 1 {GIB - 4096} 4k")


def test_doctor_names_what_is_wrong(cluster, option, tmp_path):
    wrong = {"": "POOL", "a:ceph.conf": "POOL", "a:/none": "copy it", f"none:{cluster.conf}": "pool create"}
    for argument, remedy in wrong.items():
        option("volume_backends", [f"a:rbd:{argument}"])
        (found,) = backends.findings("lab1", False, Look(tmp_path))
        assert found.level == WARNING and remedy in found.remedy
    option("volume_backends", [f"a:rbd:{cluster.argument}"])
    assert not backends.findings("lab1", False, Look(tmp_path))
    assert "ceph-common" in backends.findings("lab1", False, Look(tmp_path, path=str(tmp_path)))[0].remedy


def test_a_key_type_that_ceph_does_not_allow_is_refused(cluster):
    pool = access.CephPool.of(cluster.argument)
    assert pool.ask("new_key_type") == dataclasses.replace(pool, key_type="aes").ask("new_key_type") == "aes"
    with pytest.raises(VolumeError, match="does not allow the key type aes256k: choose aes"):
        dataclasses.replace(pool, key_type="aes256k").ask("new_key_type")
