"""Resizes and cold migrations: where they go, what they hold, and what silent or leaving hosts do to them."""

from __future__ import annotations

import pytest

from nova0.config import CONF
from nova0.controller.compute.hosts import departure
from nova0.controller.conductor import operation
from nova0.controller.conductor.operation import Operation
from nova0.controller.hosts import deferred_calls
from nova0.controller.scheduler.hosts import host_state_cache
from nova0.host.operations import adopt, by_person, delete
from nova0.objects.errors import DriverError, ImageUnusable, InstanceNotFound, NetworkError, NoSpace, StartRefused
from nova0.rpcapi.conductor import ConductorAPI
from tests.api.compute_oracle import check
from tests.operations import checker
from tests.operations.cases import CASES, ready_for
from tests.operations.client import HOST
from tests.operations.world import CONTROLLER


def used_mb(world):
    """By host, as the API shows it; the scheduler must believe the same."""
    shown = world.request("GET", "/v2.1/os-hypervisors/detail", version="2.53").json()["hypervisors"]
    assert all(one["free_ram_mb"] == one["memory_mb"] - one["memory_mb_used"] for one in shown)
    used = {one["hypervisor_hostname"]: one["memory_mb_used"] - CONF.reserved_host_memory_mb for one in shown}
    assert used == {view.host: view.memory_mb_used for view in world.machines[CONTROLLER].scheduler.views()}
    return {host: memory for host, memory in used.items() if memory}


def migration(world, server):
    return world.request("GET", f"/v2.1/os-migrations?instance_uuid={server}").json()["migrations"][0]


@pytest.mark.covers("S279", "S083", "S084", "S180")
@pytest.mark.parametrize(
    ("end", "left", "status"),
    [
        ("confirmResize", {"lab2": 128}, "confirmed"),
        ("revertResize", {"lab1": 64}, "reverted"),
        ("forceDelete", {}, "confirmed"),
    ],
)
def test_both_hosts_hold_room_from_the_claim_until_the_end(world, option, end, left, status):
    option("ram", 128, "quota")
    server = world.boot(host="lab1")
    world.only("lab2")
    with world.held("receive_disk") as reached:
        world.act(server, "resize", {"flavorRef": "84"})
        reached()
        assert (used_mb(world), migration(world, server)["status"]) == ({"lab1": 64, "lab2": 128}, "migrating")
        assert [
            len(world.request("GET", f"/v2.1/servers?status={one}").json()["servers"]) for one in ("resize", "active")
        ] == [1, 0]
        assert world.create().status == 403
    assert world.rested(server).items() >= {"status": "VERIFY_RESIZE", HOST: "lab2"}.items()
    assert used_mb(world) == {"lab1": 64, "lab2": 128}
    with pytest.raises(StartRefused):
        by_person.start(world.machines["lab1"].guests, server)
    with pytest.raises(InstanceNotFound):
        world.machines["lab1"].bus.stub(ConductorAPI).instance(server)
    world.do(server, end)
    assert (used_mb(world), migration(world, server)["status"]) == (left, status)


@pytest.mark.covers("S279")
@pytest.mark.parametrize(("end", "ram"), [("confirmResize", 128), ("revertResize", 64)])
def test_a_stopped_server_is_resized_on_its_own_host_and_stays_stopped(world, end, ram):
    world.only("lab1")
    server = ready_for(world, CASES["start"])
    assert world.do(server, "resize", {"flavorRef": "84"})["OS-EXT-STS:power_state"] == 4
    assert (world.do(server, end)["status"], used_mb(world)) == ("SHUTOFF", {"lab1": ram})
    world.do(server, "os-start")


