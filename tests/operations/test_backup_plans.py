"""A server's plan saves its volumes with its root disk, and one restore returns them. The disks are simulated."""

import pytest

from nova0.controller.compute import backup_health, backup_plans
from nova0.controller.compute.operations import save_volumes
from nova0.controller.db.compute_tables import BackupPlanRow
from nova0.controller.volume.backups import sets
from nova0.controller.volume.tables import VolumeBackupRow
from nova0.host.operations import snapshots
from nova0.objects.errors import NoSpace
from tests.operations import checker
from tests.operations.test_boot_from_volume import backed, mapping, volumes_of
from tests.operations.test_server_snapshots import disk, done
from tests.operations.test_server_volumes import attach, detach
from tests.operations.test_volume_backups import PLANS, V, listed
from tests.operations.world import CONTROLLER
from tests.tiers import sample
from tests.waiting import wait_until


@pytest.fixture(autouse=True)
def _remove_plans(world):
    yield
    forget(world)


def forget(world):
    world.store.write(BackupPlanRow.delete().execute)
    world.wait_idle()
    for one in listed(world, "backups"):
        assert world.request("DELETE", f"{V}/backups/{one['id']}").ok


def add(world, **wanted):
    answer = world.request("POST", PLANS, {"backup_plan": {"period": "daily", "rotation": 2} | wanted})
    assert answer.status_code == 201, answer.text
    return answer.json()["backup_plan"]


def show(world, plan):
    return world.request("GET", f"{PLANS}/{plan['id']}").json()["backup_plan"]


def change(world, plan, **wanted):
    return world.request("PATCH", f"{PLANS}/{plan['id']}", {"backup_plan": wanted})


def start(world, plan):
    answer = world.request("POST", f"{PLANS}/{plan['id']}/run")
    assert answer.status_code == 202, answer.text
    return answer.json()["backup_plan"]


def run(world, plan):
    """Run a plan and the periodic task that follows, and return the results."""
    start(world, plan)
    world.wait_idle()
    tick(world)
    shown = show(world, plan)
    assert not shown["running"]
    return shown["last_runs"]


def tick(world):
    begun = int(world.conductor.run_backup_plans().split()[0])
    world.wait_idle()
    return begun


def backups(world, server):
    return world.request("GET", f"/nova0/v1/servers/{server}/plan-backups").json()["backups"]


def volumes_in(backup):
    return sorted(one["volume_id"] for one in backup["volumes"])


def restore(world, server, backup, **body):
    return world.ask(server, "restoreBackup", "POST", f"/plan-backups/{backup['id']}/restore", body, api="/nova0/v1")


def overwritten(world, asked):
    query = "SELECT subject FROM operation WHERE request_id = ? AND subject_kind = 'volume' AND state = 'done'"
    return sorted(id for (id,) in world.sql(query, asked.request_id))


def with_volume(world, **more):
    server, volume = world.boot(host="lab1"), world.new_volume(name="data")
    attach(world, server, volume, **more)
    return server, volume


def issues(world):
    return [one.what for one in backup_health.issues(world.services)]


def host_snapshots(world):
    return [path for one in world.host_dirs.values() for path in one.glob("instances/*/*.snapshot")]


@pytest.mark.postgresql
@pytest.mark.parametrize("makes", ["snapshot", "backup"])
def test_a_plan_saves_disk_and_volume_at_one_instant_and_one_restore_returns_both(world, option, makes):
    server, volume = with_volume(world)
    option("snapshots", 0, "quota")
    option("backups", 0, "quota")
    plan, saved = add(world, server_id=server, makes=makes), disk(world, server).read_text()
    assert plan["omits"] == [] and "controller's disk" in plan["stored_in"] and f"{makes}s)" in plan["stored_in"]
    with world.held("snapshot") as reached:
        assert start(world, plan)["running"]
        reached()
        assert world.guests("lab1")[server]["power"] == 3
        assert [one["running"] for one in start(world, plan)["last_runs"]] == [True]
        disk(world, server).write_text("written after the instant")
    world.wait_idle()
    assert tick(world) == 0 and world.guests("lab1")[server]["power"] == 1 and not host_snapshots(world)
    [result], [backup] = show(world, plan)["last_runs"], backups(world, server)
    assert (result["error"], result["omitted"], result["running"]) == (None, [], False)
    assert backup["volumes"][0][f"{makes}_id"] and backup["stored_in"] == result["stored_in"] == plan["stored_in"]
    assert len(world.sql("SELECT id FROM volume_snapshot")) == (makes == "snapshot")
    used = world.request("GET", f"{V}/limits").json()["limits"]["absolute"]
    assert (used["totalSnapshotsUsed"], used["totalBackupsUsed"], used["totalGigabytesUsed"]) == (0, 0, 1)
    [usage] = world.request("GET", "/nova0/v1/volume-usage").json()["volume_usages"]
    assert usage["snapshot_gib_hours"] == usage["backup_gib_hours"] == 0

    done(world, asked := restore(world, server, backup))
    assert overwritten(world, asked) == [volume] and world.volume(volume)["status"] == "in-use"
    assert (world.show(server)["status"], world.show(server)["image"]["id"]) == ("ACTIVE", backup["image_id"])
    assert world.session.get(f"{world.url}/image/v2/images/{backup['image_id']}/file").text == saved
    assert "block_device_mapping" not in world.request("GET", f"/image/v2/images/{backup['image_id']}").json()
    detach(world, server, volume)
    assert "no longer attached" in str(restore(world, server, backup).body)
    done(world, asked := restore(world, server, backup, volumes=False))
    assert overwritten(world, asked) == []


