"""A host's cleanups remove only what no guest and no operation needs."""

import os
import time

import msgspec
import pytest

from nova0.host.operations import adopt, disks
from nova0.host.virt.lxc.disks import SharedImage
from nova0.host.virt.lxc.images import MAX_UNUSED_S, ImageCache
from nova0.objects.errors import Stale
from nova0.objects.network.topology import in_piece
from nova0.system import clock
from tests.unit.host.lab import a_view, an_instance

DISK = "0123456789abcdef"


def aged(path, seconds):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
    os.utime(path, (time.time() - seconds,) * 2)
    return path


def prepared(lab, **attributes):
    instance = an_instance(**attributes)
    lab.compute().prepare(instance, [in_piece(a_view(instance))])
    return instance


def test_an_old_tombstone_does_not_delete_a_server_that_has_come_back(lab):
    guests, first = lab.host().guests, prepared(lab)
    lab.compute().delete(first.uuid, 2)
    prepared(lab, uuid=first.uuid, generation=3)
    adopt.finish_deletes(guests)
    adopt._finish_delete(guests, first.uuid)  # The server may also come back while this waits for its lock.
    assert lab.compute().inventory()["guests"] == [first.uuid]


def test_a_late_call_does_not_remove_the_root_disk_of_a_later_operation(lab):
    guests, instance = lab.host().guests, prepared(lab, generation=2 * disks.STRIDE, disk=DISK)
    root = aged(guests.disk(instance.uuid, DISK), 0)
    with pytest.raises(Stale, match="root disk"):
        disks.drop(guests, instance.uuid, disks.STRIDE, DISK)
    assert root.exists()


def test_a_copy_of_a_disk_is_removed_only_when_it_is_old_and_idle(lab, monkeypatch):
    guests, old_s = lab.host().guests, disks.ABANDONED_AFTER_S + 1
    uuids = [an_instance(number).uuid for number in (1, 2, 3)]
    old, busy, new = (guests.transfers / f"{uuid}-{DISK}" for uuid in uuids)
    for path, age_s in ((old, old_s), (busy, old_s), (new, 0)):
        aged(path, age_s)
    disks.drop_abandoned_transfers(guests)
    assert old.exists()  # The clock may be wrong, so the host waits for an hour.
    with monkeypatch.context() as patch, guests.locks.hold(uuids[1]):
        patch.setattr(clock, "ticks", lambda later=clock.ticks() + 3601: later)
        disks.drop_abandoned_transfers(guests)
    assert set(guests.transfers.iterdir()) == {busy, new}


def test_an_unpacked_image_stays_while_a_container_has_a_link_to_it(tmp_path):
    (directory := tmp_path / "images").mkdir()
    for label in ("used", "unused"):
        image = SharedImage(label, 0, 0, [])
        (directory / f"{label}.json").write_bytes(msgspec.json.encode(image))
        for path in (directory / f"{label}.json", image.file(directory)):
            aged(path, MAX_UNUSED_S + 1)
    os.link(SharedImage("used", 0, 0, []).file(directory), tmp_path / "container")
    for _ in range(2):
        ImageCache(directory).clean()
    assert [path.stem for path in directory.iterdir()] == ["used", "used"]