def test_from_2_104_a_server_is_unpinned_moved_and_pinned_where_it_is(world):
    def pin(zone, version="2.104"):
        answer = world.request(
            "PUT", f"/v2.1/servers/{server}", {"server": {"pinned_availability_zone": zone}}, version
        )
        return answer.json()["server"]["pinned_availability_zone"] if answer.ok else answer.status_code

    aggregate = world.request("POST", "/v2.1/os-aggregates", {"aggregate": {"name": "a", "availability_zone": "far"}})
    path = f"/v2.1/os-aggregates/{aggregate.json()['aggregate']['id']}"
    world.request("POST", f"{path}/action", {"add_host": {"host": "lab3"}})
    try:
        server = world.boot(availability_zone="far")
        assert world.act(server, "migrate").status == 400, "no other host is in its zone"
        assert [pin(None, "2.103"), pin("nova"), pin("far"), pin(None)] == [400, 409, "far", None]
        world.do(server, "migrate")
        assert pin("nova") == 409, "it may still go back"
        world.do(server, "confirmResize")
        assert [pin("far"), pin("nova")] == [409, "nova"]
    finally:
        world.clear()
        world.request("POST", f"{path}/action", {"remove_host": {"host": "lab3"}})
        world.request("DELETE", path)


def test_what_cannot_be_is_refused_before_anything_changes(world, option):
    world.only("lab1")
    server = world.boot(flavorRef="2")
    option("allow_resize_to_same_host", False)
    option("cores", 4, "quota")
    for flavor, status, words in (
        ("1", 400, "can't shrink"),
        ("2", 400, "must change"),
        ("x", 400, "not be found"),
        ("5", 403, "cores"),
        ("3", 400, "No valid host"),
    ):
        world.refused(server, "resize", {"flavorRef": flavor}, status, words)
    for host, words in (("lab1", "already"), ("lab9", "not be found"), ("lab2", "No valid host")):
        world.refused(server, "migrate", {"host": host}, 400, words)
    assert world.guests("lab1")[server]["boots"] == 1


def test_groups_hints_and_zones_hold_on_every_move(world):
    body = {"server_group": {"name": "apart", "policy": "anti-affinity"}}
    hints = {
        "os:scheduler_hints": {
            "group": world.request("POST", "/v2.1/os-server-groups", body).json()["server_group"]["id"]
        }
    }
    one, two = world.boot(host="lab1", **hints), world.boot(host="lab2", **hints)
    assert world.do(one, "migrate")[HOST] == "lab3"
    world.refused(two, "migrate", None, 400, "AntiAffinity")  # the first may still go back
    world.do(one, "confirmResize")
    apart = world.boot(host="lab1", **{"os:scheduler_hints": {"different_host": [two]}})
    world.refused(apart, "migrate", {"host": "lab2"}, 400, "DifferentHost")
    world.clear()
    made = world.request("POST", "/v2.1/os-aggregates", {"aggregate": {"name": "a", "availability_zone": "attic"}})
    path = f"/v2.1/os-aggregates/{made.json()['aggregate']['id']}/action"
    world.request("POST", path, {"add_host": {"host": "lab3"}})
    world.refused(world.boot(availability_zone="attic"), "migrate", None, 400, "AvailabilityZone")


def test_the_way_back_does_not_wait_for_a_silent_target_and_its_debts_harm_no_later_stay(world):
    server = world.boot(host="lab1")
    with world.held("redefine") as reached:
        world.act(server, "migrate", {"host": "lab2"})
        reached()
        world.kill("lab2")
    assert world.rested(server).items() >= {"status": "ACTIVE", "OS-EXT-STS:power_state": 1}.items()
    owed = world.store.read(lambda: deferred_calls.of_server(server))
    assert {debt.host for debt in owed} == {"lab2"} and migration(world, server)["status"] == "error"
    world.heal()
    world.do(server, "migrate", {"host": "lab2"})
    for debt in owed:
        deferred_calls.deliver(world.store, world.machines[CONTROLLER].bus, debt)


def test_a_server_that_does_not_start_at_its_target_goes_back_and_that_host_is_avoided_for_a_while(world, monkeypatch):
    def fails(uuid):
        raise DriverError("lab2: no memory")

    server, scheduler = world.boot(host="lab1"), world.machines[CONTROLLER].scheduler
    monkeypatch.setattr(world.machines["lab2"].driver, "start", fails)
    asked = world.act(server, "migrate", {"host": "lab2"})
    assert world.rested(server).items() >= {"status": "ACTIVE", HOST: "lab1"}.items()
    assert "at start: lab2: no memory" in world.outcome(asked)[1]
    assert [view.host for view in scheduler.views() if view.failed_builds] == ["lab2"]
    monkeypatch.setattr(host_state_cache, "FAILED_S", 0)
    assert not any(view.failed_builds for view in scheduler.views())


