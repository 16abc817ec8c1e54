"""A backup of a volume in a real Ceph reads only the changed blocks, and always equals the volume."""

import json
import os

import pytest

from nova0.host.volumes.rbd import access, driver
from nova0.objects.backup import BLOCK_BYTES
from nova0.objects.errors import VolumeError
from nova0.objects.volume import Source, VolumeKey
from tests.unit.volumes.ceph_lab import Backups, Guest
from tests.unit.volumes.storage_lab import GIB, does, new_id
from tests.unit.volumes.test_encryption import encrypted, unlocked
from tests.unit.volumes.test_rbd import cluster, entry, lab_kind, long_first_look, traces  # noqa: F401

pytestmark = [pytest.mark.root, pytest.mark.once]
# ruff: noqa: F811


@pytest.fixture
def backups(lab, tmp_path):
    volume = lab.create()
    with lab.attached(volume) as target:
        does(target, "write -P 1 0 24M")
    return Backups(lab, volume, tmp_path / "first")


def record(cluster, volume):
    return cluster.run("rados", "-p", "volumes", "listomapkeys", f"nova0.{volume.id}").splitlines()


def internal_snapshots(cluster, volume):
    """Return the volume's snapshots that users do not see, each as POOL/IMAGE@NAME."""
    listed = json.loads(cluster.run("rbd", "ls", "-l", "volumes", "--format=json"))
    found = [one for one in listed if volume.id in one["image"] and one.get("snapshot", "").startswith("copy-")]
    return [f"volumes/{one['image']}@{one['snapshot']}" for one in found]


def is_incremental(backups, **options):
    """Take a backup, and verify that it has the same blocks as a full backup of the volume."""
    result, pool = backups.take(**options), backups.lab.machines[options.get("host", "store")].volumes.drivers["pool"]
    raw = backups.lab.directory / "store" / "whole.raw"
    pool.machine.owner.file(raw)
    pool.copy_out(backups.volume.id, "raw", raw, lambda: None)
    assert backups.blob == backups.repository.write_file(raw)
    raw.unlink()
    return result


def test_a_backup_after_one_percent_has_changed_reads_only_that(lab, backups):
    with Guest(lab.attach(backups.volume)) as guest:
        assert guest.does("write -P 1 0 400M")
        assert not backups.take() and backups.read_bytes == 100 * BLOCK_BYTES
        assert guest.does("write -P 2 9M 4k")
        assert backups.take(meanwhile=lambda: guest.does("write -P 3 20M 4k")) and backups.read_bytes == BLOCK_BYTES
        assert is_incremental(backups) and backups.read_bytes == BLOCK_BYTES
        assert backups.take() and backups.read_bytes == 0
    lab.api.delete(lab.next(backups.volume))


@pytest.mark.full
def test_discards_and_zeros_are_changes(lab, backups):
    backups.take()
    target = lab.attach(backups.volume)
    removed, truncated, punched, zeroed = "discard 0 4M", "discard 6M 2M", "discard 9M 1M", "write -z -u 12M 4M"
    rewritten, temporary = ("discard 16M 4M", "write -P 2 16M 4k"), ("write 40M 4k", "discard 40M 4M")
    does(target, removed, truncated, punched, zeroed, *rewritten, *temporary, f"write -P 3 {GIB - 512} 512")
    assert is_incremental(backups) and backups.read_bytes <= 4 * BLOCK_BYTES
    does(target, "write -P 4 0 4k", "discard 4M 4M")
    lab.api.snapshot(lab.next(backups.volume), snapshot_id := new_id())
    does(target, "discard 0 4M", "discard 21M 3M")
    lab.api.delete_snapshot(lab.next(backups.volume), snapshot_id)
    assert is_incremental(backups)
    assert backups.take() and backups.read_bytes == 0


@pytest.mark.full
def test_another_host_continues_after_backups_that_failed(lab, cluster, backups, monkeypatch):
    def fail(*_):
        raise VolumeError("the copy broke off")

    backups.take()
    target = lab.attach(backups.volume)
    for megabyte in (0, 4):
        does(target, f"write -P 2 {megabyte}M 4k")
        assert backups.take(is_saved=False)
    with monkeypatch.context() as patch, pytest.raises(VolumeError, match="broke off"):
        patch.setattr(access.Converter, "copy_blocks", fail)
        backups.take()
    assert len(internal_snapshots(cluster, backups.volume)) == 2
    access.CephPool.of(cluster.argument).ask("read_from", backups.volume.id, snapshot=None)  # The host dies here.
    lab.kill("store")
    lab.host("heir")
    lab.ready("heir")
    assert is_incremental(backups, host="heir") and backups.read_bytes == 2 * BLOCK_BYTES
    assert len(internal_snapshots(cluster, backups.volume)) == 2


