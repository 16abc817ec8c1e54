"""Backups of volumes while machines die; plans that make them; and what volumes count as used."""

from __future__ import annotations

import itertools
import json

import pytest

from nova0.controller.api.compute.views import times
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.hosts import retry
from nova0.controller.image import catalogue, storage
from nova0.controller.volume import usage
from nova0.controller.volume.operations import base
from tests.operations import checker
from tests.operations.test_boot_from_volume import backed, mapping, volumes_of
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until

V, PLANS = "/volume/v3", "/nova0/v1/backup-plans"


def listed(world, kind):
    return world.request("GET", f"{V}/{kind}/detail").json()[kind]


def left(world):
    copies = [file for host in HOSTS for file in world.host_dirs[host].glob("volume-copies/*")]
    return copies + [
        file for name in ("backup-*", "copy-*") for file in storage.folder(world.controller_dir).glob(name)
    ]


def back_up(world, volume):
    return world.request("POST", f"{V}/backups", {"backup": {"volume_id": volume}}).json()["backup"]["id"]


@pytest.fixture(autouse=True)
def nothing_stays(world, monkeypatch):
    monkeypatch.setattr(retry.VOLUME_STEP, "pause_s", 0.02)
    monkeypatch.setattr("nova0.controller.image.cleaner.IMPORTS_S", 0.05)
    yield
    for plan in world.request("GET", PLANS).json()["backup_plans"]:
        world.request("DELETE", f"{PLANS}/{plan['id']}")
    for kind in ("backups", "snapshots"):
        for one in listed(world, kind):
            assert world.request("DELETE", f"{V}/{kind}/{one['id']}").status_code == 202
    world.wait_idle()
    wait_until(lambda: not left(world), "the bytes of backups are gone")


@pytest.mark.parametrize("victim", ["host", pytest.param("controller", marks=pytest.mark.long)])
@pytest.mark.parametrize("what", ["create", "restore", "restore to a new one"])
def test_it_ends_well_whenever_a_machine_is_killed(world, what, victim):
    volume = world.new_volume()
    first = back_up(world, volume)
    world.wait_idle()
    for at in itertools.count():
        points = []

        def on_point(moment, call, host, at=at, points=points):
            if victim == "controller" or host != CONTROLLER:
                points.append(call)
                if len(points) == at + 1:
                    world.crash(CONTROLLER if victim == "controller" else host, returns=True)

        world.on_point, backup, target = on_point, first, volume
        if what == "create":
            backup = back_up(world, volume)
        else:
            wanted = {"restore": {"volume_id": volume} if what == "restore" else {}}
            target = world.request("POST", f"{V}/backups/{first}/restore", wanted).json()["restore"]["volume_id"]
        wait_until(lambda target=target: world.volume(target)["status"] not in ("backing-up", "restoring-backup"))
        world.stop_watching()
        world.heal()
        statuses = {one["status"] for kind in ("volumes", "backups") for one in listed(world, kind)}
        assert statuses == {"available"}, (at, points)
        if backup != first:
            world.request("DELETE", f"{V}/backups/{backup}")
        if target != volume:
            world.request("DELETE", f"{V}/volumes/{target}")
            world.wait_idle()
        if len(points) <= at:
            break
    assert at >= 4


@pytest.mark.parametrize("kind", ["backup", "volume"])
def test_a_forced_delete_ends_its_making(world, kind):
    volume = world.new_volume()
    with world.held("drop_copy" if kind == "backup" else "offer_copy") as reached:
        ids = {"volume": volume, "backup": back_up(world, volume)}
        reached()
        assert world.request("DELETE", f"{V}/backups/{ids['backup']}").status_code == 400
        assert world.request("POST", f"{V}/{kind}s/{ids[kind]}/action", {"os-force_delete": {}}).status_code == 202
    world.wait_idle()
    statuses = [[one["status"] for one in listed(world, each)] for each in ("volumes", "backups")]
    assert statuses == ([["available"], []] if kind == "backup" else [[], ["error"]])


def plan(world, **wanted):
    answer = world.request("POST", PLANS, {"backup_plan": {"period": "daily", "rotation": 2} | wanted})
    assert answer.status_code == 201, answer.text


def a_day(world):
    """The errors of each plan."""
    world.later(86_400)
    for _ in ("begin", "rotate"):
        world.conductor.run_backup_plans()
        world.wait_idle()
    plans = world.request("GET", PLANS).json()["backup_plans"]
    return ["".join(run["error"] or "" for run in one["last_runs"]) for one in plans]


@pytest.mark.parametrize("kind", ["snapshot", "backup"])
def test_a_plan_keeps_its_newest_and_deletes_only_its_own(world, kind):
    server = backed(world, mapping("blank", volume_size=1, delete_on_termination=True))
    checker.settle(world)  # It reads only recent notifications, and the plan will send many.
    root, data = volumes_of(world, server)
    own = world.request("POST", f"{V}/{kind}s", {kind: {"volume_id": root, "force": True}}).json()[kind]["id"]
    world.wait_idle()
    plan(world, server_id=server, makes=kind)
    days = []
    for _ in range(3):
        assert a_day(world) == [""]
        days.append({one["id"] for one in listed(world, f"{kind}s")})
    assert days[0] & days[2] == {own} and len(days[1] & days[2]) == 3
    assert sorted(one["volume_id"] for one in listed(world, f"{kind}s")) == sorted([root] * 3 + [data] * 2)


