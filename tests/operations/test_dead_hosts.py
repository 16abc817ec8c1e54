"""Hosts that are dead, and one that is cut off and looked after by a person."""

from __future__ import annotations

import pytest

from nova0.host.operations import by_person
from nova0.objects.errors import StartRefused
from nova0.objects.host import LocalAction
from tests.operations import checker
from tests.operations.client import HOST
from tests.waiting import wait_until


def evacuate(world, server, body=None, version="2.94"):
    return world.ask(server, "evacuate", "POST", "/action", {"evacuate": body or {}}, version)


@pytest.fixture
def dead(world):
    """A server of a host that is dead and fenced."""
    server = world.boot(host="lab1")
    world.kill("lab1")
    world.fence("lab1")
    return server


def test_a_host_that_is_only_silent_is_not_evacuated(world):
    server = world.boot(host="lab1")
    world.kill("lab1")
    world.refused(server, "evacuate", {}, 400, "nova0 fence lab1")


@pytest.mark.covers("S180")
@pytest.mark.parametrize(
    ("version", "body", "answer", "status"),
    [
        ("2.13", {"onSharedStorage": False, "adminPass": "secret"}, {"adminPass": "secret"}, "ACTIVE"),
        ("2.14", {"host": "lab3"}, None, "ACTIVE"),
        ("2.29", {"host": "lab3", "force": True}, None, "ACTIVE"),
        ("2.95", {}, None, "SHUTOFF"),
    ],
)
def test_it_is_made_again_elsewhere_with_its_address(world, dead, version, body, answer, status):
    before, asked = world.show(dead), evacuate(world, dead, body, version)
    after = world.rested(dead)
    assert (asked.status, asked.body, after["status"], after["addresses"]) == (200, answer, status, before["addresses"])
    assert after[HOST] == body.get("host", after[HOST]) != "lab1"
    [migration] = world.request("GET", f"/v2.1/os-migrations?instance_uuid={dead}").json()["migrations"]
    assert (migration["migration_type"], migration["status"]) == ("evacuation", "done")


@pytest.mark.parametrize(
    ("version", "body", "status", "words"),
    [
        ("2.13", {}, 400, "onSharedStorage"),
        ("2.13", {"onSharedStorage": True}, 400, "not on shared storage"),
        ("2.14", {"onSharedStorage": False}, 400, "onSharedStorage"),
        ("2.29", {"force": True}, 400, "host must be specified"),
        ("2.68", {"host": "lab2", "force": True}, 400, "force"),
        ("2.68", {"host": "lab1"}, 400, "same"),
        ("2.68", {"host": "nowhere"}, 404, "could not be found"),
    ],
)
def test_what_can_not_be_is_refused(world, dead, version, body, status, words):
    asked = evacuate(world, dead, body, version)
    assert asked.status == status and words in str(asked.body), asked
    assert world.rested(dead)[HOST] == "lab1"


def test_without_its_image_it_is_refused(world):
    image = world.new_image()
    server = world.boot(host="lab1", imageRef=image)
    assert world.request("DELETE", f"/image/v2/images/{image}").status_code == 204
    world.fence("lab1")
    world.refused(server, "evacuate", {}, 400, f"Image {image} is required to rebuild the server")


def test_a_host_that_is_let_back_in_before_the_end_keeps_its_server(world, dead):
    with world.held("prepare") as reached:
        asked = evacuate(world, dead)
        reached()
        world.fence("lab1", False)
    assert world.rested(dead)[HOST] == "lab1" and "not fenced any more" in world.outcome(asked)[1]


def test_a_host_that_returns_in_the_middle_starts_nothing(world, dead):
    with world.held("prepare") as reached:
        evacuate(world, dead)
        reached()
        world.heal()
        lab1 = world.machines["lab1"]
        with pytest.raises(StartRefused, match="may already be running on"):
            lab1.conductor().may_start(dead, lab1.records.highest(dead))
    with world.held("start") as reached:
        reached()
        assert world.guests("lab1")[dead]["power"] == 4


def test_a_host_that_returns_loses_exactly_what_was_evacuated_however_much_that_is(world, option):
    option("max_unassigned_removals", 1)
    stays, *gone = (world.boot(host="lab1") for _ in range(5))
    world.kill("lab1")
    world.fence("lab1")
    for server in gone:
        assert evacuate(world, server).status == 200
    world.wait_idle()
    world.heal()
    checker.settle(world)
    assert list(world.guests("lab1")) == [stays] and not world.machines["lab1"].guests.unassigned.kept()


def test_what_a_person_did_at_a_host_that_was_cut_off_becomes_the_servers_history_once(world):
    server, lab1 = world.boot(host="lab1"), world.machines["lab1"]
    world.cut.add("lab1")
    by_person.stop(lab1.guests, server, 0)
    by_person.start(lab1.guests, server)
    by_person.reboot(lab1.guests, server, 0)
    by_person.stop(lab1.guests, server, 0)
    journal = lab1.records.get(server).journal
    world.crash("lab1", returns=True)
    world.heal()
    wait_until(lambda: world.show(server)["status"] == "SHUTOFF")
    world.machines["lab1"].conductor().replay(server, journal)  # as after an answer that was lost
    world.machines["lab2"].conductor().replay(server, [LocalAction(id=server, action="stop", at=0)])
    actions = world.request("GET", f"/v2.1/servers/{server}/os-instance-actions").json()["instanceActions"]
    assert [one["action"] for one in reversed(actions)] == ["create", "stop", "start", "reboot", "stop"]
    assert actions[1]["message"] == "lab1: an operator rebooted the server directly on the host"
    assert world.machines["lab1"].records.get(server).journal == []
