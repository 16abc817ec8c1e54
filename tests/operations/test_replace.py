"""`nova0 restore --replace` changes all disks of a server or none. The disks are simulated."""

import pytest

from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.controller.data_files import staging
from nova0.host.virt.fake import FakeDriver
from nova0.mesh.errors import UnknownMethod
from nova0.objects.backup import Item
from nova0.objects.errors import DriverError, VolumeError
from nova0.processes.backups import restore_space, restoring
from nova0.processes.backups.exporting import Export
from nova0.repository.repository import block_name
from nova0.system import free_space
from tests.operations import checker
from tests.operations.recovery import client
from tests.operations.test_crash_matrix import VICTIMS
from tests.operations.test_disk_restore import back_up
from tests.operations.test_disk_restore import pytestmark as pytestmark
from tests.operations.test_disk_restore import repository as repository
from tests.operations.test_server_snapshots import disk
from tests.operations.test_server_volumes import attach
from tests.operations.world import CONTROLLER
from tests.waiting import wait_until


@pytest.fixture
def server(world, repository):
    server = world.boot()
    for _ in range(2):
        attach(world, server, world.new_volume())
    back_up(world, repository)
    return server


def replace(world, repository, server):
    world.history.clear()
    run = restoring.DiskRestore(client(world), repository, world.controller_dir, Progress(quiet=True))
    run.one(None, "server", server, confirm=print)
    world.wait_idle()
    return run.results[0]["error"]


@pytest.mark.parametrize("rollback_fails", [False, True])
def test_a_failed_volume_returns_everything_to_the_old_data(world, repository, server, rollback_fails):
    def on_point(moment, what, host):
        calls.extend([what] * (moment == "before"))
        if (what == "restore" and moment == "before" and calls.count(what) == 2) or (
            what == "revert" and rollback_fails
        ):
            raise VolumeError("the pool has failed")

    disk(world, server).write_text("newer")
    calls, world.on_point = [], on_point
    assert "could not be restored" in replace(world, repository, server)
    assert disk(world, server).read_text() == "newer" and calls.count("revert") == 2
    assert world.show(server)["status"] == ("ERROR" if rollback_fails else "ACTIVE")
    assert len(world.sql("SELECT id FROM volume_snapshot")) == 2 * rollback_fails
    world.stop_watching()
    if rollback_fails:
        assert "volume set --state in-use" in world.show(server)["fault"]["message"]
        for (id,) in world.sql("SELECT id FROM volume"):
            assert world.request(
                "POST", f"/volume/v3/volumes/{id}/action", {"os-reset_status": {"status": "in-use"}}
            ).ok
    assert replace(world, repository, server) is None and disk(world, server).read_text() != "newer"


@pytest.mark.once
@pytest.mark.parametrize("step", [17, pytest.param(1, marks=pytest.mark.full)])
def test_a_replacement_survives_a_crash_at_any_point(world, repository, server, step):
    def run(at=None, controller=True):
        def on_point(moment, what, host):
            points.append(moment)
            if len(points) - 1 == at:
                world.crash(CONTROLLER if controller else host, True)

        disk(world, server).write_text("damaged")
        wait_until(lambda: not world.machines[CONTROLLER].engine._pool)
        points, world.on_point = [], on_point
        error = replace(world, repository, server)
        world.stop_watching()
        world.heal()
        assert error is None and world.show(server)["status"] == "ACTIVE", at
        checker.settle(world)  # It verifies the disk's content.
        assert not world.sql("SELECT id FROM volume_snapshot")
        return points

    for at, moment in list(enumerate(run()))[::step]:
        for controller in {controller for controller, _ in VICTIMS[moment]}:
            run(at, controller)


def test_a_server_is_excluded_from_backups_by_a_property(world, repository):
    world.boot(metadata={"nova0:backup": "false"})
    manifest = back_up(world, repository)
    assert not manifest.servers and not manifest.failed


