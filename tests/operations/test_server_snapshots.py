"""Snapshots belong to their server, and no other operation loses one without saying so. The disks are simulated."""

import base64
import json

import pytest

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Topic
from nova0.host.operations import snapshots
from nova0.objects.errors import DriverError
from nova0.objects.host import SERVICE_VERSION
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.operations.test_boot_from_volume import backed, volumes_of
from tests.operations.test_firmware import MODERN, tpm_of, write_state
from tests.operations.test_server_volumes import attach
from tests.waiting import wait_until


def done(world, asked):
    assert asked.status == 202, asked.body
    world.wait_idle()
    assert world.outcome(asked) == ("done", None)


def disk(world, server):
    return world.disk(world.show(server)[HOST], server)


@pytest.mark.postgresql
def test_a_name_is_local_to_its_server_and_a_snapshot_follows_every_move(world, option):
    web, db = world.boot(imageRef=world.new_image(**MODERN)), world.boot()
    write_state(world, web, b"sealed key")
    for server, name in ((web, "one"), (db, "one"), (web, "two")):
        done(world, world.take_snapshot(server, name))
    assert world.take_snapshot(web).status == 409
    option("snapshots_per_server", 2)
    assert world.take_snapshot(web, "three").status == 403
    foreign = world.snapshots(db)["one"]["id"]
    assert world.request("POST", f"/nova0/v1/servers/{web}/snapshots/{foreign}/restore", {}).status_code == 404
    world.refused(web, "shelve", None, 409, "(one, two)")

    before, data = world.show(web), disk(world, web).read_text()
    world.do(web, "rebuild", {"imageRef": world.image})
    for action, body in (("os-migrateLive", LIVE), ("migrate", None), ("revertResize", None)):
        world.do(web, action, body)
    disk(world, web).write_text("damaged")
    done(world, world.restore_snapshot(web))
    assert (disk(world, web).read_text(), tpm_of(world, web)) == (data, b"sealed key")
    assert all(world.show(web)[key] == before[key] for key in ("image", "addresses", "status"))
    assert list(world.snapshots(web)) == ["one", "two"]


def test_an_evacuation_marks_the_snapshots_that_stay_behind(world):
    server = world.boot()
    done(world, world.take_snapshot(server))
    world.fence(world.show(server)[HOST])
    world.do(server, "evacuate", {})
    assert world.snapshots(server)["one"]["status"] == "lost" and world.restore_snapshot(server).status == 409
    done(world, world.delete_snapshot(server))


def test_missing_data_is_noticed_before_the_guest_stops(world):
    server = world.boot(host="lab1")
    done(world, world.take_snapshot(server))
    next(disk(world, server).parent.glob("*.snapshot")).unlink()
    asked = world.restore_snapshot(server)
    assert world.rested(server)["status"] == "ACTIVE" and "no longer has the data" in world.outcome(asked)[1]
    assert world.guests("lab1")[server]["boots"] == 1


def test_a_volume_that_the_user_leaves_out_is_not_reverted(world):
    server, volume = world.boot(), world.new_volume()
    attach(world, server, volume)
    done(world, world.take_snapshot(server, volumes=True))
    done(world, world.restore_snapshot(server, volumes=False))
    assert not world.sql("SELECT id FROM operation WHERE kind = 'volume.revert' AND subject = ?", volume)


def test_a_volume_that_another_server_has_now_is_not_reverted(world):
    server, other, volume = backed(world), world.boot(), world.new_volume()
    [root] = volumes_of(world, server)
    attach(world, server, volume)
    done(world, world.take_snapshot(server, volumes=True))
    done(world, world.detach_volume(server, volume))
    attach(world, other, volume)
    assert "no longer attached" in str(world.restore_snapshot(server).body)
    done(world, world.restore_snapshot(server, volumes=False))
    assert world.sql("SELECT subject FROM operation WHERE kind = 'volume.revert'") == [(root,)]
    world.do(server, "forceDelete")
    assert world.volume(root)["status"] == "gone"
    assert not world.sql("SELECT id FROM volume_snapshot UNION SELECT id FROM server_snapshot")


@pytest.mark.parametrize("expires", [False, True])
def test_the_guest_is_paused_until_its_volumes_have_their_snapshots(world, monkeypatch, expires):
    server = world.boot(host="lab1")
    attach(world, server, world.new_volume())
    monkeypatch.setattr(snapshots, "MAX_HOLD_S", 0 if expires else 60)
    with world.held("snapshot") as reached:
        asked = world.take_snapshot(server, volumes=True)
        reached()
        wait_until(lambda: world.guests("lab1")[server]["power"] == (1 if expires else 3))
    assert world.rested(server)["status"] == "ACTIVE" and world.guests("lab1")[server]["power"] == 1
    assert world.outcome(asked)[0] == ("failed" if expires else "done")
    assert len(world.snapshots(server)) == len(world.sql("SELECT id FROM volume_snapshot")) == (not expires)


def test_a_guest_that_resumed_early_is_thawed(world):
    server = world.boot(host="lab1")
    attach(world, server, world.new_volume())
    with world.held("snapshot") as reached:
        asked = world.take_snapshot(server, volumes=True)
        reached()
        assert world.guests("lab1")[server]["frozen"]
        world.machines["lab1"].driver.unpause(server)
    world.wait_idle()
    assert world.outcome(asked)[0] == "failed" and not world.guests("lab1")[server]["frozen"]


