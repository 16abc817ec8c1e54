"""Servers and volumes are saved and restored without touching live ones. The disks here are simulated."""

import shutil

import gevent
import pytest

from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.controller.data_files import staged_disks
from nova0.controller.hosts import retry
from nova0.controller.recovery import inventory, missing
from nova0.controller.volume import attachments
from nova0.controller.volume.scheduler import pools
from nova0.controller.volume.tables import VolumeAttachmentRow
from nova0.host.backup import captures, sources
from nova0.mesh.errors import MeshError
from nova0.objects.backup import Bitmaps, Extent
from nova0.objects.errors import CaptureInterrupted, NoSpace
from nova0.processes.backups import restoring, saving, staging_area
from nova0.processes.backups.client import Capture
from nova0.repository.repository import Repository, block_name
from tests.operations import checker
from tests.operations.client import HOST
from tests.operations.recovery import client, differences, set_doubt
from tests.operations.test_boot_from_volume import backed, volumes_of
from tests.operations.test_crash_matrix import VICTIMS
from tests.operations.test_firmware import MODERN, tpm_of, write_state
from tests.operations.test_server_volumes import attach, cinder
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until

pytestmark = pytest.mark.skipif(
    not shutil.which("qemu-img"), reason="a restore converts volumes to qcow2 with qemu-img"
)


@pytest.fixture
def repository(world, tmp_path, monkeypatch):
    monkeypatch.setattr(inventory, "RECONNECT_TIMEOUT_S", 0)
    monkeypatch.setattr(restoring, "POLL_INTERVAL_S", 0.01)
    monkeypatch.setattr(saving, "RETRY_DELAYS_S", (0, 0))
    monkeypatch.setattr(retry.VOLUME_STEP, "pause_s", 0.02)
    (world.controller_dir / "run").mkdir(exist_ok=True)
    return Repository.create(tmp_path / "backups", "c1")


def back_up(world, repository):
    backup = saving.Backup(client(world), repository, Progress(quiet=True))
    backup.save_disks()
    repository.add(backup.manifest)
    return backup.manifest


def restore(world, repository, server=None):
    """Return the errors by ID."""
    world.history.clear()
    run = restoring.DiskRestore(client(world), repository, world.controller_dir, Progress(quiet=True))
    run.one(None, "server", server) if server else run.everything(None)
    return {one["id"]: one["error"] for one in run.results}


def test_a_restore_waits_while_a_backup_test_uses_the_staging_directory(world, repository, monkeypatch):
    server, shown = world.boot(), []
    back_up(world, repository)
    world.do(server, "forceDelete")
    monkeypatch.setattr(Progress, "stage", lambda _, name, detail="": shown.append(detail))
    with staging_area.reserved(world.controller_dir):
        waiting = gevent.spawn(restore, world, repository, server)
        wait_until(lambda: waiting.dead or "waiting for another restore" in str(shown))
    assert waiting.get() == {server: None}


@pytest.mark.postgresql
def test_a_deleted_server_returns_with_its_identity_and_only_its_lost_volume(world, repository):
    server, bystander = world.boot(metadata={"a": "b"}, tags=["t"], user_data="eHh4"), world.boot()
    lost, kept = world.new_volume(name="lost", metadata={"k": "v"}), world.new_volume()
    attach(world, server, lost, delete_on_termination=True)
    attach(world, server, kept)
    keys = ("name", "status", "addresses", "metadata", "tags", "security_groups", "OS-EXT-SRV-ATTR:user_data")
    before, other = world.show(server), world.show(bystander)
    assert back_up(world, repository).failed == {}
    with pytest.raises(Failure, match="never overwrites"):
        restore(world, repository, server)
    world.do(server, "forceDelete")
    assert restore(world, repository) == {}
    assert restore(world, repository, before["name"]) == {lost: None, server: None}
    assert [world.show(server)[key] for key in keys] == [before[key] for key in keys]
    assert sorted(volumes_of(world, server)) == sorted([lost, kept])
    assert world.volume(lost)["metadata"]["k"] == "v" and world.show(bystander) == other


def test_a_volume_whose_creation_found_no_pool_is_left_out_with_a_note(world, repository):
    kind = {"name": "nowhere", "extra_specs": {"vendor_name": "none"}}
    assert cinder(world, "POST", "/types", {"volume_type": kind}).ok
    assert cinder(world, "POST", "/volumes", {"volume": {"size": 1, "name": "failed", "volume_type": "nowhere"}}).ok
    world.wait_idle()
    (backup := saving.Backup(client(world), repository, Progress(quiet=True))).save_disks()
    assert (backup.manifest.failed, backup.manifest.volumes) == ({}, {})
    assert backup.notes == ["volume failed is left out, because its creation has failed and it has no data"]


