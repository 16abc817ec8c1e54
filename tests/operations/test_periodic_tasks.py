"""What the cloud does by itself after a time, and what it makes of guests that change behind its back."""

from __future__ import annotations

import json
import time
from types import SimpleNamespace

import pytest
from msgspec.structs import replace
from nova0.agents.compute import ComputeAgent

from nova0.controller.auth.expiry import EXPIRES_AT, written
from nova0.controller.compute import usage_audit as usage
from nova0.controller.compute.hosts import removals
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.notifications import payloads
from nova0.host.operations import running
from nova0.mesh.errors import UnknownMethod
from nova0.objects.diagnostics import NicCounters
from nova0.objects.states import PowerState
from nova0.system import tasks
from tests.operations.cases import CASES, ready_for
from tests.waiting import wait_until


@pytest.mark.covers("S285", "S286", "S287", "S291")
@pytest.mark.parametrize(
    ("case", "timeout", "task"),
    [
        ("unrescue", "rescue_timeout", "poll_rescued_instances"),
        ("confirm", "resize_confirm_window", "poll_unconfirmed_resizes"),
        ("offload", "shelved_offload_time", "poll_shelved_instances"),
        ("restore", "reclaim_instance_interval", "reclaim_queued_deletes"),
    ],
)
def test_a_state_ends_after_its_time_even_under_a_lock(world, option, case, timeout, task):
    option(timeout, 300)
    server, run = ready_for(world, CASES[case]), getattr(world.conductor, task)
    world.request("POST", f"/v2.1/servers/{server}/action", {"lock": None})
    assert run() == "0 due"
    world.later(301)
    option(timeout, -1 if case == "offload" else 0)
    assert run() == "off"
    option(timeout, 300)
    assert run() == "1 due"
    assert world.rested(server)["status"] == ("gone" if case == "restore" else CASES[case].ends)


def test_an_expired_server_whose_stop_keeps_failing_is_reported(world, option, monkeypatch):
    def problems():
        with watched.run("expiry"):
            world.conductor.end_expired_servers()
        world.wait_idle()
        return list(watched.problems_by_key().values())

    monkeypatch.setattr(tasks, "FAILING_AFTER_S", 0)
    watched, server = tasks.Tasks(), world.boot()
    world.store.write(lambda: InstanceRow.change({"uuid": server}, metadata={EXPIRES_AT: written(time.time() - 9)}))
    option("fail", {"shut_down": "*", "cut_power": "*"}, "fake")
    assert problems() == []
    option("fail", {}, "fake")
    [problem] = problems()
    assert f"server {server}: lab" in problem and "simulated failure" in problem
    assert problems() == []


def test_a_stale_guest_that_cannot_be_removed_is_reported(world, option, monkeypatch):
    controller, server = world.conductor.controller, world.boot(host="lab1")
    with monkeypatch.context() as patch:
        patch.setattr(tasks, "FAILING_AFTER_S", 0)
        patch.setattr(removals, "still_unassigned", lambda *_: SimpleNamespace(generation=1, reason="deleted"))
        option("fail", {"remove": "*"}, "fake")
        controller.removals.ask("lab1", [SimpleNamespace(uuid=server)])
        [problem] = wait_until(controller.bus.tasks.problems_by_key).values()
    option("fail", {}, "fake")
    assert '"clean up the compute agent of lab1" keeps failing' in problem and "simulated failure" in problem


def test_a_full_disk_does_not_stop_the_cleanup_of_a_host(world, monkeypatch):
    def fail(*_):
        raise StoreUnavailable("the disk is full", "free space")

    controller = world.conductor.controller
    monkeypatch.setattr(removals.Removals, "_remove", fail)
    controller.removals.ask("lab1", [SimpleNamespace(uuid="any")])
    controller.removals._pool.join()
    assert controller.bus.tasks.problems_by_key() == {}


@pytest.mark.covers("S282")
def test_a_build_that_takes_too_long_ends_in_error(world, option):
    option("instance_build_timeout", 30)
    with world.held("prepare") as reached:
        server = world.create().server
        reached()
        assert world.conductor.check_instance_build_time() == "0 due"
        world.later(40)
        world.conductor.check_instance_build_time()
    assert "instance_build_timeout" in world.rested(server)["fault"]["message"]


@pytest.mark.covers("S284")
def test_a_soft_reboot_that_takes_too_long_becomes_a_hard_one(world, option):
    option("reboot_timeout", 30)
    option("shutdown_s", -1, "fake")
    server = world.boot(host="lab1")
    world.act(server, "reboot", {"type": "SOFT"})
    wait_until(lambda: world.machines["lab1"].guests.locks.held(server))
    world.later(40)
    world.conductor.poll_rebooting_instances()
    assert (world.rested(server)["status"], world.guests("lab1")[server]["boots"]) == ("ACTIVE", 2)


