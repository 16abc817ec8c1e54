"""The controller removes a data file only when no row, upload, download or standby needs it."""

import os
import time
import uuid
from contextlib import closing
from types import SimpleNamespace

import pytest

from nova0.controller.data_files import audit, pins
from nova0.controller.db.backends import factory
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.image import cache, storage
from nova0.controller.replication.standby_files import StandbyFiles
from nova0.controller.s3 import files


@pytest.fixture
def store(tmp_path):
    with closing(factory.open_store(tmp_path / "store.sqlite")) as opened:
        yield opened


def received(state_dir):
    return files.received(state_dir, files.Content(pieces=[b"data"], length=4), algorithm="", encrypted=False)


def committed(store, state_dir):
    with received(state_dir) as row:
        store.write(lambda: type(row).create(**row.__data__))
    return row, files.path(state_dir, row.id)


def image_file(state_dir, ending=""):
    storage.make_folder(state_dir)
    (path := storage.folder(state_dir) / f"{uuid.uuid4()}{ending}").write_bytes(b"data")
    return path


def leave_marker(state_dir, row):
    (marker := state_dir / files.DIRECTORY / "incoming" / row.id).touch()
    os.utime(marker, (time.time() - 60,) * 2)


def test_the_sweep_spares_an_object_that_is_committed_or_being_committed(store, tmp_path):
    row, path = committed(store, tmp_path)
    leave_marker(tmp_path, row)  # A crash came between the commit and the removal of the marker.
    with received(tmp_path) as pending:
        leave_marker(tmp_path, pending)
        files.sweep(store, tmp_path)
    assert path.exists() and files.path(tmp_path, pending.id).exists()
    leave_marker(tmp_path, pending)
    files.sweep(store, tmp_path)
    assert not files.path(tmp_path, pending.id).exists()


@pytest.mark.parametrize("reader", ["download", "backup"])
def test_a_deleted_object_stays_on_disk_while_it_is_read(store, tmp_path, reader):
    row, path = committed(store, tmp_path)
    with closing(files.Reader(tmp_path, [row])) if reader == "download" else files.retained(tmp_path):
        files.remove(store, tmp_path, store.write(lambda: files.release(row.data_id)))
        assert path.exists()
    files.sweep(store, tmp_path)
    assert not path.exists()


def test_a_file_with_a_row_or_an_upload_is_not_unreferenced(store, tmp_path):
    committed(store, tmp_path)
    known, uploading, stray = (image_file(tmp_path) for _ in range(3))
    store.write(lambda: ImageRow.create(id=known.name, status="active"))
    uploading.with_suffix(".lock").touch()
    with received(tmp_path), closing(factory.connect(tmp_path / "store.sqlite")) as connection:
        assert list(audit.unreferenced(connection, tmp_path)) == [f"images/{stray.name}"]


def test_a_file_that_is_deleted_during_a_snapshot_can_still_be_copied(tmp_path):
    path = image_file(tmp_path)
    pins.begin(tmp_path)
    pins.unlink(path, path.parent)
    assert [(tmp_path / one).read_bytes() for one in pins.seal(tmp_path, [f"images/{path.name}"]).values()] == [b"data"]


def test_the_standby_keeps_the_files_of_its_copy_and_those_that_the_controller_has(tmp_path):
    newer, in_copy, unused = f"images/{image_file(tmp_path).name}", f"images/{uuid.uuid4()}", f"images/{uuid.uuid4()}"
    removed, theirs = [], dict.fromkeys((newer, in_copy, unused), 0)
    remote = SimpleNamespace(list_files=lambda _: theirs, remove_files=removed.extend)
    standby = StandbyFiles(SimpleNamespace(root=tmp_path), "lab2", remote)
    standby.refresh()
    pins.begin(tmp_path)
    standby.pin({in_copy})
    standby.remove_unused()
    assert removed == [unused]


def test_a_full_cache_gives_up_neither_an_images_own_file_nor_a_copy_in_use(tmp_path):
    own, used, idle = image_file(tmp_path), image_file(tmp_path, ".cached"), image_file(tmp_path, ".cached")
    for path in (own, idle):
        os.utime(path, (time.time() - cache.IN_USE_S - 1,) * 2)
    cache.trim(tmp_path, more=1 << 50)
    assert set(own.parent.iterdir()) == {own, used}