def test_a_bad_image_weighs_against_no_host(world):
    def bad(moment, call, host):
        if call == "prepare":
            raise ImageUnusable(f"{host}: its checksum differs")

    world.on_point = bad
    assert world.rested(world.create().server)["status"] == "ERROR"
    assert not any(view.failed_builds for view in world.machines[CONTROLLER].scheduler.views())


def test_a_revert_stops_the_guest_of_a_fenced_host_that_has_returned(world):
    server = world.boot(host="lab1")
    world.do(server, "migrate", {"host": "lab2"})
    world.fence("lab2")
    with world.held("start") as reached:
        world.act(server, "revertResize")
        reached()
        assert world.guests("lab2").get(server, {}).get("power") != 1
    assert world.rested(server)[HOST] == "lab1"


def test_with_its_target_silent_a_move_is_not_confirmed_and_reverted_only_after_a_fence(world):
    server = world.boot(host="lab1")
    world.do(server, "migrate", {"host": "lab2"})
    driver = world.machines["lab2"].driver
    world.kill("lab2")
    for action in ("confirmResize", "revertResize"):
        asked = world.act(server, action)
        assert world.rested(server)["status"] == "VERIFY_RESIZE" and "lab2 is unreachable" in world.outcome(asked)[1]
    driver.cut_power(server)
    world.request(
        "PUT", "/v2.1/os-services/force-down", {"host": "lab2", "binary": "nova-compute", "forced_down": True}, "2.11"
    )
    assert world.do(server, "revertResize").items() >= {"status": "ACTIVE", HOST: "lab1"}.items()


def test_a_host_leaves_with_a_way_back_and_a_shelved_server(world, option):
    option("shelved_offload_time", -1)
    moved, shelved = world.boot(host="lab1"), world.boot(host="lab1")
    world.do(moved, "migrate")
    world.do(shelved, "shelve")
    departure.leave(world.machines[CONTROLLER].context, "lab1")
    for server in (moved, shelved):
        delete.remove(world.machines["lab1"].guests, server)
    world.refused(moved, "revertResize", None, 409, "has left")
    assert world.do(moved, "confirmResize")["status"] == world.do(shelved, "unshelve")["status"] == "ACTIVE"
    world.machines["lab1"].resources.report()


def test_migrations_are_listed_by_page_and_project(world):
    for _ in range(2):
        ready_for(world, CASES["confirm"])
    for version in ("2.1", "2.23", "2.59", "2.80"):
        listed = check(
            "migrations", "list_migrations", version, world.request("GET", "/v2.1/os-migrations", version=version)
        )["migrations"]
    first = world.request("GET", "/v2.1/os-migrations?limit=1").json()
    assert (
        world.request("GET", first["migrations_links"][0]["href"].removeprefix(world.url)).json()["migrations"]
        == listed[1:2]
    )
    seen = [
        world.users.new_user("boss", project, "manager").get("/v2.1/os-migrations").json()["migrations"]
        for project in ("demo", "other")
    ]
    assert ({one["source_compute"] for one in seen[0]}, seen[1]) == ({None}, [])


def test_a_target_that_leaves_gives_back_what_is_not_confirmed_and_revives_nothing(world, option):
    option("reclaim_instance_interval", 600)
    moved, deleted = world.boot(host="lab1"), world.boot(host="lab2")
    world.only("lab2")
    world.do(moved, "resize", {"flavorRef": "84"})
    world.ask(deleted, "delete", "DELETE", "")
    world.wait_idle()
    assert departure.leave(world.machines[CONTROLLER].context, "lab2") == [deleted]
    for server in (moved, deleted):
        delete.remove(world.machines["lab2"].guests, server)
    world.machines["lab2"].resources.report()
    assert world.do(moved, "os-start")[HOST] == "lab1" and used_mb(world) == {"lab1": 64}
    assert world.show(deleted)["status"] == "gone"


