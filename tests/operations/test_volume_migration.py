"""A volume moves to another pool or is swapped for another: whoever dies, there is one true volume, and no leak."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace

import gevent
import pytest
from gevent.event import Event
from msgspec import structs

from nova0.controller.conductor import signals
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import DeferredCallRow, OperationRow
from nova0.controller.hosts import retry
from nova0.controller.recovery import inventory
from nova0.controller.volume.operations import delete
from nova0.controller.volume.scheduler import pools, takeover
from nova0.controller.volume.servers import exports
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeExportRow, VolumeRow, VolumeSnapshotRow
from nova0.host.operations import by_person
from nova0.host.volumes import volumes as host_volumes
from nova0.objects.errors import DriverError, StartRefused, VolumeError
from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.operations.recovery import client, differences
from tests.operations.test_crash_matrix import VICTIMS
from tests.operations.test_server_volumes import apart, attach, cinder, in_guest
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until

POOL, NAME_ID = "os-vol-host-attr:host", "os-vol-mig-status-attr:name_id"


@pytest.fixture(autouse=True)
def _hasty(world, monkeypatch):
    monkeypatch.setattr(retry.VOLUME_STEP, "pause_s", 0.02)
    monkeypatch.setattr(retry.DELETION, "pause_s", 0.02)
    monkeypatch.setattr(host_volumes, "crash_point", world._within)


def act(world, volume, action, **body):
    return cinder(world, "POST", f"/volumes/{volume}/action", {action: body})


def migrate(world, volume, host=None, **more):
    answer = act(world, volume, "os-migrate_volume", host=host, **more)
    assert answer.status_code == 202, answer.text


def migrated(world, volume, host=None):
    migrate(world, volume, host)
    world.wait_idle()
    assert world.volume(volume)["migration_status"] == "success", world.sql("SELECT error FROM operation")[-3:]
    return one_place(world, volume)


def snapshot(world, volume):
    made = cinder(world, "POST", "/snapshots", {"snapshot": {"volume_id": volume, "force": True}})
    world.wait_idle()
    return made.json()["snapshot"]["id"]


def one_place(world, volume):
    """Its host, which alone has anything of it: of its size, with its snapshots."""
    shown = world.volume(volume)
    host, kept = shown[POOL].partition("@")[0], {id for (id,) in world.sql("SELECT id FROM volume_snapshot")}
    pools = {name: world.machines[name].volumes.drivers["fake"].volumes for name in HOSTS}
    found = [(name, id, one.size_gb, one.snapshots) for name in HOSTS for id, one in pools[name].items()]
    assert found == [(host, shown[NAME_ID] or volume, shown["size"], kept)]
    assert not [path for name in HOSTS for path in world.host_dirs[name].glob("volume-copies/*")]
    assert world.sql("SELECT id FROM volume") == [(volume,)]
    return host


@contextmanager
def zone(world, name, host):
    made = world.request("POST", "/v2.1/os-aggregates", {"aggregate": {"name": name, "availability_zone": name}})
    path = f"/v2.1/os-aggregates/{made.json()['aggregate']['id']}"
    assert world.request("POST", f"{path}/action", {"add_host": {"host": host}}).ok
    yield
    assert world.request("POST", f"{path}/action", {"remove_host": {"host": host}}).ok


def refused(answer, words, status=400):
    assert answer.status_code == status and words in answer.text, answer.text


def test_it_moves_with_its_snapshots_and_back_and_is_as_any_other_afterwards(world):
    volume = world.new_volume()
    first, old = one_place(world, volume), snapshot(world, volume)
    act(world, volume, "os-extend", new_size=2)
    world.wait_idle()
    new = snapshot(world, volume)
    assert migrated(world, volume) != first
    assert migrated(world, volume, f"{first}@fake#fake") == first
    assert act(world, volume, "revert", snapshot_id=new).status_code == 202
    world.wait_idle()
    world.new_volume(snapshot_id=old)
    world.new_volume(source_volid=volume, size=2)
    attach(world, world.boot(), volume)
    assert not cinder(world, "GET", "/messages").json()["messages"]


def test_it_moves_although_a_wrong_clock_has_dated_its_larger_snapshot_first(world):
    volume = world.new_volume()
    first, _ = one_place(world, volume), snapshot(world, volume)
    act(world, volume, "os-extend", new_size=2)
    world.wait_idle()
    larger = snapshot(world, volume)
    world.store.write(lambda: VolumeSnapshotRow.change({"id": larger}, created_at=1))
    assert migrated(world, volume) != first


def test_while_it_moves_nothing_else_changes_it_and_its_project_sees_no_second_volume(world):
    volume, server, member = world.new_volume(), world.boot(), world.users.as_user("demo", "demo")
    kept, host = snapshot(world, volume), one_place(world, volume)
    refused(act(world, volume, "os-migrate_volume", host=host), "must be different")
    refused(act(world, volume, "os-migrate_volume", host="nowhere"), "No available service")
    refused(member.post(f"/volume/v3/volumes/{volume}/action", {"os-migrate_volume": {}}), "", 403)
    with world.held("take_copy") as reached:
        migrate(world, volume)
        reached()
        for action, body in (("os-extend", {"new_size": 3}), ("revert", {"snapshot_id": kept}), ("os-reserve", {}),
                             ("os-migrate_volume", {}), ("os-reimage", {"image_id": world.image})):  # fmt: skip
            refused(act(world, volume, action, **body), "migrating")
        refused(cinder(world, "DELETE", f"/snapshots/{kept}"), "migrating")
        refused(cinder(world, "DELETE", f"/volumes/{volume}?cascade=true"), "migrating")
        refused(cinder(world, "POST", "/volume-transfers", {"transfer": {"volume_id": volume}}), "migrating")
        assert world.attach_volume(server, volume).status == 400
        [seen] = member.get("/volume/v3/volumes/detail?all_tenants=1").json()["volumes"]
        assert "migration_status" not in seen and not any(name in str(seen) for name in HOSTS)
        [target] = cinder(world, "GET", f"/volumes/detail?all_tenants=1&migration_status=target:{volume}").json()[
            "volumes"
        ]
        refused(cinder(world, "DELETE", f"/volumes/{target['id']}"), "migrating")
    world.wait_idle()
    assert one_place(world, volume) != host and world.volume(volume)[NAME_ID] == target["id"]


def test_a_target_that_fails_or_is_deleted_by_force_leaves_the_volume_where_it_was(world):
    volume = world.new_volume()
    host = one_place(world, volume)

    def fails(*point):
        if point[:2] == ("after", "take_copy"):
            raise VolumeError("lab2: its disk fails")

    world.on_point = fails
    migrate(world, volume, lock_volume=True)
    world.wait_idle()
    [message] = cinder(world, "GET", f"/messages?resource_uuid={volume}").json()["messages"]
    assert "back end failed" in message["user_message"]
    with world.held("drop_copy") as reached:
        migrate(world, volume, lock_volume=True)
        reached()
        assert world.volume(volume)["status"] == "maintenance"
        [(target,)] = world.sql("SELECT id FROM volume WHERE id <> ?", volume)
        assert act(world, target, "os-force_delete").status_code == 202
    world.wait_idle()
    shown = world.volume(volume)
    assert (one_place(world, volume), shown["status"], shown["migration_status"]) == (host, "available", "error")


def test_a_store_that_was_restored_from_before_the_decision_deletes_no_target_that_became_the_volume(world):
    volume = world.new_volume()
    with world.held("drop_copy") as reached:
        migrate(world, volume)
        reached()
        rows = world.store.read(lambda: list(VolumeRow.select()))
    world.wait_idle()
    host, name = one_place(world, volume), world.volume(volume)[NAME_ID]
    now = world.store.read(lambda: VolumeRow.known("id", volume))

    def restore():
        for row in rows:
            VolumeRow.put(**row.__data__)
        OperationRow.change(
            {"subject": volume, "kind": "volume.migrate"}, state="ready", step="close", finished_at=None
        )

    world.store.write(lambda: (restore(), signals.work_recorded()))
    world.wait_idle()
    assert world.volume(name)["status"] == "error_deleting"
    assert name in world.machines[host].volumes.drivers["fake"].volumes
    world.store.write(lambda: (VolumeRow.delete().execute(), VolumeRow.put(**now.__data__)))


def test_nor_does_one_that_was_restored_from_the_midst_of_a_mirror(world):
    volume, _, server, _ = apart(world)
    tables = (VolumeRow, VolumeAttachmentRow, VolumeExportRow, InstanceRow, DeferredCallRow)

    def saved():
        return world.store.read(lambda: {table: list(table.select()) for table in tables})

    def restore(rows, operations=()):
        for table in tables:
            table.delete().execute()
            for row in rows[table]:
                table.put(**row.__data__)
        for one in operations:
            OperationRow.put(**one.__data__ | {"state": "ready"})
        signals.work_recorded()

    with world.held("mirror_volume", "after") as reached:
        migrate(world, volume)
        reached()
        then, operations = saved(), world.store.read(lambda: OperationRow.where("finished_at IS NULL"))
    world.wait_idle()
    host, name, now = one_place(world, volume), world.volume(volume)[NAME_ID], saved()
    world.store.write(lambda: restore(then, operations))
    world.wait_idle()
    world.conductor.close_volume_exports()
    status = world.volume(name)["status"]
    world.store.write(lambda: restore(now))
    assert status == "error_deleting" and name in world.machines[host].volumes.drivers["fake"].volumes
    world.act(server, "forceDelete")


def test_a_retype_under_way_counts_for_the_quota_of_its_new_type(world):
    first, second = world.new_volume(), world.new_volume()
    kind = {"name": "dear", "extra_specs": {"RESKEY:availability_zones": "dear"}}
    assert cinder(world, "POST", "/types", {"volume_type": kind}).ok
    assert cinder(world, "PUT", f"/os-quota-sets/{world.project}", {"quota_set": {"volumes_dear": 1}}).ok
    taken = {host for (host,) in world.sql("SELECT host FROM volume")}
    with zone(world, "dear", min(set(HOSTS) - taken)):
        with world.held("take_copy") as reached:
            assert act(world, first, "os-retype", new_type="dear", migration_policy="on-demand").status_code == 202
            reached()
            again = act(world, second, "os-retype", new_type="dear", migration_policy="on-demand")
            used = cinder(world, "GET", f"/os-quota-sets/{world.project}?usage=true").json()["quota_set"]
        world.wait_idle()
    refused(again, "volumes_dear", 413)
    assert [used[name]["in_use"] for name in ("volumes", "volumes_dear", "gigabytes_dear")] == [2, 1, 1]


def test_a_retype_migrates_only_on_demand(world):
    volume = world.new_volume()
    target = next(name for name in HOSTS if name != one_place(world, volume))
    kind = {"name": "far", "extra_specs": {"RESKEY:availability_zones": "far"}}
    assert cinder(world, "POST", "/types", {"volume_type": kind}).ok
    with zone(world, "far", target):
        refused(act(world, volume, "os-retype", new_type="far"), "on-demand")
        with world.held("take_copy") as reached:
            assert act(world, volume, "os-retype", new_type="far", migration_policy="on-demand").status_code == 202
            reached()
            assert (world.volume(volume)["status"], world.volume(volume)["volume_type"]) == ("retyping", "__DEFAULT__")
        world.wait_idle()
        shown = world.volume(volume)
    assert [shown[name] for name in ("status", "volume_type", "availability_zone")] == ["available", "far", "far"]
    assert one_place(world, volume) == target


def test_a_guest_mirrors_it_and_a_stopped_one_does_not_start_until_it_is_copied(world):
    volume, keeper, server, _ = apart(world)
    snapshot(world, volume)
    assert migrated(world, volume) != keeper
    assert (world.volume(volume)["status"], in_guest(world, server) != []) == ("in-use", True)
    checker.settle(world)
    world.do(server, "os-migrateLive", LIVE)
    world.do(server, "os-stop")
    [(attachment,)] = world.sql("SELECT id FROM volume_attachment")
    with world.held("make_copy") as reached:
        migrate(world, volume, keeper)
        reached()
        world.history.clear()
        for asked in (world.act(server, "os-start"), world.act(server, "reboot", {"type": "HARD"})):
            assert asked.status == 409 and "being migrated" in str(asked.body)
        with pytest.raises(VolumeError, match="being migrated"):
            world.machines[world.show(server)[HOST]].conductor().volume_connection(server, attachment)
        assert world.exports() == []
    assert world.rested(server) and one_place(world, volume) == keeper
    world.do(server, "os-start")
    world.do(server, "suspend")
    refused(act(world, volume, "os-migrate_volume"), "suspended")


@pytest.mark.parametrize("call", ["make_copy", "pivot_volume"])
def test_a_server_that_is_deleted_meanwhile_takes_its_volume_and_the_target_with_it(world, call):
    volume, server = world.new_volume(), world.boot()
    attach(world, server, volume, delete_on_termination=True)
    if call == "make_copy":
        world.do(server, "os-stop")
    with world.held(call, "after") as reached:
        migrate(world, volume)
        reached()
        assert world.act(server, "forceDelete").status == 202
    world.wait_idle()
    assert not world.sql("SELECT id FROM volume")
    assert not any(world.machines[name].volumes.held() for name in HOSTS)


@pytest.mark.covers("S094")
def test_a_swap_has_novas_rules_and_hands_on_the_device(world):
    old, new, small, server = world.new_volume(size=2), world.new_volume(size=3), world.new_volume(), world.boot()
    attach(world, server, old, tag="data", delete_on_termination=True)
    path = f"/v2.1/servers/{server}/os-volume_attachments"
    member = world.users.as_user("demo", "demo")
    assert member.put(f"{path}/{old}", {"volumeAttachment": {"volumeId": new}}).status_code == 403
    tried = [(old, small), (old, server), (new, small), (old, old)]
    assert [world.swap_volume(server, *pair, "2.84").status for pair in tried] == [400, 400, 404, 400]
    with world.held("pivot_volume", "after") as reached:
        asked = world.swap_volume(server, old, new, "2.1")
        assert asked.status == 202
        reached()
        assert [world.volume(one)["status"] for one in (old, new)] == ["detaching", "attaching"]
        assert [one["volumeId"] for one in world.request("GET", path).json()["volumeAttachments"]] == [old]
        assert world.guests(world.show(server)[HOST])[server]["power"] == 3, (
            "it writes to neither until the store knows"
        )
    assert (world.rested(server)["status"], world.outcome(asked)) == ("ACTIVE", ("done", None))
    [shown] = world.request("GET", path).json()["volumeAttachments"]
    assert [shown[name] for name in ("volumeId", "device", "tag", "delete_on_termination")] == [
        new,
        "/dev/vdb",
        "data",
        True,
    ]
    assert [world.volume(one)["status"] for one in (old, new)] == ["available", "in-use"]
    assert (in_guest(world, server), world.guests(world.show(server)[HOST])[server]["power"]) == ([new], 1)
    world.do(server, "os-stop")
    assert world.swap_volume(server, new, old).status == 409


def test_a_guest_that_has_pivoted_without_the_stores_word_never_runs_on_with_that_volume(world):
    old, _, server, (host, _) = apart(world)
    new = world.new_volume()

    def fails(*point):
        if point[:2] == ("after", "pivot_volume"):
            raise DriverError(f"{host}: it fails, having done it")

    world.on_point = fails
    world.swap_volume(server, old, new)
    world.wait_idle()
    assert (world.guests(host)[server]["power"], in_guest(world, server)) == (4, [old])
    assert [world.volume(one)["status"] for one in (old, new)] == ["in-use", "available"]


def test_no_person_at_its_host_starts_a_guest_again_before_the_swap_is_decided(world):
    old, _, server, (host, _) = apart(world)
    new = world.new_volume()
    with world.held("pivot_volume", "after") as reached:
        world.swap_volume(server, old, new)
        reached()
        with pytest.raises(StartRefused, match="being swapped"):
            by_person.reboot(world.machines[host].guests, server, 0)
    assert world.rested(server)["status"] == "ACTIVE" and in_guest(world, server) == [new]


def test_a_guest_is_not_suspended_before_its_host_has_ended_a_swap(world, option):
    old, _, server, _ = apart(world)
    new = world.new_volume()
    option("fail", {"unpause": "*"}, "fake")
    world.swap_volume(server, old, new)
    world.wait_idle()
    asked = world.act(server, "suspend")
    world.wait_idle()
    assert "paused for a volume swap" in world.outcome(asked)[1]
    option("fail", {}, "fake")
    checker.settle(world)
    world.do(server, "suspend")
    assert world.do(server, "resume")["status"] == "ACTIVE" and in_guest(world, server) == [new]


def test_the_volumes_of_an_evicted_host_in_a_shared_pool_go_to_another_before_it_is_forgotten(world, monkeypatch):
    volume = world.new_volume()
    host, real = one_place(world, volume), pools.everything
    row = world.store.read(lambda: VolumeRow.known("id", volume))

    def shared(is_alive):
        return [replace(view, pool=structs.replace(view.pool, shared="ceph")) for view in real(is_alive)]

    with monkeypatch.context() as patch:
        patch.setattr(pools, "everything", shared)
        patch.setattr(world.conductor.controller.bus, "evicted_hosts", lambda: {host: ("", 0.0)})
        world.conductor.forget_evicted_hosts()
    shown = world.volume(volume)
    world.store.write(lambda: VolumeRow.put(**row.__data__))
    world.machines[host].resources.report()
    assert shown["status"] == "available" and not shown[POOL].startswith(host)


def test_a_host_whose_volume_is_taken_over_keeps_no_copy_that_it_had_made_of_it(world):
    volume = world.new_volume()
    host = one_place(world, volume)
    own, other = (host, "fake"), (min(set(HOSTS) - {host}), "fake")
    with world.held("make_copy", "after") as reached:
        migrate(world, volume, max(set(HOSTS) - {host}))
        reached()
        world.store.write(lambda: takeover.hand_over({own: other}))
    world.wait_idle()
    world.store.write(lambda: takeover.hand_over({other: own}))
    assert one_place(world, volume) == host


def _run(world, volume, at=None, controller=True, returns=True):
    """One migration, with a kill `at` the point of that number. The points that it came to."""
    points, before = [], one_place(world, volume)

    def on_point(moment, what, host):
        points.append((moment, what))
        if at == len(points) - 1 and (controller or host != CONTROLLER):
            world.crash(CONTROLLER if controller else host, returns)

    wait_until(lambda: not world.machines[CONTROLLER].engine._pool, "the last commit of what came before")
    world.on_point = on_point
    migrate(world, volume)
    awaited = ("volume.drop_copy", *(() if returns else ("volume.delete",)))  # these may wait for a host
    wait_until(
        lambda: all(step == "await_host" or kind in awaited for kind, _, step, _ in world.unfinished()),
        world.unfinished,
        timeout_s=world.timeout_s,
    )
    world.stop_watching()
    world.heal()
    checker.settle(world)
    moved = one_place(world, volume) != before
    assert world.volume(volume)["migration_status"] == ("success" if moved else "error")
    assert moved or not returns, world.sql("SELECT error FROM operation WHERE error IS NOT NULL")[-2:]
    return points


@pytest.mark.once
@pytest.mark.parametrize(
    ("use", "victims"), [("free", 1), *(pytest.param(use, 3, marks=pytest.mark.long) for use in ("free", "mirrored"))]
)
@pytest.mark.full
def test_no_crash_loses_doubles_or_leaks_a_volume(world, option, use, victims):
    volume, server = world.new_volume(), world.boot() if use == "mirrored" else ""
    if server:
        attach(world, server, volume)
        snapshot(world, volume)
    for number, point in enumerate(_run(world, volume)):
        for controller, returns in VICTIMS[point[0]][:victims]:
            print(f"kill at {number} {point}, controller: {controller}, back at once: {returns}")
            option("host_timeout", 120 if returns else 0, "volume")
            _run(world, volume, number, controller, returns)
            if server and world.show(server)["status"] == "SHUTOFF":
                assert not returns
                world.do(server, "os-start")


def test_the_old_place_is_kept_until_the_new_one_knows_that_it_is_the_volume(world):
    """Else a store that is restored meanwhile would take the only copy for a target that has failed."""
    volume = world.new_volume()
    old = one_place(world, volume)
    with world.held("drop_copy", "after") as reached:
        migrate(world, volume)
        reached()
        world.cut.update(set(HOSTS) - {old})
    wait_until(lambda: world.volume(volume)["migration_status"] == "success", world.unfinished)
    wait_until(lambda: [(kind, step) for kind, _, step, _ in world.unfinished()] == [("volume.delete", "act")])
    gevent.sleep(10 * retry.DELETION.pause_s)  # no event says that nothing happens
    assert volume in world.machines[old].volumes.drivers["fake"].volumes
    world.heal()
    world.wait_idle()
    assert one_place(world, volume) != old


@pytest.mark.parametrize("is_evicted", [True, False])
def test_the_old_place_can_be_chosen_if_the_new_host_is_lost_at_the_decision(world, monkeypatch, is_evicted):
    monkeypatch.setattr(inventory, "RECONNECT_TIMEOUT_S", 0)
    volume = world.new_volume()
    old = one_place(world, volume)
    waiting, chosen = Event(), Event()
    new = max(set(HOSTS) - {old, CONTROLLER})
    with world.held("drop_copy", "after") as reached:
        migrate(world, volume, new)
        reached()
        world.kill(new)
    wait_until(lambda: [(kind, step) for kind, _, step, _ in world.unfinished()] == [("volume.delete", "act")])
    if is_evicted:
        monkeypatch.setattr(world.conductor.controller.bus, "evicted_hosts", lambda: {new: ("", 0.0)})
        world.wait_idle()
        assert differences(world)[volume].detail.endswith("the database uses none")
    else:  # The deletion has read its row, and continues only after the choice.

        def deliver_late(*arguments):
            waiting.set()
            chosen.wait()
            return exports.deliver(*arguments)

        monkeypatch.setattr(delete, "exports", SimpleNamespace(**vars(exports) | {"deliver": deliver_late}))
        waiting.wait()
    assert differences(world, apply=True, choose=[f"{volume}@{old}"])[volume].applied
    chosen.set()
    world.conductor.close_volume_exports()
    world.wait_idle()
    assert volume in world.machines[old].volumes.drivers["fake"].volumes
    assert world.sql("SELECT id, host, status FROM volume") == [(volume, old, "available")]
    world.heal()
    [unused] = differences(world).values()
    client(world).ask("recovery.discard", copy=unused.copies[0])
    assert one_place(world, volume) == old
