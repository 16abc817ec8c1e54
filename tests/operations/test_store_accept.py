"""A restored store follows the servers and volumes that have moved, changed or appeared since its backup."""

import msgspec
import pytest

from nova0.controller.compute.hosts import outdated_servers
from nova0.controller.db import server_numbers
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.operation_tables import DeferredCallRow, OperationRow
from nova0.controller.hosts import deferred_calls
from nova0.controller.recovery import inventory, missing
from nova0.controller.volume.tables import VolumeExportRow
from nova0.host.operations import adopt, delete, incoming
from nova0.host.volumes.fake import FakeVolumeDriver
from nova0.mesh.errors import BadArguments, StoreMismatch
from nova0.objects.fields import STRIDE
from nova0.rpcapi.compute import ComputeAPI
from tests.operations import checker
from tests.operations.cases import CASES, LIVE, ready_for
from tests.operations.client import HOST
from tests.operations.recovery import accept, client, differences, set_doubt, snapshot
from tests.operations.test_boot_from_volume import backed
from tests.operations.test_server_snapshots import done
from tests.operations.test_server_volumes import attach, detach
from tests.operations.test_volume_migration import act, migrated, one_place
from tests.operations.test_warm_pool import INSTANT, add_spare
from tests.operations.world import CONTROLLER, HOSTS, World
from tests.waiting import wait_until


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr(inventory, "RECONNECT_TIMEOUT_S", 0)
    made = World(tmp_path, monkeypatch)
    yield made
    made.close()


def reconnect(world):
    for host in HOSTS:
        adopt.adopt(world.machines[host].guests)
    world.wait_idle()


def outcomes(found):
    assert not [one.error for one in found.values() if one.error]
    return {id: (one.state, one.applied) for id, one in found.items()}


def assert_consistent(world):
    reconnect(world)
    checker.settle(world)
    assert differences(world) == {}


def floating_ip(world, server):
    def make(kind, **values):
        answer = world.request("POST", f"/network/v2.0/{kind}s", {kind: values})
        assert answer.ok, answer.text
        return answer.json()[kind]["id"]

    [(subnet,)], [(port,)] = (
        world.sql("SELECT id FROM subnet"),
        world.sql("SELECT id FROM port WHERE device_id = ?", server),
    )
    public = make("network", **{"router:external": True})
    make("subnet", network_id=public, ip_version=4, cidr="192.0.2.0/24")
    router = make("router", external_gateway_info={"network_id": public})
    assert world.request("PUT", f"/network/v2.0/routers/{router}/add_router_interface", {"subnet_id": subnet}).ok
    return make("floatingip", floating_network_id=public, port_id=port), port


@pytest.mark.postgresql
def test_a_backup_at_night_a_drain_by_day_and_a_restore(world):
    web, volume = world.boot(host="lab2"), world.new_volume()
    attach(world, web, volume)
    assert differences(world) == {}
    restore = snapshot(world)
    world.do(web, "os-migrateLive", LIVE | {"host": "lab1"})
    migrated(world, volume)
    db, place = world.boot(name="db"), one_place(world, volume)
    addresses, exports = world.show(db)["addresses"], world.sql("SELECT * FROM volume_export")
    restore()
    reconnect(world)

    assert outcomes(differences(world)) == {web: ("moved", False), volume: ("moved", False), db: ("new", False)}
    assert world.show(web)[HOST] == "lab2"
    assert outcomes(accept(world)) == {web: ("moved", True), volume: ("moved", True), db: ("new", False)}
    assert (world.show(web)[HOST], one_place(world, volume)) == ("lab1", place)
    assert world.sql("SELECT * FROM volume_export") == exports
    reconnect(world)
    assert outcomes(accept(world, adopt=True)) == {db: ("new", True)}
    assert (world.show(db)["name"], world.show(db)["addresses"]) == ("db", addresses)
    assert_consistent(world)
    world.boot()
    for server in (web, db):
        assert world.do(server, "os-migrateLive", LIVE)["status"] == "ACTIVE"
    world.clear()
    checker.settle(world)


def test_a_host_that_a_server_has_left_is_not_reported_for_a_copy(world):
    server, restore = world.boot(host="lab2"), snapshot(world)
    world.do(server, "os-migrateLive", LIVE | {"host": "lab1"})
    restore()
    assert outcomes(accept(world)) == {server: ("moved", True)}
    world.store.write(lambda: outdated_servers.mark(server))  # A report does this after another restore.
    assert missing.issues(world.services) == []