def test_after_a_revert_that_failed_only_a_person_confirms(world, option):
    option("resize_confirm_window", 10)
    server = world.boot(host="lab1")
    world.do(server, "migrate")
    world.kill("lab1")
    world.act(server, "revertResize")
    world.wait_idle()
    world.heal()
    world.later(60)
    world.conductor.poll_unconfirmed_resizes()
    assert world.rested(server)["status"] == "VERIFY_RESIZE"


def _broken(*args):
    raise DriverError("libvirtd is restarting")


def test_the_image_of_a_shelved_server_stays_where_its_guest_does_not_start(world, monkeypatch):
    server = world.boot()
    world.do(server, "shelve")
    monkeypatch.setattr(world.machines["lab1"].driver, "start", _broken)
    world.act(server, "unshelve", {"host": "lab1"})
    assert world.rested(server)["status"] == "ERROR"
    assert world.sql(
        "SELECT id FROM image WHERE status = 'active' AND name = ?", f"{world.show(server)['name']}-shelved"
    )


def test_a_removal_that_the_driver_fails_at_stays_owed(world, monkeypatch):
    server = world.boot(host="lab1")
    world.do(server, "migrate")
    with monkeypatch.context() as patch:
        patch.setattr(world.machines["lab1"].driver, "remove", _broken)
        world.do(server, "confirmResize")
        assert [method for (method,) in world.sql("SELECT method FROM debt")] == ["delete"]


def test_a_server_that_came_back_to_a_host_is_resumed_after_its_restart(world):
    server, machine = world.boot(host="lab1"), world.machines["lab1"]
    world.do(server, "shelve")
    world.do(server, "unshelve", {"host": "lab1"})
    world.kill("lab1")
    machine.driver.cut_power(server)
    (machine.records.directory / "boot-id").write_text("another boot")
    world.heal()
    assert world.guests("lab1")[server]["power"] == 1


def test_the_kernel_of_a_shelved_server_is_kept(world):
    kernel = world.new_image()
    server = world.boot(imageRef=world.new_image(kernel_id=kernel))
    world.do(server, "shelve")
    assert world.request("DELETE", f"/image/v2/images/{kernel}").status_code == 409
    world.do(server, "unshelve")
    assert world.request("DELETE", f"/image/v2/images/{kernel}").status_code == 204
    world.refused(server, "shelve", None, 409, "which is no longer available")


@pytest.mark.covers("S174", "S180")
def test_the_history_names_the_step_at_which_a_resize_failed(world, monkeypatch):
    world.only("lab1")
    server = world.boot()
    monkeypatch.setattr(world.machines["lab1"].driver, "export_disk", _broken)
    asked = world.act(server, "resize", {"flavorRef": "84"})
    assert world.rested(server)["status"] == "ACTIVE" and migration(world, server)["status"] == "error"
    action = world.request("GET", f"/v2.1/servers/{server}/os-instance-actions/{asked.request_id}").json()
    assert [one["event"] for one in action["instanceAction"]["events"] if one["result"] == "Error"] == ["export"]


def test_nobody_joins_an_affinity_group_whose_only_member_is_between_two_hosts(world):
    made = world.request("POST", "/v2.1/os-server-groups", {"server_group": {"name": "near", "policy": "affinity"}})
    hints = {"os:scheduler_hints": {"group": made.json()["server_group"]["id"]}}
    first = world.boot(host="lab1", **hints)
    world.do(first, "migrate", {"host": "lab2"})
    refused = world.rested(world.create(**hints).server)
    assert (
        refused["status"] == "ERROR"
        and f"{first} in the same affinity group is migrating" in refused["fault"]["message"]
    )
    world.do(first, "revertResize")
    assert world.show(world.boot(**hints))[HOST] == "lab1" and used_mb(world) == {"lab1": 128}


def test_a_confirmed_server_that_could_not_start_is_not_shown_as_active(world, monkeypatch):
    server = world.boot(host="lab1")
    with monkeypatch.context() as patch:
        patch.setattr(world.machines["lab2"].driver, "start", _broken)
        patch.setattr(world.machines["lab1"].driver, "define", _broken)
        world.act(server, "migrate", {"host": "lab2"})
        assert world.rested(server)["status"] == "VERIFY_RESIZE"
    assert world.do(server, "confirmResize")["status"] == "SHUTOFF"