@pytest.mark.covers("S290")
def test_power_that_changes_behind_its_back_is_taken_up_and_a_late_event_is_not(world):
    server, host = world.boot(host="lab1"), world.machines["lab1"]
    world.do(server, "reboot", {"type": "HARD"})
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(world.conductor, "_host", lambda: "lab1")
        world.conductor.power_changed(server, 1, PowerState.SHUTDOWN)
    assert world.show(server)["status"] == "ACTIVE"
    for change, status in (
        ("suspend", "SUSPENDED"),
        ("start", "ACTIVE"),
        ("suspend", "SUSPENDED"),
        ("cut_power", "SHUTOFF"),
    ):
        getattr(host.driver, change)(server)
        wait_until(lambda status=status: world.show(server)["status"] == status)


@pytest.mark.covers("S289", "S339")
def test_bandwidth_adds_up_through_a_restart_of_the_counters(world, monkeypatch):
    server, host = world.boot(host="lab1"), world.machines["lab1"]
    port, idle = world.record(server).ports[0], host.driver.diagnostics(server)
    for octets in (100, 150, 20):
        counters = replace(idle, nics={port.tap: NicCounters(mac_address=port.mac, rx_octets=octets, tx_octets=1)})
        monkeypatch.setattr(host.driver, "diagnostics", lambda uuid, counters=counters: counters)
        running.report_bandwidth(host.guests)
    path = f"/nova0/v1/bandwidth/{server}"
    assert world.users.demo.get(path).json() == {"bandwidth": [{"port_id": port.id, "in_bytes": 170, "out_bytes": 1}]}
    assert world.users.stranger.get(path).status_code == 404


@pytest.mark.parametrize("is_earlier_controller", [False, True])
def test_a_host_reports_the_bandwidth_of_its_own_servers_in_one_call(world, monkeypatch, is_earlier_controller):
    servers, host = [world.boot(host=name) for name in ("lab1", "lab1", "lab2")], world.machines["lab1"]
    idle, calls, conductor = host.driver.diagnostics(servers[0]), [], host.guests.conductor()
    nics = {id: {"tap": NicCounters(mac_address=world.record(id).ports[0].mac, rx_octets=7)} for id in servers}

    def report(guests):
        calls.append(guests)
        if is_earlier_controller:
            raise UnknownMethod("report_host_bandwidth")
        conductor.report_host_bandwidth(guests | nics)

    stub = SimpleNamespace(report_host_bandwidth=report, report_bandwidth=conductor.report_bandwidth)
    with monkeypatch.context() as patch:
        patch.setattr(host.driver, "diagnostics", lambda uuid: replace(idle, nics=nics[uuid]))
        patch.setattr(host.guests, "conductor", lambda: stub)
        running.report_bandwidth(host.guests)
    assert [set(one) for one in calls] == [set(servers[:2])]
    found = [world.users.demo.get(f"/nova0/v1/bandwidth/{id}").json()["bandwidth"] for id in servers]
    assert [[port["in_bytes"] for port in ports] for ports in found] == [[7], [7], []]


@pytest.mark.covers("S288", "S338", "S340", "S103")
def test_the_audit_notifies_each_server_of_a_period_once(world, option, monkeypatch):
    option("instance_usage_audit", True)
    monkeypatch.setattr(usage, "SERVERS", 1)
    old, launched = [world.boot(), world.boot()], usage.last_period(now())[0]
    world.boot()
    world.store.write(lambda: [InstanceRow.change({"uuid": uuid}, launched_at=launched) for uuid in old])
    world.do(old[0], "forceDelete")
    world.store.write(lambda: usage.audit_some(now()))
    for _ in range(2):
        world.crash("ctl", returns=True)
        world.conductor.instance_usage_audit()
    rows = world.sql("SELECT payload FROM outbox WHERE event_type = 'instance.exists' ORDER BY id")
    assert [json.loads(text)["payload"]["nova_object.data"]["uuid"] for (text,) in rows] == old
    log = world.request("GET", "/v2.1/os-instance_usage_audit_log").json()["instance_usage_audit_logs"]
    assert (log["total_instances"], log["num_hosts_done"]) == (2, 3)
    period = f"start={payloads.moment(launched)[:-1]}&end={payloads.moment(now() + 5)[:-1]}"
    used = world.request("GET", f"/v2.1/os-simple-tenant-usage/{world.project}?{period}").json()["tenant_usage"]
    assert old[0] in [one["instance_id"] for one in used["server_usages"] if one["ended_at"]]


def test_a_delete_that_was_cut_short_on_its_host_is_finished_there(world):
    server, machine = world.boot(host="lab1"), world.machines["lab1"]
    with world.held("delete") as reached:
        world.act(server, "forceDelete")
        reached()
        machine.records.add_tombstone(server, machine.records.highest(server) + 1)
        assert server in world.guests("lab1")
        ComputeAgent(machine).run_pending_deletes()
        assert server not in world.guests("lab1")
