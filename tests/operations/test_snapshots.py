"""Disks that become images: snapshots, backups and their plans, shelving."""

from __future__ import annotations

import os
import re

import pytest

from nova0.controller.compute import backup_health
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.image import catalogue
from nova0.mesh.errors import StreamBroken
from nova0.mesh.streams import contents
from nova0.system import free_space
from tests.operations.cases import CASES, ready_for
from tests.operations.client import HOST


def images(world, query=""):
    return [one for one in world.request("GET", f"/image/v2/images?{query}").json()["images"] if "instance_uuid" in one]


@pytest.mark.covers("S231", "S258")
def test_a_snapshot_is_an_image_of_the_disk_with_the_properties_of_the_servers_own(world):
    server = world.boot(imageRef=world.new_image(os_distro="debian"), name="web")
    body = {"createImage": {"name": "copy", "metadata": {"a": "b"}}}
    location = world.request("POST", f"/v2.1/servers/{server}/action", body, "2.44").headers["Location"]
    world.wait_idle()
    wanted = {
        "status": "active",
        "visibility": "private",
        "os_distro": "debian",
        "a": "b",
        "image_type": "snapshot",
        "min_disk": 1,
    }
    assert world.session.get(location).json().items() >= wanted.items()
    assert world.session.get(f"{location}/file").text == f"{server} web"
    assert world.session.get(f"{location}/tasks").json() == {"tasks": []}
    old_way = f"/v2.1/images/{location.rpartition('/')[2]}"
    assert [user.delete(old_way).status_code for user in (world.users.stranger, world.users.demo)] == [404, 204]


@pytest.mark.parametrize("action", ["snapshot", "migrate"])
def test_a_stream_that_is_cut_goes_on_where_it_was(world, monkeypatch, action):
    server, keep, kept = world.boot(), contents.keep, []
    data = os.urandom(4 * contents.BLOCK)
    (world.host_dirs[world.show(server)[HOST]] / "instances" / server / "disk.qcow2").write_bytes(data)

    def cut_once(descriptor, known, index, body):
        kept.append(index)
        if len(kept) == 3:
            raise StreamBroken("cut")
        return keep(descriptor, known, index, body)

    monkeypatch.setattr(contents, "keep", cut_once)
    asked = CASES[action].ask(world, server)
    world.wait_idle()
    assert (world.outcome(asked), len(kept)) == (("done", None), 5)
    [copy] = world.controller_dir.glob(
        f"images/{asked.body['image_id']}" if asked.body else f"*/instances/{server}/disk-*"
    )
    assert copy.read_bytes() == data
    world.clear()


def test_a_snapshot_that_is_deleted_or_too_large_leaves_nothing(world, option):
    server = world.boot()
    with world.held("offer_disk", "after") as reached:
        asked = world.act(server, "createImage", {"name": "copy"})
        reached()
        world.request("DELETE", f"/image/v2/images/{asked.body['image_id']}")
    assert world.rested(server)["status"] == "ACTIVE" and "is deleted" in world.outcome(asked)[1]
    with world.held("offer_disk"):
        asked = world.act(server, "shelve")
        option("image_size_total", 0, "quota")
    assert world.rested(server)["OS-EXT-STS:power_state"] == 1 and "image_size_total" in world.outcome(asked)[1]
    world.refused(server, "createImage", {"name": "copy"}, 403, "image_size_total")
    assert images(world) == []


def test_rotation_removes_only_older_backups_of_that_server_and_type_and_only_after_a_good_one(world, option):
    one, other = world.boot(), world.boot()
    for server, name, kind in (
        (one, "a", "daily"),
        (other, "b", "daily"),
        (one, "c", "weekly"),
        (one, "d", "daily"),
        (one, "e", "daily"),
    ):
        world.do(server, "createBackup", {"name": name, "backup_type": kind, "rotation": "2"})
    option("fail", {"export_disk": "*"}, "fake")
    world.act(one, "createBackup", {"name": "f", "backup_type": "daily", "rotation": 1})
    world.wait_idle()
    assert sorted(image["name"] for image in images(world)) == ["b", "c", "d", "e"]


def test_rotation_spares_a_protected_backup(world):
    server, body = world.boot(), {"backup_type": "daily", "rotation": 1}
    world.do(server, "createBackup", body | {"name": "a"})
    [image] = images(world)
    world.store.write(lambda: ImageRow.change({"id": image["id"]}, protected=True))
    world.do(server, "createBackup", body | {"name": "b"})
    names = sorted(one["name"] for one in images(world))
    world.store.write(lambda: ImageRow.change({"id": image["id"]}, protected=False))
    assert names == ["a", "b"]