@pytest.mark.parametrize(
    ("name", "moment", "call"),
    [
        ("swap-volume", "before", "pivot_volume"),
        ("attach-volume", "within", "host.volumes.connected"),
        ("detach-volume", "after", "change_volumes"),
    ],
)
def test_a_host_ends_a_change_of_volumes_that_the_database_has_lost(world, name, moment, call):
    server = ready_for(world, CASES[name])
    restore = snapshot(world)
    with world.held(call, moment) as reached:
        CASES[name].ask(world, server)
        reached()
        world.kill(CONTROLLER)
        world.crash(world.sql("SELECT host FROM instance")[0][0], returns=True)
    world.stop_watching()
    world.store.write(lambda: OperationRow.delete().execute())
    restore()
    world.heal()
    accept(world)
    assert_consistent(world)


def test_a_floating_ip_is_associated_again_with_the_port_of_a_moved_server(world):
    server = world.boot(host="lab2")
    address, port = floating_ip(world, server)
    path = f"/network/v2.0/floatingips/{address}"
    world.request("PUT", path, {"floatingip": {"port_id": None}})
    restore = snapshot(world)
    world.request("PUT", path, {"floatingip": {"port_id": port}})
    world.do(server, "os-migrateLive", LIVE | {"host": "lab1"})
    restore()
    accept(world)
    assert world.request("GET", path).json()["floatingip"]["port_id"] == port
    assert world.request("GET", f"/network/v2.0/ports/{port}").json()["port"]["binding:host_id"] == "lab1"


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", "migrate confirm"),
        ("", "resize confirm"),
        ("migrate", "revert"),
        ("migrate", "confirm"),
        ("", "attach"),
        ("attach", "detach"),
        ("", "rescue"),
        ("soft-delete", "restore"),
        ("stop", "start"),
        ("shelve", "unshelve"),
    ],
)
def test_the_store_follows_what_happened_to_a_server(world, option, before, after):
    def run(names):
        for name in names.split():
            CASES[name].ask(world, server)
            world.wait_idle()

    def shown():
        return [world.show(server)[key] for key in ("status", HOST, "flavor", "addresses")]

    option("reclaim_instance_interval", 3600)
    server = world.boot()
    run(before)
    restore = snapshot(world)
    run(after)
    expected = shown()
    restore()
    assert accept(world)[server].applied
    assert shown() == expected
    reconnect(world)
    assert differences(world) == {} and shown() == expected


def test_the_store_follows_a_change_of_the_cd(world):
    server = world.boot(imageRef=world.iso)
    restore = snapshot(world)
    world.change_cdrom(server, image_id=None)
    world.wait_idle()
    restore()
    assert accept(world)[server].detail == "differs in its CD"
    assert_consistent(world)


def test_a_host_that_trusts_an_outdated_database_remembers_its_cd(world):
    server = world.boot(imageRef=world.iso)
    [before] = world.store.read(lambda: InstanceRow.where("uuid = ?", server))
    world.change_cdrom(server, image_id=None)
    world.wait_idle()

    def lose_the_change():  # The host's report has already raised the generation and marked the server.
        InstanceRow.change({"uuid": server}, spec=before.spec)
        outdated_servers.mark(server)

    world.store.write(lose_the_change)
    reconnect(world)
    assert accept(world)[server].detail == "differs in its CD"
    assert_consistent(world)


@pytest.mark.parametrize("status", ["ACTIVE", "SHUTOFF"])
def test_a_spare_that_was_taken_after_the_backup_does_not_return_to_the_pool(world, status):
    spare = add_spare(world)
    restore = snapshot(world)
    assert world.boot(name="web", metadata=INSTANT) == spare
    if status == "SHUTOFF":
        world.do(spare, "os-stop")
    restore()
    found = accept(world)[spare]
    assert found.applied and "lock" in found.lost
    assert [world.show(spare)[key] for key in ("name", "status", "metadata")] == ["web", status, INSTANT]
    assert spare not in differences(world)


def test_new_and_grown_volumes_are_found_and_an_attached_one_needs_no_adoption(world):
    server, grown = world.boot(), world.new_volume()
    restore = snapshot(world)
    attached, spare, from_volume = world.new_volume(name="data"), world.new_volume(), backed(world)
    attach(world, server, attached)
    act(world, grown, "os-extend", new_size=3)
    restore()
    reconnect(world)
    found = outcomes(accept(world))
    assert [found[id] for id in (attached, spare, grown)] == [("new", True), ("new", False), ("changed", True)]
    assert (world.volume(attached)["name"], world.volume(attached)["status"]) == ("data", "in-use")
    assert world.volume(grown)["size"] == 3
    assert outcomes(accept(world, adopt=True))[from_volume] == ("new", True)
    assert_consistent(world)