@pytest.mark.parametrize("makes", ["snapshot", "backup"])
def test_the_volumes_of_a_volume_backed_server_are_saved_and_restored_together(world, makes):
    server = backed(world, mapping("blank", volume_size=1))
    plan, volumes = add(world, server_id=server, makes=makes), volumes_of(world, server)
    with world.held("snapshot") as reached:
        start(world, plan)
        reached()
        assert world.guests(world.sql("SELECT host FROM instance WHERE uuid = ?", server)[0][0])[server]["power"] == 3
    world.wait_idle()
    tick(world)
    results = show(world, plan)["last_runs"]
    assert [(one["volume_id"], one["error"], one["omitted"]) for one in results] == [(id, None, []) for id in volumes]
    [backup] = backups(world, server)
    assert volumes_in(backup) == sorted(volumes) and backup["name"].startswith(world.show(server)["name"] + "-daily-")
    assert (
        len(listed(world, f"{makes}s"))
        == 2
        == len(world.sql("SELECT id FROM volume_snapshot UNION SELECT id FROM volume_backup"))
    )
    world.do(server, "rebuild", {"imageRef": world.new_image(os_distro="other")})
    done(world, asked := restore(world, server, backup))
    assert overwritten(world, asked) == sorted(volumes)
    assert world.record(server).image_properties["image_id"] == world.image


def test_a_volume_backed_server_keeps_its_copies_if_its_guest_cannot_be_paused(world, monkeypatch):
    server = backed(world, mapping("blank", volume_size=1))
    monkeypatch.setattr(snapshots, "quiesce", refuse)
    results = run(world, add(world, server_id=server))
    assert [(one["error"], one["omitted"]) for one in results] == [(None, [backup_plans.NO_INSTANT])] * 2
    assert len(listed(world, "snapshots")) == 2


def test_a_volume_backed_server_keeps_its_last_copies_while_the_next_can_still_be_rolled_back(world):
    server = backed(world, mapping("blank", volume_size=1))
    run(world, plan := add(world, server_id=server, rotation=1))
    query = "SELECT id FROM volume_snapshot WHERE volume_id = ?", volumes_of(world, server)[-1]
    before = world.sql(*query)
    with world.held("end_hold") as reached:
        start(world, plan)
        reached()
        world.conductor.run_backup_plans()
        assert world.act(server, "forceDelete").status == 202
    world.wait_idle()
    assert len(before) == 1 and world.sql(*query) == before


def refuse(*arguments, **options):
    raise NoSpace("lab1: the disk is full")


@pytest.mark.parametrize("cause", ["hold", "export", "resumed", "late", "pool"])
def test_the_image_is_made_when_a_volume_cannot_be_copied(world, monkeypatch, cause):
    server, _ = with_volume(world)
    plan = add(world, server_id=server)
    with monkeypatch.context() as patch:
        patch.setattr(
            *{
                "hold": (snapshots, "quiesce", refuse),
                "export": ("nova0.host.virt.fake_snapshots.FakeSnapshots.export", refuse),
                "resumed": (snapshots, "MAX_HOLD_S", 0),
                "late": (save_volumes, "MAX_WAIT_S", 0),
                "pool": (sets, "POOL_RESERVE", 1),
            }[cause]
        )
        with world.held("snapshot" if cause in ("resumed", "late") else "none") as reached:
            start(world, plan)
            if cause in ("resumed", "late"):
                reached()
                wait_until(lambda: world.guests("lab1")[server]["power"] == 1)
        world.wait_idle()
    [result] = world.users.demo.get(f"{PLANS}/{plan['id']}").json()["backup_plan"]["last_runs"]
    assert result["omitted"] == ["volume data"] and "Volume data was not" in result["error"]
    assert "lab1" not in result["error"] and world.guests("lab1")[server]["power"] == 1
    assert [one["volumes"] for one in backups(world, server)] == [[]]
    assert not world.sql("SELECT id FROM volume_snapshot") and not host_snapshots(world)
    world.later(backup_plans.RETRY_S)
    assert tick(world) == 0 and ["Volume data was not" in one for one in issues(world)] == [True]
    assert run(world, plan)[0]["omitted"] == [] == issues(world)


