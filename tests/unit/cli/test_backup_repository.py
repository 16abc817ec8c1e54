"""The backup repository stores, verifies and prunes blocks."""

import gzip
import random
import uuid

import pytest

from nova0.cli.backups import disk_files, maintenance
from nova0.cli.backups.client import Capture, Client
from nova0.cli.backups.repository import BLOCK_BYTES, Blob, Damaged, Manifest, Repository, VolumeBackup
from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.objects.backup import CapturedDisk, Extent, SavedVolume
from nova0.objects.volume import Volume, VolumeLabel

ID = str(uuid.uuid4())
SAVED = SavedVolume(volume=Volume(id=ID, generation=1, backend="b", size_gb=1), label=VolumeLabel(id=ID), host="h")


@pytest.fixture
def repository(tmp_path):
    return Repository.create(tmp_path / "backups", "cluster")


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
    repository.manifest_path(add(repository, b"a")).write_bytes(content)
    add(repository, b"b")
    with pytest.raises(Damaged, match="000001"):
        maintenance.prune(repository, 1)
    assert len(list(repository.path.glob("blocks/*/*"))) == 2


def test_foreign_directories_and_concurrent_writers_are_refused(repository, tmp_path):
    for path, cluster, reason in ((tmp_path, "cluster", "other files"), (repository.path, "other", "another cloud")):
        with pytest.raises(Failure, match=reason):
            Repository.create(path, cluster)
    with repository.locked(), pytest.raises(Failure, match="another backup"):
        maintenance.prune(repository, 1)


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