def test_a_plan_backs_up_what_has_its_tag_once_a_period_and_tries_again_after_a_failure(world, option):
    server, path = world.boot(tags=["prod"]), "/nova0/v1/backup-plans"
    world.boot()
    body = {"backup_plan": {"tag": "prod", "period": "daily", "rotation": 2}}
    plan = world.request("POST", path, body).json()["backup_plan"]["id"]
    assert world.request("POST", path, body).status_code == 409
    assert world.users.stranger.delete(f"{path}/{plan}").status_code == 404

    def begun(after_s):
        world.later(after_s)
        count = int(world.conductor.run_backup_plans().split()[0])
        world.wait_idle()
        return count

    option("fail", {"export_disk": "*"}, "fake")
    assert [begun(0), begun(60)] == [1, 0]
    assert "export" in world.request("GET", path).json()["backup_plans"][0]["last_runs"][0]["error"]
    option("fail", {}, "fake")
    assert [begun(seconds) for seconds in (3600, 3600, 86_400, 86_400)] == [1, 0, 1, 1]
    assert world.request("DELETE", f"{path}/{plan}").status_code == 204
    assert [image["instance_uuid"] for image in images(world)] == [server] * 2


@pytest.mark.covers("S287")
def test_a_shelved_server_keeps_its_address_and_comes_back_where_it_is_asked_to(world):
    server = world.boot(host="lab1")
    addresses = world.show(server)["addresses"]
    assert (
        world.do(server, "shelve").items()
        >= {"status": "SHELVED_OFFLOADED", HOST: None, "addresses": addresses}.items()
    )
    assert world.request("DELETE", f"/image/v2/images/{images(world)[0]['id']}").status_code == 403
    world.refused(server, "unshelve", {"host": "lab9"}, 400, "lab9")
    world.refused(server, "unshelve", {"availability_zone": "moon"}, 400, "moon")
    world.only("lab2")
    world.refused(server, "unshelve", {"host": "lab3"}, 400, "No valid host")
    back = world.do(server, "unshelve", {"host": "lab2", "availability_zone": "nova"})
    assert (back[HOST], back["addresses"], back["pinned_availability_zone"], images(world)) == (
        "lab2",
        addresses,
        "nova",
        [],
    )


def test_a_server_whose_image_is_gone_is_not_offloaded(world, option):
    option("shelved_offload_time", -1)
    server = ready_for(world, CASES["offload"])
    image = images(world)[0]["id"]
    world.store.write(lambda: catalogue.delete(image))
    world.refused(server, "shelveOffload", None, 409, "unshelve")
    assert world.do(server, "unshelve")["status"] == "ACTIVE"


def test_a_copy_that_would_fill_its_host_is_not_begun(world, monkeypatch):
    server = world.boot(host="lab1")
    monkeypatch.setattr(free_space, "reserve_of", lambda total: total)
    asked = world.act(server, "createImage", {"name": "large"})
    assert world.rested(server)["status"] == "ACTIVE"
    assert re.search("export: lab1: .*not enough space for a copy: .* are free: free space", world.outcome(asked)[1])


def test_a_plan_is_a_health_issue_from_a_failure_to_the_next_success_and_while_it_is_overdue(
    world, option, monkeypatch
):
    server, body = world.boot(), {"period": "daily", "rotation": 1}
    world.request("POST", "/nova0/v1/backup-plans", {"backup_plan": body | {"server_id": server}})
    monkeypatch.setattr(backup_health, "CATCH_UP_S", 0)

    def issues():
        return [one.what for one in backup_health.issues(world.services)]

    option("fail", {"export_disk": "*"}, "fake")
    world.conductor.run_backup_plans()
    world.wait_idle()
    [failure] = issues()
    assert server in failure and "failed at export" in failure
    option("fail", {}, "fake")
    world.later(3600)
    with world.conductor.controller.engine.paused():
        world.conductor.run_backup_plans()
        assert issues() == [failure]
    world.wait_idle()
    world.later(29 * 3600)
    assert issues() == []
    world.later(2 * 3600)
    assert [one.endswith("is overdue") for one in issues()] == [True]


def test_a_weekly_plan_of_one_server(world):
    server, path = world.boot(), "/nova0/v1/backup-plans"
    world.boot()
    made = world.request("POST", path, {"backup_plan": {"server_id": server, "period": "weekly", "rotation": 3}})
    for days, backups in ((0, 1), (6, 1), (1, 2)):
        world.later(days * 86_400)
        world.conductor.run_backup_plans()
        world.wait_idle()
        assert [image["instance_uuid"] for image in images(world)] == [server] * backups
    assert world.request("DELETE", f"{path}/{made.json()['backup_plan']['id']}").status_code == 204