@pytest.mark.postgresql
def test_copies_end_with_their_image_and_are_bounded_across_plans(world, option):
    def counts():
        return [len(one["volumes"]) for one in backups(world, server)]

    server, _ = with_volume(world)
    option("plan_copies_per_volume", 2, "volume")
    plan = add(world, server_id=server, rotation=1000, time="03:00")
    other = add(world, server_id=server, rotation=1, time="04:00")
    assert plan["omits"] == ["the volumes in all but the newest 2 backups"]
    for one in (plan, plan, other):
        run(world, one)
    assert counts() == [1, 1, 0]
    assert change(world, plan, period="weekly", rotation=1).ok
    run(world, plan)
    assert counts() == [1, 1] and len(world.sql("SELECT id FROM volume_snapshot")) == 2
    assert world.request("DELETE", f"{PLANS}/{plan['id']}").ok
    assert world.request("DELETE", f"/image/v2/images/{backups(world, server)[1]['image_id']}").ok
    tick(world)
    assert counts() == [1] and len(world.sql("SELECT id FROM volume_snapshot")) == 1


def test_a_backup_that_is_larger_than_its_volume_is_refused_before_the_server_stops(world):
    server, volume = with_volume(world)
    run(world, add(world, server_id=server, makes="backup"))
    world.services.store.write(lambda: VolumeBackupRow.change({"volume_id": volume}, size_gb=2))
    asked = restore(world, server, backups(world, server)[0])
    assert asked.status == 409 and f"`nova0 volume extend {volume} 2`" in str(asked.body)


def test_managed_volume_backups_have_an_allowance(world, option):
    server, _ = with_volume(world)
    option("backup_gigabytes", 1, "quota")
    plan = add(world, server_id=server, makes="backup")
    assert run(world, plan)[0]["error"] is None
    assert "allowance of 1 GiB" in run(world, plan)[0]["error"]
    assert not world.sql("SELECT id FROM volume_snapshot")


def test_managed_snapshots_are_not_listed_and_block_nothing(world):
    server, doomed = with_volume(world, delete_on_termination=True)
    deleted, given, reverted = others = [world.new_volume() for _ in range(3)]
    own = world.request("POST", f"{V}/snapshots", {"snapshot": {"volume_id": reverted}}).json()["snapshot"]["id"]
    for volume in others:
        attach(world, server, volume)
    run(world, add(world, server_id=server))
    assert [one["id"] for one in listed(world, "snapshots")] == [own]
    assert len(world.request("GET", "/v2.1/os-snapshots", version="2.35").json()["snapshots"]) == 1

    def ask(method, path, body=None):
        headers = {"OpenStack-API-Version": "volume 3.65"}
        answer = world.session.request(method, f"{world.url}{V}{path}", json=body, headers=headers)
        assert answer.ok, answer.text
        world.wait_idle()
        return answer

    assert len(ask("GET", "/snapshots?consumes_quota=false").json()["snapshots"]) == 4
    world.do(server, "forceDelete")
    assert world.volume(doomed)["status"] == "gone" and volumes_in(backups(world, server)[0]) == sorted(others)
    ask("DELETE", f"/volumes/{deleted}")
    ask("POST", f"/volumes/{reverted}/action", {"revert": {"snapshot_id": own}})
    offer = ask("POST", "/volume-transfers", {"transfer": {"volume_id": given, "no_snapshots": True}}).json()[
        "transfer"
    ]
    ask("POST", f"/volume-transfers/{offer['id']}/accept", {"accept": {"auth_key": offer["auth_key"]}})
    assert world.sql("SELECT DISTINCT volume_id FROM volume_snapshot") == [(reverted,)]