def test_a_lost_volume_whose_restore_found_no_pool_still_fails_the_backup(world, repository):
    volume = world.new_volume()
    back_up(world, repository)
    cinder(world, "DELETE", f"/volumes/{volume}")
    world.wait_idle()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pools, "everything", lambda _: [])
        run = restoring.DiskRestore(client(world), repository, world.controller_dir, Progress(quiet=True))
        run.one(None, "volume", volume)
    assert "is not assigned to a pool" in back_up(world, repository).failed[volume]


def test_a_restored_server_and_its_volume_get_their_plans_back(world, repository):
    def plans():
        return [one | {"last_runs": []} for one in world.request("GET", path).json()["backup_plans"]]

    server, volume, path = world.boot(tags=["prod"]), world.new_volume(), "/nova0/v1/backup-plans"
    attach(world, server, volume, delete_on_termination=True)
    for target in ({"volume_id": volume}, {"server_id": server, "time": "03:00"}, {"tag": "prod"}):
        assert world.request("POST", path, {"backup_plan": {"period": "weekly", "rotation": 3} | target}).ok
    *own, tagged = plans()
    back_up(world, repository)
    world.do(server, "forceDelete")
    assert world.request("DELETE", f"{path}/{tagged['id']}").ok
    world.conductor.run_backup_plans()
    assert plans() == []
    world.history.clear()
    run = restoring.DiskRestore(client(world), repository, world.controller_dir, Progress(quiet=True))
    run.one(None, "server", server)
    assert plans() == own and "nova0 backup-plan add --tag prod" in " ".join(run.results[-1]["notes"])
    assert all(world.request("DELETE", f"{path}/{one['id']}").ok for one in own)


def test_a_stopped_server_with_a_root_volume_returns_stopped_and_gets_a_free_address(world, repository):
    server = backed(world)
    addresses = world.do(server, "os-stop")["addresses"]
    back_up(world, repository)
    world.do(server, "forceDelete")
    world.boot()
    assert not any(restore(world, repository, server).values())
    assert world.show(server)["status"] == "SHUTOFF" and world.show(server)["addresses"] not in ({}, addresses)
    assert world.do(server, "os-start")["status"] == "ACTIVE"


def test_a_volume_gets_another_type_once_it_is_restored_if_no_pool_supports_its_own(world, repository, monkeypatch):
    def restore_volume(volume):
        world.history.clear()
        run = restoring.DiskRestore(client(world), repository, world.controller_dir, Progress(quiet=True))
        run.one(None, "volume", volume)
        return run.results[0]["error"], run.warnings

    def fail(*_):
        raise FileNotFoundError

    names = {"single": "__DEFAULT__", "first": "shared-restored", "second": "shared-restored"}
    for name, specs in (("replicated", {}), ("shared", {"multiattach": "<is> True"})):
        assert cinder(world, "POST", "/types", {"volume_type": {"name": name, "extra_specs": specs}}).ok
    volumes = {
        one: world.new_volume(name=one, volume_type="replicated" if one == "single" else "shared") for one in names
    }
    type_ids = world.sql("SELECT DISTINCT type_id FROM volume")
    back_up(world, repository)
    for id in volumes.values():
        cinder(world, "DELETE", f"/volumes/{id}")
    world.wait_idle()
    for (id,) in type_ids:  # No pool supports the types from now on.
        assert cinder(
            world, "POST", f"/types/{id}/extra_specs", {"extra_specs": {"replication_enabled": "<is> True"}}
        ).ok
    with monkeypatch.context() as patch:
        patch.setattr(staged_disks, "send", fail)
        assert restore_volume(volumes["single"])[0]
    for name, id in volumes.items():
        error, [warning] = restore_volume(id)
        assert not error and warning.endswith(f"is no longer replicated, and now has the type {names[name]}")
        assert (world.volume(id)["volume_type"], world.volume(id)["multiattach"]) == (names[name], name != "single")
    run = restoring.DiskRestore(client(world), repository, world.controller_dir, Progress(quiet=True))
    run.disk_as_volume(None, "volume", "single", None, "copy")
    assert "not copied: the type replicated of volume copy" in run.results[0]["notes"][0]
    assert world.volume(run.results[0]["new_id"])["volume_type"] == "__DEFAULT__"


def test_uefi_and_tpm_state_return_with_the_server(world, repository):
    server = world.boot(imageRef=world.new_image(**MODERN))
    write_state(world, server, b"sealed key")
    back_up(world, repository)
    world.do(server, "forceDelete")
    assert restore(world, repository, server) == {server: None}
    assert tpm_of(world, server) == b"sealed key" and not world.sql("SELECT 1 FROM shelved_firmware")


