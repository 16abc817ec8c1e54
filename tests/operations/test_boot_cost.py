"""Verifies how much work a boot takes, and that the shortcuts which save work lose nothing."""

from __future__ import annotations

import pytest

from nova0.controller.compute.operations import boot
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.network import announcer
from nova0.host.operations import prepare
from nova0.objects.host import SERVICE_VERSION
from tests import writer_time
from tests.operations.test_crash_matrix import crash_everywhere
from tests.operations.world import CONTROLLER
from tests.waiting import wait_until

MAX_STATEMENTS = 95  # Three of them are for the record in the activity log.
BOOT_MODULES = ("compute.service.servers", "conductor.engine", "conductor.execution", "operations.boot", "permission")


def watch_calls(world):
    calls = []
    world.on_point = lambda moment, name, host: calls.append(name) if moment == "before" else None
    return calls


def watch_views(world, monkeypatch):
    driver, views = world.machines["lab1"].guests.networks.driver, []
    apply = driver.apply
    monkeypatch.setattr(driver, "apply", lambda view, **how: views.append(view) or apply(view, **how))
    return views


@pytest.mark.once
def test_a_boot_takes_five_commits_one_call_and_a_bounded_number_of_statements(world, monkeypatch):
    """The count leaves out BEGIN, COMMIT and the commit mark, which boots share, and the engine's polling."""
    world.only("lab1")
    world.boot()
    run, reads, writes, calls = world.store._run, {}, [], watch_calls(world)

    def counted(job):
        before, module = DATABASE.statements, writer_time.closure_of(job).__module__
        run(job)
        if module.endswith(BOOT_MODULES) and "after" in job.tags:
            writes.append(DATABASE.statements - before)
        elif module.endswith(("operations.boot", "conductor.operation")):
            reads[job.function] = DATABASE.statements - before  # A slow short read runs twice.

    monkeypatch.setattr(world.store, "_run", counted)
    asked = world.create()
    world.wait_idle()
    assert world.outcome(asked) == ("done", None)
    assert (calls, len(writes), len(reads)) == (["prepare"], 5, 2)
    assert sum(writes) + sum(reads.values()) <= MAX_STATEMENTS
    path = f"/v2.1/servers/{asked.server}/os-instance-actions/{asked.request_id}"
    events = world.request("GET", path).json()["instanceAction"]["events"]
    assert {one["event"]: one["result"] for one in events} == dict.fromkeys(boot.Boot.steps, "Success")


def test_a_host_of_an_earlier_release_gets_two_calls(world, monkeypatch):
    monkeypatch.setattr(boot, "ONE_CALL_SERVICE_VERSION", SERVICE_VERSION + 1)
    calls = watch_calls(world)
    world.boot(host="lab1")
    assert calls == ["prepare", "start"]


@pytest.mark.once
@pytest.mark.parametrize("way", ["forth", "back"])
def test_a_boot_in_two_calls_survives_every_crash(world, option, monkeypatch, way):
    monkeypatch.setattr(boot, "ONE_CALL_SERVICE_VERSION", SERVICE_VERSION + 1)
    crash_everywhere(world, option, "boot", way)


def test_the_build_timeout_spares_a_server_whose_host_may_start_it(world, option):
    option("instance_build_timeout", 30)
    with world.held("host.start.permitted", "within") as reached:
        server = world.create().server
        reached()
        world.later(40)
        assert world.conductor.check_instance_build_time() == "0 due"
    assert world.rested(server)["status"] == "ACTIVE"


def test_a_boot_that_has_timed_out_gets_no_start_permission(world, option, monkeypatch):
    option("instance_build_timeout", 30)
    monkeypatch.setattr(world.machines[CONTROLLER].engine, "_interrupt_ended", lambda: None)
    monkeypatch.setattr(world.machines["lab1"].driver, "start", (started := []).append)
    with world.held("host.prepare.defined", "within") as reached:
        server = world.create(host="lab1").server
        reached()
        world.later(40)
        assert world.conductor.check_instance_build_time() == "1 due"
    assert "instance_build_timeout" in world.rested(server)["fault"]["message"] and not started


def test_a_late_view_does_not_unplug_a_server_that_came_without_one(world, monkeypatch):
    world.boot(host="lab1")
    monkeypatch.setattr(world.machines["lab1"].guests.networks, "refresh_soon", lambda **_: None)
    monkeypatch.setattr(boot, "BUSY_HOST_CALLS", 1)
    with world.held("prepare") as reached:
        slow = world.create(host="lab1").server
        reached()
        quick = world.create(host="lab1").server
        wait_until(lambda: world.show(quick)["status"] == "ACTIVE")
    assert world.rested(slow)["status"] == "ACTIVE" and len(world.taps("lab1")) == 3


def test_a_busy_host_fetches_the_view_with_the_members_of_the_security_group(world, monkeypatch):
    world.boot(host="lab1")
    monkeypatch.setattr(boot, "BUSY_HOST_CALLS", 0)
    plug, sent, views = prepare._plug, [], watch_views(world, monkeypatch)
    monkeypatch.setattr(prepare, "_plug", lambda *args: sent.append(args[1:]) or plug(*args))
    world.boot(host="lab1")
    [(instance, networks)] = sent
    [port] = instance.ports
    assert networks == [] and {rule.direction for rule in port.rules} == {"egress"}
    fetched = wait_until(lambda: [one for view in views for one in view.ports if one.id == port.id])[0]
    assert fetched.addresses == port.addresses and max(len(rule.remotes) for rule in fetched.rules) == 2


def test_only_new_servers_wait_for_the_pause_of_their_network(world, monkeypatch):
    teller, views = world.machines[CONTROLLER].networks, watch_views(world, monkeypatch)
    wait_until(lambda: not (teller._paused or teller._grown or teller._servers))
    monkeypatch.setattr(announcer, "PAUSE_PER_PORT_S", 3600)
    world.boot(host="lab1")
    [network] = wait_until(lambda: teller._paused)
    for count, announce in ((2, lambda: teller.changed([network])), (3, lambda: teller._end_pause(network))):
        world.boot(host="lab2")
        wait_until(lambda: teller._grown and not teller._servers)
        assert len(views[-1].neighbours) == count - 1
        announce()
        wait_until(lambda count=count: len(views[-1].neighbours) == count)
    teller._paused.clear()


def test_a_list_shows_a_server_as_its_own_request_does(world):
    """A list reads only some columns, and its servers share the views of equal specs."""
    server = world.boot(metadata={"a": "b"}, tags=["t"], user_data="eA==", description="first")
    assert world.request("POST", f"/v2.1/servers/{server}/action", {"lock": {"locked_reason": "why"}}).ok
    world.boot()
    listed = world.request("GET", "/v2.1/servers/detail").json()["servers"]
    assert len(listed) == 2 and all(one | {"server_groups": []} == world.show(one["id"]) for one in listed)
    world.request("POST", f"/v2.1/servers/{server}/action", {"unlock": None})