@pytest.mark.postgresql
def test_a_plan_names_what_it_omits_and_which_servers_it_protects(world):
    flavor = {"name": "scratch", "vcpus": 1, "ram": 64, "disk": 1, "OS-FLV-EXT-DATA:ephemeral": 1}
    flavor_id = world.request("POST", "/v2.1/flavors", {"flavor": flavor}).json()["flavor"]["id"]
    server, named, _ = world.boot(name="web", tags=["prod"], flavorRef=flavor_id), world.boot(), world.boot()
    fixed = world.new_volume(name="fixed")
    assert world.request("POST", f"{V}/volumes/{fixed}/action", {"os-update_readonly_flag": {"readonly": True}}).ok
    attach(world, server, fixed)
    done(world, world.attach_share(server, share := world.new_share(server)))
    omits = ["read-only volume fixed", f"share {share}", "ephemeral disk vdb"]
    plan = add(world, tag="prod")
    assert plan["omits"] == [f"web: {one}" for one in omits]
    assert [(one["omitted"], one["error"]) for one in run(world, plan)] == [(omits, None)]
    add(world, server_id=named)
    assert world.store.read(backup_plans.protected_servers) == {server, named}
    assert world.request("POST", f"{PLANS}/{add(world, tag='unused')['id']}/run").status_code == 409
    assert world.request("DELETE", f"/v2.1/flavors/{flavor_id}").ok


def test_a_plan_with_a_time_of_day_runs_once_when_that_time_has_passed(world, monkeypatch):
    def at(hours):
        monkeypatch.setattr(backup_plans, "now", lambda: midnight + hours * 3600)
        return tick(world)

    midnight = 20_000 * 86_400
    plan = add(world, volume_id=world.new_volume(), time="03:00")
    assert (plan["time"], plan["time_zone"], plan["running"]) == ("03:00", "UTC", False)
    world.store.write(lambda: BackupPlanRow.change({"id": plan["id"]}, scheduled_at=midnight))
    assert [at(hours) for hours in (1, 3, 4, 26, 100, 101)] == [0, 1, 0, 0, 1, 0]
    for wrong in ({"time": "24:00"}, {"time": "3:00"}, {"time_zone": "../etc/passwd"}, {"rotation": 0}, {"tag": "a"}):
        assert change(world, plan, **wrong).status_code == 400
    untimed = add(world, volume_id=plan["volume_id"])
    assert change(world, plan, time=None).status_code == 409
    assert change(world, untimed, time="03:00", time_zone="Asia/Tokyo").json()["backup_plan"]["time"] == "03:00"


def test_another_project_sees_and_changes_nothing(world):
    server = world.boot()
    run(world, plan := add(world, server_id=server))
    stranger, path = world.users.stranger, f"{PLANS}/{plan['id']}"
    own = f"/nova0/v1/servers/{server}/plan-backups"
    answers = [
        stranger.get(path),
        stranger.patch(path, {"backup_plan": {"rotation": 1}}),
        stranger.post(f"{path}/run", None),
        stranger.get(own),
        stranger.post(f"{own}/{backups(world, server)[0]['id']}/restore", {}),
    ]
    assert [one.status_code for one in answers] == [404] * 5
    assert restore(world, world.boot(), backups(world, server)[0]).status == 404


CRASHES = [
    (root, work, victim)
    for root in ("local", "volume")
    for work in ("save", "restore")
    for victim in (CONTROLLER, "host")
]


@pytest.mark.once
@pytest.mark.parametrize(("root", "work", "victim"), sample(CRASHES, gate=[("local", "save", CONTROLLER)]))
def test_a_crash_at_any_point_leaves_no_paused_guest_and_no_partial_result(world, root, work, victim):
    server = with_volume(world)[0] if root == "local" else backed(world, mapping("blank", volume_size=1))
    plan, volumes = add(world, server_id=server, rotation=1), sorted(volumes_of(world, server))
    run(world, plan)

    def attempt(crash_at):
        """Return the number of points that were passed."""
        points = []

        def on_point(moment, what, host):
            if moment in (("commit", "after") if victim == CONTROLLER else ("after",)):
                points.append(what)
                if len(points) == crash_at:
                    world.crash(CONTROLLER if victim == CONTROLLER else host, True)

        world.on_point = on_point
        asked = start(world, plan) if work == "save" else restore(world, server, backups(world, server)[0])
        world.wait_idle()
        world.stop_watching()
        world.heal()
        tick(world)
        checker.settle(world)
        assert world.show(server)["status"] == "ACTIVE" and not host_snapshots(world)
        [backup] = backups(world, server)
        if work == "restore":
            assert (world.outcome(asked)[0], overwritten(world, asked)) == ("done", volumes)
        elif victim == CONTROLLER or not any(one["omitted"] for one in show(world, plan)["last_runs"]):
            assert volumes_in(backup) == volumes
        assert len(world.sql("SELECT id FROM volume_snapshot")) == len(backup["volumes"])
        return len(points)

    count = attempt(0)
    assert count > 3
    for number in range(count):
        attempt(number + 1)