@pytest.mark.parametrize(("kind", "call"), [("snapshot", "snapshot"), ("backup", "offer_copy")])
def test_a_plan_keeps_its_only_copy_until_the_next_is_complete(world, kind, call):
    def statuses():
        return {one["id"]: one["status"] for one in listed(world, f"{kind}s")}

    plan(world, volume_id=world.new_volume(), makes=kind, rotation=1)
    assert a_day(world) == [""]
    [old] = statuses()
    world.later(86_400)
    with world.held(call) as reached:
        world.conductor.run_backup_plans()
        reached()
        world.conductor.run_backup_plans()
        during = statuses()
    world.wait_idle()
    assert during.pop(old, "deleted") == "available" and list(during.values()) == ["creating"]
    world.conductor.run_backup_plans()
    world.wait_idle()
    assert statuses() == dict.fromkeys(during, "available")


def test_a_full_quota_and_an_absent_host_are_shown_and_stop_no_other_plan(world, option, monkeypatch):
    away = world.new_volume()
    [(host,)] = world.sql("SELECT host FROM volume WHERE id = ?", away)
    hints = {"OS-SCH-HNT:scheduler_hints": {"different_host": [away]}}
    here = world.request("POST", f"{V}/volumes", {"volume": {"size": 1}} | hints).json()["volume"]["id"]
    world.wait_idle()
    plan(world, volume_id=here, makes="backup")
    plan(world, volume_id=away)
    plan(world, volume_id=here)
    option("backups", 0, "quota")
    option("host_timeout", 0, "volume")
    monkeypatch.setattr(base, "ASK_S", 0)
    world.cut.add(host)
    full, absent, fine = a_day(world)
    assert "BackupLimitExceeded" in full and "is unreachable" in absent and host not in absent and not fine
    world.heal()
    assert a_day(world)[1] == ""
    assert [one["status"] for one in listed(world, "snapshots")] == ["available"] * 3


def test_a_server_whose_record_is_broken_stops_no_plan(world):
    server, volume = backed(world), world.new_volume()
    plan(world, server_id=server)
    plan(world, volume_id=volume)
    [(spec,)] = world.sql("SELECT spec FROM instance WHERE uuid = ?", server)

    def put(text):
        world.store.write(lambda: DATABASE.execute_sql("UPDATE instance SET spec = ? WHERE uuid = ?", (text, server)))

    put("{}")
    try:
        broken, fine = a_day(world)
    finally:
        put(spec)
    assert broken and not fine and [one["volume_id"] for one in listed(world, "snapshots")] == [volume]


def test_only_admins_read_a_hosts_error_of_a_planned_backup_of_a_server(world, option):
    plan(world, server_id=world.boot(host="lab1"))
    option("fail", {"export_disk": "*"}, "fake")
    assert "lab1" in a_day(world)[0]
    [run] = world.users.demo.get(PLANS).json()["backup_plans"][0]["last_runs"]
    assert "req-" in run["error"] and "lab1" not in run["error"]


def test_a_transfer_within_a_project_ends_no_period_of_usage(world):
    volume = world.new_volume()
    offer = world.request("POST", f"{V}/os-volume-transfer", {"transfer": {"volume_id": volume}}).json()["transfer"]
    accept = {"accept": {"auth_key": offer["auth_key"]}}
    assert world.request("POST", f"{V}/os-volume-transfer/{offer['id']}/accept", accept).ok
    assert not world.sql("SELECT id FROM volume_usage WHERE resource_id = ?", volume)


def test_usage_counts_each_size_for_as_long_as_it_was_there(world, monkeypatch):
    def at_hour(hour, method, path, body=None):
        monkeypatch.setattr(usage, "now", lambda: start + hour * 3600)
        answer = world.request(method, path, body)
        world.wait_idle()
        assert answer.ok, answer.text
        return answer

    def used(query):
        [one] = at_hour(20, "GET", f"/nova0/v1/volume-usage?end=2999-01-01T00:00:00{query}").json()["volume_usages"]
        return [round(one[f"{kind}_gib_hours"], 1) for kind in ("volume", "snapshot", "backup")]

    # The volumes of earlier tests would count for as long as those tests ran.
    world.store.write(usage.VolumeUsageRow.delete().execute)
    volume, _ = world.new_volume(size=2), world.new_volume(size=1)
    [(start,)] = world.sql("SELECT created_at FROM volume WHERE id = ?", volume)
    at_hour(0, "POST", f"{V}/snapshots", {"snapshot": {"volume_id": volume}})
    backup = back_up(world, volume)
    world.wait_idle()
    at_hour(3, "POST", f"{V}/volumes/{volume}/action", {"os-extend": {"new_size": 5}})
    at_hour(4, "DELETE", f"{V}/volumes/{volume}?cascade=true")
    at_hour(10, "DELETE", f"{V}/backups/{backup}")
    assert used("") == [2 * 3 + 5 * 1 + 20, 2 * 4, 2 * 10]
    assert used(f"&start={times.micro(start + 5 * 3600)}") == [15, 0, 2 * 5]
    assert world.users.stranger.get("/nova0/v1/volume-usage").json() == {"volume_usages": []}
    assert world.users.stranger.get("/nova0/v1/volume-usage?all_projects=true").status_code == 403


def test_a_temporary_file_is_removed_only_if_no_operation_uses_it(world):
    volume = world.new_volume()
    with world.held("offer_copy") as reached:
        back_up(world, volume)
        reached()
        [(data,)] = world.sql("SELECT data FROM operation WHERE kind = 'backup.create' AND subject = ?", volume)
        storage.make_folder(world.controller_dir)
        (used := storage.path(world.controller_dir, f"copy-{json.loads(data)['copy']}.index")).touch()
        (forgotten := storage.path(world.controller_dir, "copy-1.qcow2")).touch()
        catalogue.remove_deleted(world.conductor.controller.store, world.controller_dir)
        assert (used.exists(), forgotten.exists()) == (True, False)
    world.wait_idle()