def test_a_volume_is_not_taken_from_another_server(world, repository):
    server, other, volume = world.boot(), world.boot(), world.new_volume()
    attach(world, server, volume)
    back_up(world, repository)
    world.do(server, "forceDelete")
    attach(world, other, volume)
    assert f"attached to server {other}" in restore(world, repository, server)[server]
    assert world.show(server)["status"] == "gone"


@pytest.mark.parametrize("kind", ["server", "volume"])
def test_a_backup_that_meets_a_damaged_block_reads_the_whole_disk_again(world, repository, monkeypatch, kind):
    def ask(capture, method, *more, **arguments):
        if method == f"begin_{kind}":
            is_incremental.append(bool(arguments["bitmaps"].since))
        return real_ask(capture, method, *more, **arguments)

    def write(size, extents, base, _waiting):
        """Change a part of the damaged block, as an increment does. The simulated disks have no bitmaps."""
        return real_write(size, [Extent(0, 1, b"x")], disk) if is_incremental[-1] else real_write(size, extents, base)

    id = world.boot() if kind == "server" else world.new_volume()
    manifest, disk = back_up(world, repository), repository.write(2, [Extent(0, 2, b"ab")])
    if kind == "server":
        manifest.servers[id].disks["vda"] = disk
    else:
        manifest.volumes[id].disk = disk
    repository.add(manifest)
    (repository.path / block_name(disk.blocks[0])).write_bytes(b"damaged")
    is_incremental, real_ask, real_write = [], Capture.ask, repository.write
    monkeypatch.setattr(Capture, "ask", ask)
    monkeypatch.setattr(repository, "write", write)
    assert back_up(world, repository).failed == {} and is_incremental == [True, False]


def test_the_servers_of_a_dead_host_are_restored_once_it_is_fenced_and_its_copies_are_kept(world, repository):
    volume = world.new_volume()
    [(host,)] = world.sql("SELECT host FROM volume")
    server, elsewhere = world.boot(host=host), world.boot(host=min(set(HOSTS) - {host}))
    attach(world, server, volume)
    back_up(world, repository)
    set_doubt(world, "older")
    with pytest.raises(MeshError, match="store accept"):
        restore(world, repository)
    set_doubt(world, "")
    world.kill(host)
    partial = back_up(world, repository)
    assert (set(partial.failed), set(partial.servers)) == ({server, volume}, {elsewhere})
    with pytest.raises(MeshError, match=f"nova0 fence {host}"):
        restore(world, repository)
    world.fence(host)
    differences(world, apply=True)
    assert len(world.store.read(missing.titles)) == 2
    assert restore(world, repository) == {volume: None, server: None}
    assert not world.store.read(missing.titles)
    assert world.show(server)["status"] == "ACTIVE" and world.show(server)[HOST] != host
    world.heal()
    world.compare()
    assert {id: one.state for id, one in differences(world).items()} == {server: "conflict", volume: "conflict"}
    for id in (server, volume):
        client(world).ask("recovery.discard", copy=f"{id}@{host}")
    assert differences(world) == {}


@pytest.mark.once
@pytest.mark.parametrize("step", [7, pytest.param(1, marks=pytest.mark.full)])
def test_a_restore_survives_a_crash_at_any_point(world, repository, step):
    def run(at=None, controller=True):
        def on_point(moment, what, host):
            points.append(moment)
            if len(points) - 1 == at:
                world.crash(CONTROLLER if controller else host, True)

        world.do(server, "forceDelete")
        wait_until(lambda: not world.machines[CONTROLLER].engine._pool)
        points, world.on_point = [], on_point
        errors = restore(world, repository, server)
        world.stop_watching()
        world.heal()
        assert not any(errors.values()) and world.show(server)["status"] == "ACTIVE", (at, errors)
        checker.settle(world)
        return points

    server = world.boot()
    attach(world, server, world.new_volume(), delete_on_termination=True)
    back_up(world, repository)
    for at, moment in list(enumerate(run()))[::step]:
        for controller in {controller for controller, _ in VICTIMS[moment]}:
            run(at, controller)


def begin(world, server, hold):
    capture = Capture(client(world), world.show(server)[HOST])
    capture.ask("begin_server", uuid=server, disk="", bitmaps=Bitmaps(), hold=hold)
    return capture


def test_a_guest_is_paused_only_until_its_volumes_are_captured_and_stays_active(world, repository):
    server = world.boot(host="lab1")
    with begin(world, server, hold=True) as capture:
        world.compare()
        assert (world.guests("lab1")[server]["power"], world.show(server)["status"]) == (3, "ACTIVE")
        capture.ask("resume")
        assert list(capture.wait(print)) == ["vda"] and world.guests("lab1")[server]["power"] == 1