@pytest.mark.parametrize("has_reported", [False, True])
def test_an_attachment_after_the_last_heartbeat_is_found(world, has_reported):
    """A host learns of commits from heartbeats, so it can trust a standby's copy that lacks the last change."""
    server, volume, detached = world.boot(), world.new_volume(), world.new_volume()
    restore = snapshot(world)
    attach(world, server, volume)
    attach(world, server, detached)
    assert world.request("DELETE", f"/v2.1/servers/{server}/os-volume_attachments/{detached}").ok
    world.wait_idle()
    generations = dict(world.sql("SELECT id, generation FROM volume"))
    restore()
    set_doubt(world, "")
    world.store.write(lambda: outdated_servers.mark("deleted"))
    if has_reported:
        reconnect(world)
    assert outcomes(accept(world)) == {server: ("changed", True)}
    assert world.volume(volume)["status"] == "in-use"
    assert all(number >= generations[id] for id, number in world.sql("SELECT id, generation FROM volume"))
    assert not world.store.read(lambda: any(map(outdated_servers.is_marked, (server, "deleted"))))
    assert_consistent(world)


def test_a_server_is_followed_while_its_old_host_is_off(world):
    moved, stayed = world.boot(host="lab2"), world.boot(host="lab2")
    restore = snapshot(world)
    world.do(moved, "os-migrateLive", LIVE | {"host": "lab1"})
    restore()
    world.cut.add("lab2")
    assert outcomes(accept(world)) == {"lab2": ("unreachable", False), moved: ("moved", True)}
    world.heal()
    assert_consistent(world)
    assert world.show(stayed)[HOST] == "lab2"


@pytest.mark.parametrize("runs", [True, False])
def test_conflicting_copies_are_kept_until_the_administrator_discards_one(world, runs):
    server = world.boot(host="lab1")
    if not runs:
        world.do(server, "os-stop")
    restore = snapshot(world)
    world.do(server, "migrate", {"host": "lab2"})
    restore()
    reconnect(world)
    assert outcomes(accept(world)) == {server: ("conflict", runs)}
    assert world.show(server)[HOST] == ("lab2" if runs else "lab1")
    for refused in ([f"{server}@lab3"], [f"{server}@lab1", f"{server}@lab2"]):
        with pytest.raises(BadArguments):
            accept(world, choose=refused)
    for host in ("lab1", "lab2"):
        accept(world, choose=[f"{server}@{host}"])
        reconnect(world)
        assert outcomes(accept(world)) == {server: ("conflict", False)}
        assert world.show(server)[HOST] == host and server in world.guests("lab1") and server in world.guests("lab2")
    with pytest.raises(BadArguments, match="not an unused"):
        client(world).ask("recovery.discard", copy=f"{server}@lab2")
    client(world).ask("recovery.discard", copy=f"{server}@lab1")
    assert_consistent(world)


def test_the_export_for_a_discarded_copy_is_closed(world):
    server, volume = world.boot(host="lab1"), world.new_volume()
    attach(world, server, volume)
    restore = snapshot(world)
    with world.held("prepare_incoming", "after") as reached:
        world.act(server, "os-migrateLive", LIVE | {"host": "lab2"})
        reached()
        world.kill(CONTROLLER)
    world.stop_watching()
    world.store.write(lambda: OperationRow.delete().execute())
    restore()
    world.heal()
    assert accept(world)[server].state == "conflict" and (volume, "lab2") in world.exports()
    client(world).ask("recovery.discard", copy=f"{server}@lab2")
    assert_consistent(world)


def test_discarding_the_source_of_an_unconfirmed_move_confirms_it(world):
    server = world.boot(host="lab1")
    world.do(server, "migrate", {"host": "lab2"})
    [(generation,)] = world.sql("SELECT generation FROM instance WHERE uuid = ?", server)
    lab1 = world.conductor.controller.bus.stub(ComputeAPI, "lab1")
    lab1.stop(server, generation + STRIDE, 0)  # A revert that the database has lost leaves a newer generation there.
    found = accept(world)[server]
    assert found.state == "conflict" and "discarding the copy on lab1 confirms its move" in found.detail
    client(world).ask("recovery.discard", copy=f"{server}@lab1")
    assert world.act(server, "revertResize").status == 409
    assert_consistent(world)


