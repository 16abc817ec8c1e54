"""The backup repository stores, verifies and prunes blocks."""

import gzip
import hashlib
import json
import random
import shutil
import time
import uuid

import pytest

from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.objects.backup import CapturedDisk, Extent, SavedVolume
from nova0.objects.backup_plan import Settings
from nova0.objects.volume import Volume, VolumeLabel
from nova0.processes.backups import disk_files
from nova0.processes.backups.client import Capture, Client
from nova0.repository import maintenance, recovery_key
from nova0.repository.manifest import Blob, Manifest, VolumeBackup
from nova0.repository.repository import BLOCK_BYTES, Damaged, Repository

ID, KEY = str(uuid.uuid4()), recovery_key.new()
SAVED = SavedVolume(volume=Volume(id=ID, generation=1, backend="b", size_gb=1), label=VolumeLabel(id=ID), host="h")


@pytest.fixture(params=["plain", "encrypted"])
def repository(request, tmp_path):
    return Repository.create(tmp_path / "backups", "cluster", KEY if request.param == "encrypted" else "")


def add(repository, data, made_at=1):
    """Add a backup of the volume, or with None one that has failed to save it."""
    manifest = Manifest(made_at=made_at, controller=Blob(0, {}), failed={} if data else {ID: "its host is down"})
    if data:
        disk = repository.write(len(data), [Extent(0, len(data), data)])
        manifest.volumes[ID] = VolumeBackup(saved=SAVED, disk=disk, bitmap="")
    return repository.add(manifest)


def test_increments_give_the_same_disk_as_the_writes(repository, tmp_path):
    rng, size = random.Random(1), 3 * BLOCK_BYTES + 512
    expected, blob = bytearray(size), None
    for count in (12, 2, 6, 2, 2, 8):
        cuts, extents = sorted(rng.sample(range(size), count)), []
        for start, end in zip(cuts[::2], cuts[1::2], strict=True):
            extents.append(Extent(start, end - start, rng.choice([b"", rng.randbytes(1)]) * (end - start)))
            expected[start:end] = extents[-1].data or bytes(end - start)
        blob = repository.write(size, extents, blob)
        disk_files.write(tmp_path / "disk", size, repository.extents(blob))
        assert (tmp_path / "disk").read_bytes() == expected
    assert repository.write(size, [Extent(0, size, b"")], blob).blocks == {}


def test_pruning_keeps_shared_blocks_and_the_last_copy_of_what_failed_later(repository):
    names = [add(repository, data, made_at=1e9 - 1e6 * n) for n, data in enumerate([b"a", b"b", b"b", None, None])]
    pruned, freed = maintenance.prune(repository, 1)
    assert (repository.names(), len(pruned)) == ([names[4], names[2]], 3) and freed > 0
    assert maintenance.verify(repository, Progress(quiet=True)) == []
    assert len(list(repository.path.glob("blocks/*/*"))) == 1


@pytest.mark.parametrize(
    "damage", [lambda data: data[:-30], lambda data: b"", lambda data: data[:40] + b"xx" + data[42:]]
)
def test_a_damaged_block_is_reported_stops_pruning_and_is_replaced_by_the_next_backup(repository, damage):
    name = add(repository, b"data")
    [block] = repository.path.glob("blocks/*/*")
    block.write_bytes(damage(block.read_bytes()))
    with pytest.raises(Damaged):
        list(repository.extents(repository.manifest(name).volumes[ID].disk))
    [problem] = maintenance.verify(repository, Progress(quiet=True))
    assert name in problem and ID in problem
    with pytest.raises(Damaged):
        maintenance.prune(repository, 1)
    add(repository, b"data")
    assert maintenance.verify(repository, Progress(quiet=True)) == []


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"text",
        gzip.compress(b'{"made_at": 1, "controller": {"size": 1, "blocks": {"0": "../../x"}}}'),
        gzip.compress(
            b'{"made_at": 1, "controller": {"size": 0, "blocks": {}}, "images": {"../x": {"size": 0, "blocks": {}}}}'
        ),
    ],
    ids=["empty", "text", "block-path", "image-path"],
)
def test_an_invalid_manifest_is_refused_and_its_blocks_are_not_pruned(repository, content):
    (repository.path / repository.manifest_file(add(repository, b"a"))).write_bytes(content)
    add(repository, b"b")
    with pytest.raises(Damaged, match="000001"):
        maintenance.prune(repository, 1)
    assert len(list(repository.path.glob("blocks/*/*"))) == 2


def test_a_plan_keeps_an_intact_backup_beside_a_damaged_one_which_can_be_removed(repository):
    settings = Settings(keep_daily=0, keep_weekly=0, keep_monthly=0)
    names = [add(repository, data) for data in (b"a", b"b", b"c")]
    (repository.path / block_of(repository, names[2])).unlink()
    assert maintenance.rotate(repository, settings) == ([names[0]], [])
    (repository.path / repository.manifest_file(names[2])).write_bytes(b"x")
    assert maintenance.remove(repository, names[2]) == 0
    assert (repository.names(), maintenance.verify(repository, Progress(quiet=True))) == ([names[1]], [])


@pytest.mark.parametrize(
    ("recorded", "kept"), [(None, [2, 0]), ([1], [2, 1]), ([], [2])], ids=["0.4.0", "listed", "none"]
)
def test_a_plan_leaves_alone_the_backups_from_before_it_but_an_explicit_prune_does_not(repository, recorded, kept):
    names = [add(repository, b"a", made_at) for made_at in (100, 300, 400)]
    existing = None if recorded is None else tuple(names[one] for one in recorded)
    maintenance.rotate(repository, Settings(existing_backups=existing), plan_created_at=200)
    assert repository.names() == [names[one] for one in kept]
    newest = [add(repository, b"a", time.time()) for _ in range(2)][-1]
    maintenance.prune(repository, 1)
    assert repository.names() == [newest]


