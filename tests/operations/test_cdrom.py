"""Servers of ISO images, and the CD drive through all that can be done to a server."""

from __future__ import annotations

import json

import pytest

from nova0.config import CONF
from tests.operations.cases import CASES
from tests.operations.client import HOST

DISK_FIRST, CD_FIRST = ["hd", "cdrom"], ["cdrom", "hd"]
SHARING = ("lab2", "lab3")


@pytest.fixture(autouse=True)
def _fetched(world):
    """Hosts fetch what is in the drives, so the controller must let them."""
    CONF.set_override("fetch_images", True, "fake")
    yield
    CONF.clear_override("fetch_images", "fake")


def drive(world, server):
    """(image, boot order) as the API shows them; its guest must have that CD."""
    host = world.rested(server)[HOST]
    shown = world.request("GET", f"/nova0/v1/servers/{server}/cdrom").json()["cdrom"]
    assert world.guests(host)[server]["cdrom"] == (shown["image_id"] or "")
    return shown["image_id"], shown["boot_order"]


def change(world, server, **wanted):
    asked = world.change_cdrom(server, **wanted)
    assert asked.status == 202, asked


def refused(world, server, status, words, **wanted):
    before, asked = drive(world, server), world.change_cdrom(server, **wanted)
    assert asked.status == status and words in json.dumps(asked.body), asked
    assert drive(world, server) == before


def delete(world, image):
    assert world.request("DELETE", f"/image/v2/images/{image}").status_code == 204


def test_the_cd_is_changed_and_ejected_and_only_the_one_in_the_drive_is_held(world):
    server, other = world.boot(imageRef=world.iso), world.new_iso()
    held = world.machines[world.show(server)[HOST]].guests.images_in_use
    assert (drive(world, server), held()) == ((world.iso, DISK_FIRST), {world.iso})
    change(world, server, image_id=other)
    change(world, server, boot_order=CD_FIRST)
    assert (drive(world, server), held()) == ((other, CD_FIRST), {other})
    change(world, server, image_id=None)
    assert (drive(world, server), held()) == ((None, CD_FIRST), set())
    actions = world.request("GET", f"/v2.1/servers/{server}/os-instance-actions").json()["instanceActions"]
    assert [one["action"] for one in actions] == ["change_cdrom"] * 3 + ["create"]


def test_what_is_no_cd_or_comes_at_the_wrong_time_is_refused(world):
    server = world.boot(imageRef=world.iso)
    queued = world.request("POST", "/image/v2/images", {"disk_format": "iso"}).json()["id"]
    refused(world, server, 400, "not active", image_id=queued)
    delete(world, queued)
    refused(world, server, 400, "Can not find", image_id=queued)
    refused(world, server, 400, "a CD needs iso", image_id=world.image)
    refused(world, server, 400, "give image_id")
    for order in (["hd"], ["hd", "hd"], ["hd", "network"], "hd"):
        refused(world, server, 400, "boot_order", boot_order=order)
    world.do(server, "suspend")
    refused(world, server, 409, "vm_state suspended", image_id=None)
    with world.held("start") as reached:
        world.act(server, "resume")
        reached()
        assert world.change_cdrom(server, image_id=None).status == 409


def test_a_member_gets_no_foreign_iso_no_locked_server_and_no_hosts_name(world, option):
    server, path = world.boot(imageRef=world.iso), "/nova0/v1/servers/{}/cdrom"
    member, foreign = world.users.as_user("demo", "demo"), world.new_iso(owner="f" * 32, visibility="private")

    def put(**wanted):
        return member.put(path.format(server), {"cdrom": wanted})

    assert put(image_id=foreign).status_code == 400
    option("fail", {"change_cdrom": "*"}, "fake")
    answer = put(image_id=None, boot_order=CD_FIRST)
    assert answer.status_code == 409 and "lab" not in answer.text
    assert drive(world, server) == (world.iso, DISK_FIRST)
    world.request("POST", f"/v2.1/servers/{server}/action", {"lock": None})
    assert "is locked" in put(image_id=None).text


def test_an_iso_needs_a_flavor_with_a_disk(world):
    world.request("POST", "/v2.1/flavors", {"flavor": {"id": "0", "name": "none", "vcpus": 1, "ram": 64, "disk": 0}})
    body = {"server": {"name": "x", "imageRef": world.iso, "flavorRef": "0"}}
    for user in ("admin", "demo"):
        answer = world.users.as_user(user, "demo").post("/v2.1/servers", body)
        assert answer.status_code == 400 and "no disk to install the ISO image on" in answer.text


def test_a_server_of_a_disk_gets_its_drive_while_it_is_stopped(world):
    server = world.boot()
    change(world, server, image_id=None)
    refused(world, server, 409, "stop it", image_id=world.iso)
    refused(world, server, 409, "stop it", boot_order=CD_FIRST)
    world.do(server, "os-stop")
    change(world, server, image_id=world.iso)
    world.do(server, "os-start")
    assert drive(world, server) == (world.iso, DISK_FIRST)


@pytest.mark.parametrize("names", ["hard-reboot", "resize revert", "migrate confirm", "live", "shelve unshelve"])
def test_drive_and_boot_order_outlast(world, names):
    server, other = world.boot(imageRef=world.iso), world.new_iso()
    change(world, server, image_id=other, boot_order=CD_FIRST)
    for name in names.split():
        asked = CASES[name].ask(world, server)
        world.wait_idle()
        assert world.outcome(asked) == ("done", None)
    assert drive(world, server) == (other, CD_FIRST)


def test_a_rebuild_gives_the_drive_of_its_image_and_a_rescue_lends_one(world):
    server, live = world.boot(), world.new_iso()
    world.do(server, "rebuild", {"imageRef": world.iso})
    assert drive(world, server) == (world.iso, DISK_FIRST)
    host = world.do(server, "rescue", {"rescue_image_ref": live})[HOST]
    assert world.guests(host)[server]["cdrom"] == live
    world.do(server, "unrescue")
    assert drive(world, server) == (world.iso, DISK_FIRST)
    world.do(server, "rebuild", {"imageRef": world.image})
    assert drive(world, server) == (None, DISK_FIRST)


def test_an_iso_that_is_gone_stops_no_server_for_good(world):
    own, other = world.new_iso(), world.new_iso()
    server = world.boot(imageRef=own)
    delete(world, own)
    world.do(server, "reboot", {"type": "HARD"})
    world.refused(server, "migrate", None, 409, "eject it first")
    change(world, server, image_id=None)
    world.do(server, "migrate")
    world.do(server, "confirmResize")
    change(world, server, image_id=other)
    world.do(server, "shelve")
    delete(world, other)
    world.do(server, "unshelve")
    assert drive(world, server) == (None, DISK_FIRST)


@pytest.mark.parametrize("host", ["lab1", "lab2"])
def test_an_evacuation_puts_the_installer_in_again_only_where_the_disk_is_lost(world, host):
    server = world.boot(imageRef=world.iso, host=host)
    change(world, server, image_id=None)
    assert CASES["evacuate"].ask(world, server).status == 200
    assert world.rested(server)[HOST] != host
    assert drive(world, server) == (None if host in SHARING else world.iso, DISK_FIRST)
    world.fence(host, False)


def test_a_server_that_boots_a_kernel_directly_cannot_put_its_cd_first(world):
    server = world.boot(imageRef=world.new_image(kernel_id=world.new_image()))
    world.do(server, "os-stop")
    refused(world, server, 400, "rescue it with the ISO", image_id=world.iso, boot_order=CD_FIRST)
