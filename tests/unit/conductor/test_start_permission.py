"""A host starts a guest only by the controller's leave: as the server is now, where it is placed, if it was asked."""

from __future__ import annotations

import pytest

from nova0.controller.compute import start_permission
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.servers.server_actions import begin
from nova0.objects.errors import Stale, StartRefused
from nova0.rpcapi.conductor import ConductorAPI
from tests.waiting import wait_until


@pytest.fixture
def host(cloud):
    return cloud.host("lab1")


@pytest.fixture
def uuid(cloud, host):
    """Of a server that runs there."""
    made = cloud.boot()
    cloud.settled(made)
    return made


def ask(cloud, action, uuid):
    """What the API does for its user: "os-stop", or "reboot HARD"."""
    name, _, kind = action.partition(" ")
    cloud.store.write(lambda: begin(name, uuid, cloud.context(), {"type": kind}))


def leave(cloud, host, uuid):
    """What a host is answered that wants to start this server: for how many milliseconds it may, or why not."""
    try:
        return host.bus.stub(ConductorAPI).may_start(uuid, cloud.row(uuid).generation)
    except StartRefused as error:
        return error.message


def asked_while(cloud, host, method):
    """Filled with what the host is answered that asks while it does `method`."""
    answers = []
    host.script[method] = lambda uuid, *_: answers.append(leave(cloud, host, uuid))
    return answers


def test_a_boot_may_start_its_guest(cloud, host):
    answers = asked_while(cloud, host, "prepare")
    cloud.settled(cloud.boot())
    assert len(answers) == 1 and answers[0] > 0


@pytest.mark.parametrize(
    "before, action, method",
    [("os-stop", "os-start", "start"), (None, "reboot SOFT", "reboot"), (None, "reboot HARD", "reboot")],
    ids=["start", "soft reboot", "hard reboot"],
)
def test_a_start_and_a_reboot_may(cloud, host, uuid, before, action, method):
    if before is not None:
        ask(cloud, before, uuid)
        cloud.settled(uuid)
    answers = asked_while(cloud, host, method)
    ask(cloud, action, uuid)
    cloud.settled(uuid)
    assert len(answers) == 1 and answers[0] > 0


@pytest.mark.parametrize("action, method", [("os-stop", "stop"), ("pause", "pause"), ("forceDelete", "delete")])
def test_while_a_server_is_stopped_paused_or_deleted_nobody_may_start_it(cloud, host, uuid, action, method):
    answers = asked_while(cloud, host, method)
    ask(cloud, action, uuid)
    wait_until(lambda: answers)
    cloud.settled(uuid)
    assert answers == [f"lab1: no start was requested for server {uuid}"]


@pytest.mark.parametrize("action", ["os-stop", "pause", "forceDelete"], ids=["stop", "pause", "delete"])
def test_nor_afterwards(cloud, host, uuid, action):
    ask(cloud, action, uuid)
    cloud.settled(uuid)
    why = (
        f"server {uuid} is deleted: remove its guest"
        if action == "forceDelete"
        else f"no start was requested for server {uuid}"
    )
    assert leave(cloud, host, uuid) == f"lab1: {why}"


def test_a_host_that_was_rebooted_may_start_again_what_should_be_running(cloud, host, uuid):
    assert leave(cloud, host, uuid) > 0


@pytest.mark.parametrize("generation", [2, 4])
def test_a_start_for_another_generation_is_stale(cloud, host, uuid, generation):
    cloud.store.write(InstanceRow.update(generation=3).where(InstanceRow.uuid == uuid).execute)
    with pytest.raises(Stale, match=f"generation 3, not {generation}"):
        host.bus.stub(ConductorAPI).may_start(uuid, generation)


def test_no_other_host_may(cloud, host, uuid):
    assert leave(cloud, cloud.host("lab2"), uuid) == f"lab2: server {uuid} is placed on lab1"
    assert cloud.row(uuid).host == "lab1"


def test_neither_host_may_start_it_during_a_move(cloud, host, uuid):
    target, write = cloud.host("lab2"), cloud.store.write
    write(lambda: start_permission.give_ahead(uuid, "lab2", after="lab1"))
    assert leave(cloud, target, uuid) == f"lab2: server {uuid} may still run on lab1"
    assert leave(cloud, host, uuid) == f"lab1: server {uuid} may already be running on lab2"
    write(lambda: start_permission.withdraw(uuid))
    assert leave(cloud, target, uuid) == f"lab2: server {uuid} is placed on lab1"


def test_a_move_that_chose_another_target_leaves_the_first_no_permission(cloud, host, uuid):
    first, second = cloud.host("lab2"), cloud.host("lab3")
    cloud.store.write(lambda: start_permission.give_ahead(uuid, "lab2", after="lab1"))
    cloud.store.write(lambda: start_permission.give_ahead(uuid, "lab3", after="lab1"))
    assert leave(cloud, second, uuid) == f"lab3: server {uuid} may still run on lab1"
    assert leave(cloud, first, uuid) == f"lab2: server {uuid} is placed on lab1"