def test_a_client_that_disappears_leaves_no_paused_guest_and_no_file(world, repository, monkeypatch):
    monkeypatch.setattr(sources, "MAX_PAUSE_S", 0.05)
    server, guests = world.boot(host="lab1"), world.machines["lab1"].guests
    with pytest.raises(CaptureInterrupted, match="did not start"):
        begin(world, server, hold=True).wait(print)
    assert world.guests("lab1")[server]["power"] == 1
    monkeypatch.setattr(captures, "IDLE_TIMEOUT_S", 1.0)
    begin(world, server, hold=False)
    wait_until(lambda: not list(guests.transfers.iterdir()))


def test_an_operation_or_a_full_disk_interrupts_a_copy(world, repository, monkeypatch):
    def endless(instance, targets, bitmaps, started, check):
        started()
        while True:
            check()
            gevent.sleep(0.01)

    server = world.boot(host="lab1")
    monkeypatch.setattr(world.machines["lab1"].driver, "capture_disks", endless)
    with begin(world, server, hold=False) as capture:
        assert world.do(server, "os-stop")["status"] == "SHUTOFF"
        with pytest.raises(CaptureInterrupted):
            capture.wait(print)
    with begin(world, server, hold=False) as capture:
        monkeypatch.setattr(captures, "MIN_FREE_BYTES", 1 << 60)
        with pytest.raises(NoSpace):
            capture.wait(print)


def test_a_restore_names_a_lost_relation_and_a_dependency_on_another_host(world, repository):
    def expose(server):
        body = {"exposed_port": {"server_id": server, "port": 80, "host_port": 8080}}
        assert world.request("POST", "/nova0/v1/exposed-ports", body).ok

    server, volume = world.boot(host="lab1"), world.new_volume(name="data")
    attach(world, server, volume)
    expose(server)
    back_up(world, repository)
    world.do(server, "forceDelete")
    expose(world.boot(host="lab1"))
    volume_host = world.sql("SELECT host FROM volume")[0][0]
    world.only("lab2" if volume_host == "lab1" else "lab1")
    world.history.clear()
    run = restoring.DiskRestore(client(world), repository, world.controller_dir, Progress(quiet=True))
    run.one(None, "server", server)
    assert run.results[0]["error"] is None and "port 80:8080 is not restored" in " ".join(run.results[0]["notes"])
    assert f"depends on volume data on {volume_host}" in run.warnings[0]


def test_a_restore_keeps_the_protocol_and_address_of_an_exposed_port(world, repository):
    server, query = world.boot(host="lab1"), "SELECT host_port, protocol, listen_address FROM exposed_port ORDER BY 2"
    for more in ({"protocol": "udp"}, {"listen_address": "127.0.0.1"}):
        body = {"exposed_port": {"server_id": server, "port": 53, "host_port": 8053} | more}
        assert world.request("POST", "/nova0/v1/exposed-ports", body).ok
    before = world.sql(query)
    back_up(world, repository)
    world.do(server, "forceDelete")
    assert not world.sql(query)
    world.history.clear()
    restoring.DiskRestore(client(world), repository, world.controller_dir, Progress(quiet=True)).one(
        None, "server", server
    )
    assert world.sql(query) == before


def test_a_restore_names_the_running_server_that_still_uses_a_lost_volume(world, repository):
    volume = world.new_volume()
    [(host,)] = world.sql("SELECT host FROM volume")
    attach(world, server := world.boot(host=min(set(HOSTS) - {host})), volume)
    back_up(world, repository)
    world.kill(host)
    world.fence(host)
    world.history.clear()
    (run := restoring.DiskRestore(client(world), repository, world.controller_dir, Progress(quiet=True))).everything(
        None
    )
    assert f"server {world.show(server)['name']} is still connected to the lost copy" in run.warnings[0]
    world.do(server, "os-stop")
    world.do(server, "os-start")
    world.heal()
    world.compare()
    client(world).ask("recovery.discard", copy=f"{volume}@{host}")


def test_a_lost_volume_is_restored_although_its_attachment_has_no_server(world, repository):
    volume = world.new_volume()
    [(host,)] = world.sql("SELECT host FROM volume")
    back_up(world, repository)
    world.store.write(lambda: VolumeAttachmentRow.create(volume_id=volume, server_id=None, status="reserved"))
    world.kill(host)
    world.fence(host)
    assert restore(world, repository) == {volume: None}
    [(attachment,)] = world.sql("SELECT id FROM volume_attachment")
    world.store.write(lambda: attachments.remove(attachment))
    world.heal()
    world.compare()
    client(world).ask("recovery.discard", copy=f"{volume}@{host}")