@pytest.mark.postgresql
def test_the_status_follows_the_snapshots_of_the_volumes(world):
    def delete_part(volume):
        [(id,)] = world.sql("SELECT id FROM volume_snapshot WHERE volume_id = ?", volume)
        assert world.request("DELETE", f"/volume/v3/snapshots/{id}").ok
        world.wait_idle()
        return world.snapshots(server)["one"]["status"]

    server, data = backed(world), world.new_volume()
    [root] = volumes_of(world, server)
    attach(world, server, data)
    done(world, world.take_snapshot(server, volumes=True))
    assert delete_part(data) == "incomplete" and world.restore_snapshot(server).status == 409
    done(world, world.restore_snapshot(server, volumes=False))
    assert delete_part(root) == "lost" and "is lost" in str(world.restore_snapshot(server, volumes=False).body)


def test_a_host_that_cannot_receive_snapshots_is_named_and_a_drain_keeps_the_volume_with_its_server(world):
    server = world.boot(host="lab1")
    body = {"volume": {"size": 1}, "OS-SCH-HNT:scheduler_hints": {"local_to_instance": server}}
    volume = world.request("POST", "/volume/v3/volumes", body).json()["volume"]["id"]
    world.wait_idle()
    attach(world, server, volume)
    done(world, world.take_snapshot(server))
    world.store.write(lambda: HostRow.update(service_version=5).where(HostRow.host != "lab1").execute())
    try:
        world.refused(server, "migrate", None, 409, "until these hosts are upgraded: lab2")
        world.refused(server, "os-migrateLive", LIVE, 409, "until these hosts are upgraded: lab2")
        drain = world.request("POST", "/nova0/v1/operations/drain", {"host": "lab1"}).json()["operation"]["id"]
        world.wait_idle()
        shown = world.request("GET", f"/nova0/v1/operations/{drain}").text
        assert "are upgraded: lab2" in shown and "--restart" not in shown
        assert "the volume stays with its server" in shown
        assert world.sql("SELECT host FROM volume WHERE id = ?", volume) == [("lab1",)]
    finally:
        world.store.write(lambda: HostRow.update(service_version=SERVICE_VERSION, disabled=False).execute())
        world.store.publish(Topic.HOSTS)


def settings(greeting):
    return base64.b64encode(json.dumps({"env": {"GREETING": greeting}}).encode()).decode()


@pytest.mark.parametrize("first", [settings("v1"), None], ids=["with user data", "without"])
def test_a_restore_returns_the_user_data_and_keeps_what_identifies_the_server(world, first):
    image = world.new_image(img_oci_config='{"Cmd": ["/app"]}')
    server = world.boot(imageRef=image, **({"user_data": first} if first else {}))
    done(world, world.take_snapshot(server))
    name = world.show(server)["name"]
    changes = {"name": "renamed", "hostname": "renamed", "description": "new", "metadata": {"owner": "kim"}}
    world.do(server, "rebuild", {"imageRef": image, "user_data": settings("v2")} | changes)
    assert world.record(server).user_data == settings("v2") and world.snapshots(server)["one"]["has_settings"]
    done(world, world.restore_snapshot(server))
    shown = world.show(server)
    assert world.record(server).user_data == shown["OS-EXT-SRV-ATTR:user_data"] == first
    assert {key: shown.get(key, shown["OS-EXT-SRV-ATTR:hostname"]) for key in changes} == changes
    assert not world.sql("SELECT 1 FROM operation WHERE data LIKE ?", f"%{settings('v1')}%")
    world.request("PUT", f"/v2.1/servers/{server}", {"server": {"name": name}})  # The checker finds it in the disk.


def test_a_snapshot_of_an_earlier_release_keeps_the_current_user_data(world):
    server = world.boot(user_data=settings("v1"))
    done(world, world.take_snapshot(server))
    [(id, contents)] = world.sql("SELECT id, contents FROM server_snapshot WHERE instance_uuid = ?", server)
    earlier = json.dumps({key: value for key, value in json.loads(contents).items() if key != "settings"})
    world.store.write(
        lambda: DATABASE.execute_sql("UPDATE server_snapshot SET contents = ? WHERE id = ?", (earlier, id))
    )
    world.do(server, "rebuild", {"imageRef": world.image, "user_data": settings("v2")})
    assert not world.snapshots(server)["one"]["has_settings"]
    done(world, world.restore_snapshot(server))
    assert world.record(server).user_data == settings("v2")


def test_a_restore_ejects_the_installer_of_a_later_rebuild(world):
    server = world.boot()
    done(world, world.take_snapshot(server))
    world.do(server, "rebuild", {"imageRef": world.iso})
    assert world.record(server).medium
    done(world, world.restore_snapshot(server))
    assert world.record(server).medium is None


def test_a_failed_live_migration_leaves_no_copy_of_a_snapshot(world, monkeypatch):
    def refuse(*_):
        raise DriverError("the disk is full")

    server = world.boot(host="lab1")
    done(world, world.take_snapshot(server))
    monkeypatch.setattr(snapshots, "receive", refuse)
    asked = world.act(server, "os-migrateLive", LIVE)
    assert world.rested(server)[HOST] == "lab1" and "the disk is full" in world.outcome(asked)[1]
    assert not list(world.host_dirs["lab1"].glob("images/_transfers/*"))