def test_a_damaged_copy_is_not_the_last_copy_of_what_failed_later(repository):
    names = [add(repository, data) for data in (b"a", b"b", None)]
    (repository.path / block_of(repository, names[1])).unlink()
    maintenance.rotate(repository, Settings())
    assert names[0] in repository.names()


def test_blocks_stay_while_another_machine_completes_a_backup(repository, monkeypatch):
    other = Repository(repository.path, repository.key)
    manifest = Manifest(made_at=1, controller=other.write(1, [Extent(0, 1, b"a")]))
    monkeypatch.setattr(repository, "delete_backups", lambda _: other.add(manifest))
    with pytest.raises(Failure, match="another machine"):
        maintenance.delete_unused_blocks(repository)
    assert Repository(repository.path, repository.key).has_all([manifest.controller])


def test_a_backup_is_not_completed_without_its_blocks_or_its_disk(repository, tmp_path):
    manifest = Manifest(made_at=1, controller=repository.write(1, [Extent(0, 1, b"a")]))
    assert maintenance.delete_unused_blocks(repository) > 0
    with pytest.raises(Damaged, match="disappeared"):
        repository.add(manifest)
    repository.path.rename(tmp_path / "unmounted")
    with pytest.raises(OSError, match="mount its disk"):
        add(repository, b"a")
    assert not repository.path.exists()


def block_of(repository, name):
    [id] = repository.manifest(name).volumes[ID].disk.blocks.values()
    return f"blocks/{id[:2]}/{id}"


def test_an_encrypted_repository_reveals_neither_data_nor_hashes(tmp_path):
    data = random.Random(1).randbytes(BLOCK_BYTES)
    first, second = both = [Repository.create(tmp_path / name, "cluster", KEY) for name in "ab"]
    blocks = [block_of(one, add(one, data)) for one in both]
    stored = b"".join(file.name.encode() + file.read_bytes() for file in first.path.rglob("*") if file.is_file())
    for secret in (data[1000:1016], hashlib.sha256(data).hexdigest().encode(), ID.encode(), recovery_key.secret(KEY)):
        assert secret not in stored
    assert blocks[0] != blocks[1]
    [name] = (reopened := Repository(second.path, KEY)).names()
    assert [one.data for one in reopened.extents(reopened.manifest(name).volumes[ID].disk)] == [data]


def test_an_encrypted_repository_refuses_exchanged_files_another_key_and_a_changed_marker(tmp_path):
    repository = Repository.create(root := tmp_path / "backups", "cluster", KEY)
    names = [add(repository, data) for data in (b"a", b"b")]
    shutil.copy(*(root / block_of(repository, name) for name in names))
    with pytest.raises(Damaged):
        list(repository.extents(repository.manifest(names[1]).volumes[ID].disk))
    shutil.copy(*(root / repository.manifest_file(name) for name in names))
    with pytest.raises(Damaged, match="authentication"):
        repository.manifest(names[1])
    marker = json.loads((root / "repository.json").read_text())
    (root / "repository.json").write_text(json.dumps(marker | {"cluster": "other"}))
    assert Repository(root, KEY).marker.cluster == "cluster"  # The key authenticates a copy of the marker.
    for copy in root.glob("backups/*.marker"):
        copy.unlink()
    cases = [({}, "", "give its recovery key"), ({}, recovery_key.new(), "does not open")]
    for change, key, reason in [
        *cases,
        ({"cluster": "other"}, KEY, "does not open"),
        ({"format": 1}, KEY, "not encrypted"),
    ]:
        (root / "repository.json").write_text(json.dumps(marker | change))
        with pytest.raises(Failure, match=reason):
            Repository(root, key)


def test_a_block_that_links_to_a_secret_is_not_copied_into_the_repository(repository, tmp_path):
    (secret := tmp_path / "secret").write_bytes(b"the cluster's key")
    (block := repository.path / block_of(repository, add(repository, b"a"))).unlink()
    block.symlink_to(secret)
    assert maintenance.verify(repository, Progress(quiet=True))
    assert [file.is_symlink() for file in block.parent.iterdir()] == [True]


def test_foreign_directories_and_concurrent_writers_are_refused(repository, tmp_path):
    for path, cluster, reason in ((tmp_path, "cluster", "other files"), (repository.path, "other", "another cloud")):
        with pytest.raises(Failure, match=reason):
            Repository.create(path, cluster, repository.key)
    with repository.locked(), pytest.raises(Failure, match="another backup"):
        maintenance.prune(Repository(repository.path, repository.key), 1)


@pytest.mark.parametrize(
    ("extents", "end"),
    [([], 0), ([], 11), ([[0, 2, b"x"]], 10), ([[4, 1, b"x"], [0, 1, b"x"]], 10), ([[9, 5, b""]], 10)],
)
def test_invalid_extents_of_a_host_are_refused(extents, end):
    class Node:
        def ask(self, *_, **__):
            return {"extents": extents, "end": end}

    disk = CapturedDisk(size=10, disk_format="raw", incremental=False)
    with pytest.raises(Failure, match="lab1 has sent invalid"):
        list(Capture(Client(Node()), "lab1").extents("vda", disk, print))