def test_a_busy_server_keeps_an_export_that_the_database_lacks(world, monkeypatch):
    server, volume = world.boot(host="lab1"), world.new_volume()
    attach(world, server, volume)
    [(name,)] = world.sql("SELECT name FROM volume_export")
    world.store.write(lambda: VolumeExportRow.delete().execute())
    set_doubt(world, "it is older")
    monkeypatch.setattr(inventory.Inventory, "is_busy", lambda _, subject: subject == server)
    assert accept(world)[server].state == "busy"
    assert world.sql("SELECT name FROM volume_export") == [(name,)]


def test_an_export_that_nothing_uses_is_closed_by_a_later_run(world):
    server, volume = world.boot(host="lab1"), world.new_volume()
    attach(world, server, volume)
    with pytest.MonkeyPatch.context() as patch:  # The database has no record that the export must be closed.
        patch.setattr(deferred_calls, "enqueue_exports", lambda _: None)
        detach(world, server, volume)
    assert world.exports() == [(volume, "lab1")] and accept(world) == {}
    assert_consistent(world)


def accept_after_a_lost_live_migration(world, server, power):
    """Let the hosts move a guest to lab2, restore a database that rolls the migration back, and accept it."""

    def refuse(*_):
        raise StoreMismatch("the store is older")

    with world.held("prepare_incoming") as reached:
        world.act(server, "os-migrateLive", LIVE | {"host": "lab2"})
        reached()
        restore = snapshot(world)
    with world.held("watch_outgoing", "after") as reached:
        reached()
        wait_until(lambda: (world.guests("lab1")[server]["power"], world.guests("lab2")[server]["power"]) == (4, power))
        world.kill(CONTROLLER)
    world.stop_watching()
    world.store.write(lambda: OperationRow.delete().execute())
    world.store.write(lambda: DeferredCallRow.delete().execute())
    world.start(CONTROLLER)
    with pytest.MonkeyPatch.context() as patch:  # The real mesh refuses these calls of an older database.
        patch.setattr(incoming, "prepare", refuse)
        patch.setattr(delete, "delete", refuse)
        restore()
        assert world.sql("SELECT 1 FROM debt WHERE method = 'delete' AND host = 'lab2'")
        return accept(world)


def test_a_guest_that_runs_on_the_target_of_a_lost_live_migration_is_not_deleted(world):
    server = world.boot(host="lab1")
    attach(world, server, world.new_volume())
    assert outcomes(accept_after_a_lost_live_migration(world, server, power=1)) == {server: ("conflict", True)}
    client(world).ask("recovery.discard", copy=f"{server}@lab1")
    assert_consistent(world)
    assert (world.show(server)[HOST], world.guests("lab2")[server]["power"]) == ("lab2", 1)


def test_the_export_for_a_guest_whose_deletion_is_queued_is_closed(world):
    server, volume = world.boot(host="lab1"), world.new_volume()
    attach(world, server, volume)
    world.do(server, "pause")
    assert accept_after_a_lost_live_migration(world, server, power=3) == {}
    world.compare()
    assert (volume, "lab2") not in world.exports()
    assert_consistent(world)


def test_a_guest_that_has_the_address_of_a_deleted_server_is_adopted_once_that_is_deleted_again(world):
    old = world.boot()
    restore = snapshot(world)
    world.do(old, "forceDelete")
    new = world.boot()
    restore()
    found = accept(world, adopt=True)
    assert found[old].state == "missing" and old in found[new].error
    assert world.do(old, "forceDelete")["status"] == "gone"
    assert outcomes(accept(world, adopt=True)) == {new: ("new", True)}
    assert_consistent(world)


@pytest.mark.postgresql
def test_new_servers_continue_after_the_gap_in_the_internal_ids(world):
    world.store.write(server_numbers.leave_gap)
    world.boot()
    world.boot()
    first, second = (id for (id,) in world.sql("SELECT id FROM instance ORDER BY created_at"))
    assert server_numbers.GAP == first < second


def volume_snapshots(world, volume, *names):
    made = []
    for name in names:
        answer = world.request("POST", "/volume/v3/snapshots", {"snapshot": {"volume_id": volume, "name": name}})
        made.append(answer.json()["snapshot"]["id"])
        world.wait_idle()
    return made


