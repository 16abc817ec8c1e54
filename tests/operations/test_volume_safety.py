"""Volumes and backups keep their data when a host leaves, a store is restored, or a volume is read-only."""

import pytest

from nova0.controller.compute.hosts import departure
from nova0.controller.db.image_tables import ImageRemovalRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.hosts import retry
from nova0.controller.image import storage
from nova0.controller.volume.backups import kept
from nova0.controller.volume.tables import VolumeBackupRow, VolumeRow
from nova0.host.operations import delete
from nova0.mesh.errors import Busy
from tests.operations.test_boot_from_volume import backed, mapping, volumes_of
from tests.operations.test_server_volumes import attach, cinder
from tests.operations.test_volume_backups import back_up, listed, nothing_stays  # noqa: F401 - a fixture
from tests.operations.test_volume_migration import act, migrate, one_place, refused, snapshot
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until


def volume_and_other_host(world, **wanted):
    volume = world.new_volume(**wanted)
    return volume, min(set(HOSTS) - {one_place(world, volume)})


def soft_delete(world, option, server):
    option("reclaim_instance_interval", 600)
    assert world.ask(server, "delete", "DELETE", "").status == 204
    world.wait_idle()


def leave(world, host, server):
    departure.leave(world.machines[CONTROLLER].context, host)
    delete.remove(world.machines[host].guests, server)
    world.machines[host].resources.report()
    world.wait_idle()


def test_neither_host_of_a_volume_migration_can_leave(world, monkeypatch):
    monkeypatch.setattr(retry.DELETION, "pause_s", 0.02)
    volume, target = volume_and_other_host(world)
    source, context = one_place(world, volume), world.machines[CONTROLLER].context
    with world.held("drop_copy") as reached:
        migrate(world, volume, target)
        reached()
        for host in (source, target):
            with pytest.raises(Busy, match=volume):
                departure.leave(context, host)
        world.cut.add(target)  # A host stops its agents before it leaves.
    wait_until(lambda: world.volume(volume)["migration_status"] == "success", world.unfinished)
    with pytest.raises(Busy, match=volume):
        departure.leave(context, target)
    world.heal()
    world.wait_idle()
    assert (one_place(world, volume), world.volume(volume)["status"]) == (target, "available")


def test_a_soft_deleted_server_with_a_root_volume_is_restored_after_its_host_left(world, option):
    root, host = volume_and_other_host(world, imageRef=world.image)
    disk = mapping("volume", root, boot_index=0, delete_on_termination=True)
    server = world.boot(imageRef="", host=host, block_device_mapping_v2=[disk])
    soft_delete(world, option, server)
    leave(world, host, server)
    assert world.do(server, "restore")["status"] == "SHELVED_OFFLOADED"
    assert (world.do(server, "unshelve")["status"], volumes_of(world, server)) == ("ACTIVE", [root])


def test_the_data_volume_of_a_soft_deleted_server_outlives_the_servers_host(world, option):
    volume, host = volume_and_other_host(world)
    server = world.boot(host=host)
    attach(world, server, volume, delete_on_termination=True)
    soft_delete(world, option, server)
    leave(world, host, server)
    assert (world.show(server)["status"], world.volume(volume)["status"]) == ("gone", "available")


def test_a_shelved_server_with_a_root_volume_is_deleted_softly(world, option):
    server = backed(world)
    world.do(server, "shelve")
    soft_delete(world, option, server)
    assert world.do(server, "restore")["status"] == "SHELVED_OFFLOADED"


@pytest.mark.parametrize("how", ["revert", "reimage", "restore"])
def test_a_read_only_volume_is_not_overwritten(world, how):
    volume = world.new_volume()
    earlier, backup = snapshot(world, volume), back_up(world, volume)
    world.wait_idle()
    overwrite = {
        "revert": lambda: act(world, volume, "revert", snapshot_id=earlier),
        "reimage": lambda: act(world, volume, "os-reimage", image_id=world.image),
        "restore": lambda: cinder(world, "POST", f"/backups/{backup}/restore", {"restore": {"volume_id": volume}}),
    }[how]
    act(world, volume, "os-update_readonly_flag", readonly=True)
    answer = overwrite()
    world.wait_idle()
    refused(answer, "read-only")
    act(world, volume, "os-update_readonly_flag", readonly=False)
    assert overwrite().status_code == 202
    world.wait_idle()


@pytest.mark.parametrize("damaged", [False, True])
def test_a_store_saved_during_a_backups_upload_does_not_delete_that_backup(world, monkeypatch, damaged):
    volume, saved, put = world.new_volume(), [], kept.Shelf.put

    def save_before_recording(shelf, store, name, files, record):
        def rows():
            tables = (VolumeRow, VolumeBackupRow, ImageRemovalRow)
            return [*OperationRow.where("finished_at IS NULL"), *(row for table in tables for row in table.select())]

        put(shelf, store, name, files, lambda: (saved.extend(store.read(rows)), record()))

    def restore():
        for row in saved:
            (type(row).create if isinstance(row, ImageRemovalRow) else type(row).put)(**row.__data__)

    monkeypatch.setattr(kept.Shelf, "put", save_before_recording)
    backup = back_up(world, volume)
    world.wait_idle()
    files = [storage.path(world.controller_dir, name) for name in kept.names(backup)]
    if damaged:
        files[2].write_text("{}")
    contents = [file.read_bytes() for file in files]
    world.kill(CONTROLLER)
    world.store.write(restore)
    world.heal()
    world.wait_idle()
    wait_until(lambda: not world.store.read(ImageRemovalRow.select().exists))
    assert [file.read_bytes() for file in files] == contents
    assert [one["status"] for one in listed(world, "backups")] == ["error" if damaged else "available"]
    if damaged:
        for file in files:
            file.unlink()
    else:
        restored = cinder(world, "POST", f"/backups/{backup}/restore", {"restore": {}}).json()["restore"]
        world.wait_idle()
        assert world.volume(restored["volume_id"])["status"] == "available"


def test_a_deleted_server_takes_along_only_the_marked_volumes_that_have_no_snapshot(world):
    server, (marked, plain, with_snapshot) = world.boot(), (world.new_volume() for _ in range(3))
    assert world.request("POST", "/volume/v3/snapshots", {"snapshot": {"volume_id": with_snapshot}}).ok
    for volume in (marked, plain, with_snapshot):
        attach(world, server, volume, delete_on_termination=volume != plain)
    world.do(server, "forceDelete")
    world.wait_idle()
    assert set(world.sql("SELECT id, status FROM volume")) == {(plain, "available"), (with_snapshot, "available")}