@pytest.mark.parametrize("kind", ["server", "volume"])
def test_a_name_that_has_passed_to_another_resource_changes_nothing(world, repository, kind):
    def rename(id, name):
        path = "/v2.1/servers" if kind == "server" else "/volume/v3/volumes"
        assert world.request("PUT", f"{path}/{id}", {kind: {"name": name}}).ok

    def restore(name):
        world.history.clear()
        run = restoring.DiskRestore(client(world), repository, world.controller_dir, Progress(quiet=True))
        run.one(None, kind, name, confirm=print if kind == "server" else None)
        world.wait_idle()
        return [(one["id"], one["name"], one["error"]) for one in run.results]

    old, new = ((world.boot if kind == "server" else world.new_volume)(name=name) for name in ("site", "site-new"))
    back_up(world, repository)
    rename(old, "archive")
    rename(new, "site")
    operations = world.sql("SELECT id FROM operation")
    with pytest.raises(Failure, match=f"{old}, which is now named archive; in the cloud, site is {new}"):
        restore("site")
    assert world.sql("SELECT id FROM operation") == operations
    if kind == "volume":
        return
    assert restore(new) == [(new, "site", None)] and restore("archive") == [(old, "archive", None)]
    export = Export(kind, "site", "vda", repository.path.with_name("site.raw"), "raw", Progress(quiet=True))
    export.from_backup(repository, None, client(world).ask("recovery.items", list[Item]))
    assert new in export.notes[0] and f"The file has the data of {old}" in export.notes[0]
    world.do(old, "forceDelete")
    with pytest.raises(Failure, match=f"{old}, which no longer exists"):
        restore("site")
    rename(new, "site-new")  # The checker finds a server's data by its first name.


def test_a_block_that_turns_out_damaged_leaves_the_old_data_and_is_named(world, repository, server):
    [id] = repository.manifest(repository.names()[0]).servers[server].disks["vda"].blocks.values()
    (repository.path / block_name(id)).write_bytes(b"flipped")
    before = disk(world, server)
    assert f"{id} is missing or damaged" in replace(world, repository, server)
    assert (disk(world, server), world.show(server)["status"]) == (before, "ACTIVE")
    (repository.path / block_name(id)).unlink()
    with repository.reading():
        assert "blocks of these disks are missing" in replace(world, repository, server) and not world.history


def test_a_restore_stores_no_copy_on_the_controller_unless_a_host_is_too_old(world, repository, server):
    def on_point(moment, what, host):
        if moment == "before" and what in ("restore", "restore_disk", "take_copy", "receive_disk"):
            files[what] = any(
                one.is_file() and not one.suffix for one in staging.directory(world.controller_dir).iterdir()
            )
            if is_old and what.startswith("restore"):
                raise UnknownMethod(f"{host} has no method {what}")

    world.on_point = on_point
    for is_old in (False, True):
        files = {}
        disk(world, server).write_text("newer")
        assert replace(world, repository, server) is None and server in disk(world, server).read_text()
        assert files.get("take_copy") == files.get("receive_disk") == (is_old or None)
        assert is_old or files == {"restore": False, "restore_disk": False}


def test_a_backup_warns_of_a_server_that_its_host_could_not_restore(world, repository, server, monkeypatch):
    manifest = repository.manifest(repository.names()[0])
    assert restore_space.warnings(client(world), manifest) == []
    with monkeypatch.context() as patch:
        patch.setattr(free_space, "reserve_of", lambda total: total)
        [warning] = restore_space.warnings(client(world), manifest)
        assert "could not be restored while it exists" in warning and "space for the restore" in warning
        assert "iB are free" in replace(world, repository, server) and not world.history


def test_a_server_whose_data_is_restored_but_that_does_not_start_is_reported_as_such(world, repository, monkeypatch):
    def refuse(*_):
        raise DriverError("the directory of share data does not exist")

    server = world.boot()
    back_up(world, repository)
    world.do(server, "forceDelete")
    world.history.clear()
    run = restoring.DiskRestore(client(world), repository, world.controller_dir, Progress(quiet=True))
    with monkeypatch.context() as patch:
        patch.setattr(FakeDriver, "start", refuse)
        run.one(None, "server", server)
    assert "DID NOT START" in (line := restoring.describe(run.results[0])) and "--hard" in line
    world.do(server, "reboot", {"type": "HARD"})
    assert world.show(server)["status"] == "ACTIVE"