def test_a_snapshot_that_its_host_no_longer_has_is_named_with_its_image_and_gets_the_status_error(world):
    gone, kept = volume_snapshots(world, world.new_volume(), "gone", "kept")
    restore = snapshot(world)
    assert world.request("DELETE", f"/volume/v3/snapshots/{gone}").ok
    restore()
    mapping = {"block_device_mapping": f'[{{"snapshot_id": "{gone}"}}]'}
    world.store.write(lambda: ImageRow.change({"id": world.image}, properties=mapping))
    assert outcomes(differences(world)) == {gone: ("missing", False)}
    found = accept(world)
    assert outcomes(found) == {gone: ("missing", True)} and f"image {world.image} needs it" in found[gone].detail
    assert dict(world.sql("SELECT id, status FROM volume_snapshot")) == {gone: "error", kept: "available"}
    assert outcomes(accept(world)) == {gone: ("missing", False)}
    assert world.store.read(missing.titles) == ["snapshot gone"]


def test_the_snapshots_of_a_server_follow_its_host(world):
    server = world.boot()
    done(world, world.take_snapshot(server))
    gone, restore = world.snapshots(server)["one"]["id"], snapshot(world)
    done(world, world.delete_snapshot(server))
    done(world, world.take_snapshot(server, "two"))
    new = world.snapshots(server)["two"]["id"]
    restore()
    found = outcomes(accept(world, adopt=True))
    assert (found[gone], found[new]) == (("missing", True), ("new", True))
    assert world.snapshots(server)["one"]["status"] == "lost" and not accept(world)
    world.kill(world.show(server)["OS-EXT-SRV-ATTR:host"])
    world.heal()  # The host's next report gives the store the server's generation.
    world.do(server, "migrate")
    world.do(server, "confirmResize")
    done(world, world.restore_snapshot(server, f"adopted-{new}"))


def test_a_snapshot_whose_deletion_is_queued_is_not_adopted(world, monkeypatch):
    server = world.boot()
    done(world, world.take_snapshot(server))
    with monkeypatch.context() as patch:
        patch.setattr(deferred_calls, "deliver", lambda *_: None)
        done(world, world.delete_snapshot(server))
        assert world.sql("SELECT method FROM debt") == [("delete_snapshot",)]
        assert accept(world, adopt=True) == {}


def test_the_snapshots_of_a_pool_that_cannot_list_them_are_reported_as_not_compared(world, monkeypatch):
    [id] = volume_snapshots(world, world.new_volume(), "kept")
    monkeypatch.delattr(FakeVolumeDriver, "snapshots")
    found = accept(world)
    assert outcomes(found) == {id: ("unreachable", False)} and "cannot list snapshots" in found[id].detail
    assert world.sql("SELECT status FROM volume_snapshot") == [("available",)]


def test_a_missing_server_is_remembered_while_its_host_does_not_answer(world):
    server = world.boot(host="lab1", name="web")
    restore = snapshot(world)
    world.do(server, "forceDelete")
    restore()
    assert accept(world)[server].state == "missing"
    world.kill("lab1")
    assert server not in differences(world, apply=True)
    assert world.store.read(missing.titles) == ["server web"]


def test_a_hosts_record_cannot_attach_the_volume_of_another_project(world):
    server, volume = world.boot(host="lab1"), world.new_volume()
    other = (
        world.users.as_user("admin", "admin").post("/volume/v3/volumes", {"volume": {"size": 1}}).json()["volume"]["id"]
    )
    world.wait_idle()
    restore = snapshot(world)
    attach(world, server, volume)
    restore()
    record = world.machines["lab1"].records.get(server)
    forged = msgspec.structs.replace(record.instance.volumes[0], volume_id=other)
    record.instance = msgspec.structs.replace(record.instance, volumes=(forged,))
    assert f"volume {other} is left out" in accept(world)[server].detail
    assert world.volume(other)["status"] == "available"


def test_a_server_that_was_unshelved_after_the_backup_does_not_run_twice_and_its_image_is_released(world):
    server = world.boot()
    world.do(server, "shelve")
    restore = snapshot(world)
    world.do(server, "unshelve", {"host": "lab2"})
    restore()
    [(image,)] = world.sql("SELECT shelved_image_id FROM instance")
    world.compare()
    asked = world.act(server, "unshelve", {"host": "lab3"})
    assert world.rested(server)["status"] == "SHELVED_OFFLOADED" and "already on lab2" in world.outcome(asked)[1]
    assert [one.host for one in missing.issues(world.services)] == ["lab2"]
    assert outcomes(accept(world)) == {server: ("moved", True)} and missing.issues(world.services) == []
    assert world.request("DELETE", f"/image/v2/images/{image}").status_code == 204
    assert_consistent(world)
