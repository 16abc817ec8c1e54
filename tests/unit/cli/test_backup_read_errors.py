"""A read error on one file of a repository is damage to that file, and a destination that fails is no damage."""

import errno
import io
import os
import random
import shutil
import subprocess
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from nova0.agents.backup_files import BackupFiles
from nova0.agents.backups import BackupsAgent

from nova0.cli.output import Progress
from nova0.objects.backup import Extent
from nova0.objects.backup_plan import S3Login
from nova0.processes.backups import restoring
from nova0.repository import maintenance
from nova0.repository.directory import Directory
from nova0.repository.repository import Damaged, Repository
from nova0.repository.s3_storage import S3Storage
from nova0.repository.storage import HostStorage
from tests.unit.cli.test_backup_repository import ID, add, block_of


class Relay:
    """Passes the calls of a command to a host, as the controller does."""

    def __init__(self):
        self._agent = BackupsAgent(None, {"lab2": BackupFiles(is_host=True)}.get)

    def ask(self, method, **arguments):
        return getattr(self._agent, method.removeprefix("backups."))(**arguments)


@pytest.fixture(params=["directory", "host"])
def repository(request, tmp_path):
    place = Directory(tmp_path) if request.param == "directory" else HostStorage(Relay(), "lab2", str(tmp_path))
    return Repository.create(place, "cluster")


def fail_reads(monkeypatch, fails, number=errno.EIO):
    """Make the reads of the files that `fails` selects by name raise an OSError."""

    def read(self, name, *more):
        if fails(name):
            raise OSError(number, os.strerror(number))
        return real(self, name, *more)

    real = Directory.read
    monkeypatch.setattr(Directory, "read", read)


def verify(repository):
    return maintenance.verify(repository, Progress(quiet=True))


def renamed(directory):
    return [str(one.relative_to(directory)).removesuffix(".damaged") for one in directory.rglob("*.damaged")]


@pytest.mark.root
def test_a_flipped_bit_on_btrfs_is_found_and_the_next_backup_replaces_the_block(tmp_path):
    if "btrfs" not in Path("/proc/filesystems").read_text() or not shutil.which("mkfs.btrfs"):
        pytest.skip("this needs btrfs in the kernel, and mkfs.btrfs")
    image, disk, data = tmp_path / "image", tmp_path / "disk", random.Random(1).randbytes(1 << 20)
    disk.mkdir()
    image.touch()
    os.truncate(image, 32 << 20)
    subprocess.run(["mkfs.btrfs", "-q", "--mixed", "-d", "single", "-m", "single", image], check=True)
    subprocess.run(["mount", "-o", "loop", image, disk], check=True)
    try:
        repository = Repository.create(disk / "backups", "cluster")
        name, _ = add(repository, data), add(repository, b"other")
        block = repository.path / block_of(repository, name)
        sample = block.read_bytes()[8192:8256]
        subprocess.run(["sync", "--file-system", disk], check=True)
        with image.open("r+b") as file:
            file.seek(file.read().index(sample))
            file.write(bytes([sample[0] ^ 1]))
        with block.open("rb") as file:  # An unmount would keep the cache if another namespace had copied the mount.
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with pytest.raises(OSError, match="Input/output error"):
            block.read_bytes()

        assert verify(repository) == [f"{name}: volume {ID}: 1 of 1 blocks are missing or damaged"]
        add(repository, data)
        assert verify(repository) == []
        assert [one.data for one in repository.extents(repository.manifest(name).volumes[ID].disk)] == [data]
    finally:
        subprocess.run(["umount", disk], check=False)