def test_a_guest_that_a_failed_move_could_not_stop_still_resumes_after_a_reboot_of_its_host(world, monkeypatch):
    server, host = world.boot(host="lab1"), world.machines["lab1"]
    with monkeypatch.context() as patch:
        patch.setattr(host.driver, "shut_down", _broken)
        world.act(server, "migrate")
        assert world.rested(server)["status"] == "ACTIVE"
    assert (record := host.guests.records.get(server)).run and record.leased


def test_a_source_that_hangs_while_it_cleans_up_holds_up_no_confirm(world, monkeypatch):
    server = world.boot(host="lab1")
    world.do(server, "migrate", {"host": "lab2"})
    monkeypatch.setattr(operation, "HOST_TIMEOUT_S", 0.2)
    with world.machines["lab1"].guests.locks.hold(server):
        assert world.do(server, "confirmResize")["status"] == "ACTIVE"
        assert {debt.host for debt in world.store.read(lambda: deferred_calls.of_server(server))} == {"lab1"}


@pytest.mark.parametrize(
    ("case", "call", "error", "weighs"),
    [
        ("rescue", "redefine", NetworkError, 1),
        ("snapshot", "export_disk", NoSpace, 1),
        ("rescue", "redefine", DriverError, 1),
        ("suspend", "suspend", DriverError, 0),  # a guest that holds on to a detached interface
        ("snapshot", "export_disk", DriverError, 0),  # a guest that can't be quiesced
        ("password", "set_admin_password", DriverError, 0),
    ],
)
def test_a_hosts_own_faults_weigh_against_it_and_disable_nothing(world, case, call, error, weighs):
    def fails(*point):
        if point[:2] == ("before", call):
            raise error("lab1: it can't")

    server, world.on_point = world.boot(host="lab1"), fails
    asked = CASES[case].ask(world, server)
    assert world.rested(server)["status"] == "ACTIVE" and "lab1: it can't" in world.outcome(asked)[1]
    [view] = [view for view in world.machines[CONTROLLER].scheduler.views() if view.host == "lab1"]
    assert (view.failed_builds, view.enabled) == (weighs, True)


def test_a_hint_holds_for_a_resize_and_an_unshelve(world):
    server = world.boot(host="lab1", **{"os:scheduler_hints": {"different_host": [world.boot(host="lab2")]}})
    world.only("lab2")
    world.refused(server, "resize", {"flavorRef": world.flavors[1]}, 400, "DifferentHost")
    world.do(server, "shelve")
    asked = world.act(server, "unshelve")
    assert world.rested(server)["status"] == "SHELVED_OFFLOADED" and "DifferentHost" in world.outcome(asked)[1]


def test_what_a_failed_boot_left_on_a_silent_host_goes_also_if_the_server_moves_there_first(world, monkeypatch):
    monkeypatch.setitem(Operation.ask.__kwdefaults__, "timeout_s", 0.05)
    with world.held("host.prepare.defined", "within") as reached:
        server = world.create().server
        reached()
        first = world.show(server)[HOST]
        world.kill(first)
    assert world.rested(server)[HOST] != first
    world.do(server, "rebuild", {"imageRef": world.image})  # else a confirm drops the disk of that name everywhere
    with monkeypatch.context() as patch:
        patch.setattr(adopt, "reconcile", lambda guests: None)  # it is back, and has not compared its guests yet
        world.heal()
        world.do(server, "migrate", {"host": first})
    world.do(server, "confirmResize")
    checker.settle(world)


def test_a_move_is_not_confirmed_while_its_target_lacks_the_guest(world, monkeypatch):
    server = world.boot(host="lab1")
    old_disk = world.disk("lab1", server)
    world.do(server, "migrate", {"host": "lab2"})
    with monkeypatch.context() as patch:
        patch.setattr(world.machines["lab2"].driver, "find", lambda _: None)
        asked = world.act(server, "confirmResize")
        assert world.rested(server)["status"] == "VERIFY_RESIZE" and "revert the resize" in world.outcome(asked)[1]
    assert old_disk.exists() and world.do(server, "revertResize")[HOST] == "lab1"