@pytest.mark.full
def test_new_contents_or_a_new_size_cause_a_full_backup_and_no_snapshot_stays_behind(lab, cluster, backups):
    volume, snapshot_id = backups.volume, new_id()
    lab.api.snapshot(lab.next(volume), snapshot_id)
    with lab.attached(volume) as target:
        does(target, "write -P 2 0 4k")
    backups.take()
    assert lab.api.snapshots(volume) == [snapshot_id]
    lab.api.revert(lab.next(volume), snapshot_id)
    assert internal_snapshots(cluster, volume) == [] and not is_incremental(backups)
    lab.api.delete_snapshot(lab.next(volume), snapshot_id)
    lab.api.reimage(lab.next(volume), lab.images.add("raw", b"\x05" * 512))
    assert len(traces(cluster, volume)) == 1 and not is_incremental(backups)
    lab.create(source=Source(volume_id=volume.id))
    assert backups.take()
    backups.volume = lab.next(volume, size_gb=2)
    lab.api.extend(backups.volume)
    assert not backups.take() and backups.blob.size == 2 * GIB
    lab.api.delete(lab.next(volume))
    assert not traces(cluster, volume) and [key.split()[0] for key in record(cluster, volume)] == ["generation"]


@pytest.mark.full
def test_a_snapshot_that_was_changed_or_removed_causes_a_full_backup(cluster, backups, tmp_path):
    """`rados` writes without a snapshot context, like a guest that has missed the creation of the snapshot."""
    backups.take()
    [snapshot] = internal_snapshots(cluster, backups.volume)
    prefix = json.loads(cluster.run("rbd", "info", snapshot, "--format=json"))["block_name_prefix"]
    (tmp_path / "late").write_bytes(b"a late write")
    cluster.run("rados", "-p", "volumes", "put", f"{prefix}.{1:016x}", tmp_path / "late", "--offset=512")
    assert not is_incremental(backups)
    for snapshot in internal_snapshots(cluster, backups.volume):  # Hosts of earlier releases do this.
        cluster.run("rbd", "snap", "rm", snapshot)
    assert not backups.take()


@pytest.mark.full
def test_repositories_are_independent_and_their_snapshots_are_limited(lab, cluster, backups, tmp_path, monkeypatch):
    volume, other = backups.volume, Backups(lab, backups.volume, tmp_path / "second")
    backups.take()
    target = lab.attach(volume)
    for megabyte in (0, 4, 8):
        does(target, f"write -P 2 {megabyte}M 4k")
        assert other.take() == bool(megabyte)
    assert is_incremental(backups) and backups.read_bytes == 3 * BLOCK_BYTES and backups.blob == other.blob
    pool = access.CephPool.of(cluster.argument)
    for number in range(5):
        snapshot = pool.ask("read_from", volume.id, snapshot=None)["snapshot"]
        backup = {"new": f"nova0-{number:08}-{0:016}", "since": "", "digest": ""}
        pool.ask("end_copies", volume.id, read=snapshot, backup=backup)
    assert len(internal_snapshots(cluster, volume)) == 8

    volumes = lab.machines["store"].volumes
    volumes.finish_deletes()
    expired = {"snapshot": snapshot, "digest": "", "time": 0}
    cluster.run(
        "rados", "-p", "volumes", "setomapval", f"nova0.{volume.id}", f"backup {backup['new']}", json.dumps(expired)
    )
    monkeypatch.setattr(driver, "TIDY_INTERVAL_S", 0)
    volumes.finish_deletes()
    assert len(internal_snapshots(cluster, volume)) == 7


@pytest.mark.full
def test_an_encrypted_volume_is_backed_up_incrementally_and_can_be_extended(lab, tmp_path):
    key = VolumeKey(secret=os.urandom(32))
    backups = Backups(lab, encrypted(lab, key=key), tmp_path / "first")
    assert not backups.take()
    does(unlocked(lab, backups.volume, key), "write -P 1 0 4k", f"write -P 1 {GIB - 4096} 4k")
    assert is_incremental(backups) and backups.read_bytes <= 2 * BLOCK_BYTES
    lab.api.extend(larger := lab.next(backups.volume, size_gb=2))
    does(unlocked(lab, larger, key), f"read -P 1 {GIB - 4096} 4k", f"write {2 * GIB - 4096} 4k")