def test_an_unreadable_file_is_damage_in_every_reader(repository, tmp_path, monkeypatch):
    first, second, third = (add(repository, data) for data in (b"a", b"b", b"c"))
    block, disk = block_of(repository, first), repository.manifest(first).volumes[ID].disk
    fail_reads(monkeypatch, lambda name: name in (block, repository.manifest_file(third)))
    with pytest.raises(Damaged, match=f"{block}.*Input/output error"):
        list(repository.extents(disk))
    for read in (lambda: restoring.locate(repository, None, "volume", ID), lambda: maintenance.prune(repository, 1)):
        with pytest.raises(Damaged, match=f"Input/output error.*backup rm .* {third}"):
            read()
    assert [(first in one, second in one, third in one) for one in verify(repository)] == [
        (False, False, True),
        (True, False, False),
    ]
    assert renamed(tmp_path) == [block] and not repository.has_all([disk])


def test_an_increment_sets_aside_the_unreadable_block_that_it_needs(repository, tmp_path, monkeypatch):
    name = add(repository, b"ab")
    block, disk = block_of(repository, name), repository.manifest(name).volumes[ID].disk
    fail_reads(monkeypatch, block.__eq__)
    with pytest.raises(Damaged):
        repository.write(2, [Extent(1, 1, b"c")], disk)
    assert renamed(tmp_path) == [block]


def test_an_error_that_passes_is_no_damage(repository, tmp_path, monkeypatch):
    failures = {block_of(repository, add(repository, b"a")): True}
    fail_reads(monkeypatch, lambda name: failures.pop(name, False))
    assert (verify(repository), failures, renamed(tmp_path)) == ([], {}, [])


@pytest.mark.parametrize("fault", ["dead", "unmounted", "forbidden"])
def test_a_destination_that_fails_as_a_whole_has_no_block_renamed(repository, tmp_path, monkeypatch, fault):
    add(repository, b"a")
    if fault == "dead":
        fail_reads(monkeypatch, lambda name: not name.startswith("backups/"))
    elif fault == "forbidden":
        fail_reads(monkeypatch, lambda name: name.startswith("blocks/"), errno.EACCES)
    else:
        real = Directory.read
        monkeypatch.setattr(Directory, "read", lambda *words: real(*words) if "backups/" in words[1] else None)
    reason = {"dead": "repository.json cannot be read", "unmounted": "mount its disk", "forbidden": "denied"}[fault]
    with pytest.raises(OSError, match=reason):
        verify(repository)
    assert renamed(tmp_path) == []


def test_a_dead_disk_whose_small_files_are_cached_has_no_block_renamed(repository, tmp_path, monkeypatch):
    monkeypatch.setattr(maintenance, "FEW_BLOCKS", 2)
    for data in (b"a", b"b", b"c"):
        add(repository, data)
    fail_reads(monkeypatch, lambda name: name.startswith("blocks/"))
    with pytest.raises(OSError, match="3 of the 3 blocks"):
        verify(repository)
    assert renamed(tmp_path) == []


@pytest.mark.parametrize("code", ["InternalError", "InvalidObjectState"])
def test_an_object_is_removed_if_its_server_fails_to_read_it_but_not_if_it_is_archived(tmp_path, code):
    class Server:
        def get_object(self, Bucket, Key):
            if Key == block:
                raise ClientError({"Error": {"Code": code}}, "GetObject")
            return {"Body": io.BytesIO((tmp_path / Key).read_bytes())}

        def copy_object(self, Bucket, Key, CopySource):
            self.get_object(**CopySource)

        def put_object(self, Bucket, Key, Body, ContentMD5):
            (tmp_path / Key).write_bytes(Body)

        def delete_object(self, Bucket, Key):
            (tmp_path / Key).unlink()

    local = Repository.create(tmp_path, "cluster")
    block = block_of(local, add(local, b"a"))
    storage = S3Storage("http://127.0.0.1:0", "bucket", "", S3Login(access_key="a", secret_key="b"))
    storage._client, storage.sizes = Server(), local.storage.sizes
    if code == "InternalError":
        assert len(verify(Repository(storage))) == 1 and not (tmp_path / block).exists()
    else:
        with pytest.raises(OSError, match=code):
            verify(Repository(storage))
        assert (tmp_path / block).exists()
