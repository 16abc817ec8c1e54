"""Live migration on three fake hosts: what the API shows and refuses, and what each silence leads to (decision 38)."""

from __future__ import annotations

from contextlib import contextmanager

import pytest
from msgspec.structs import replace

from nova0.controller.compute import start_permission
from nova0.controller.compute.hosts import departure
from nova0.controller.compute.operations import live_migrate
from nova0.controller.hosts import deferred_calls
from nova0.host.operations import adopt, by_person, delete, outgoing
from nova0.host.virt.fake import FakeDriver, FakeMigration
from nova0.mesh import wire
from nova0.mesh.errors import Busy, StreamRefused
from nova0.objects.errors import Stale, StartRefused
from nova0.objects.host import Hardware, MigrationMode
from nova0.objects.states import PowerState
from nova0.rpcapi.compute import ComputeAPI
from tests.operations import checker
from tests.operations.cases import CASES, LIVE
from tests.operations.client import HOST
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until

TO_LAB2 = LIVE | {"host": "lab2"}
RUNS, PAUSED, OFF = PowerState.RUNNING, PowerState.PAUSED, PowerState.SHUTDOWN


@pytest.fixture
def server(world, monkeypatch):
    monkeypatch.setattr(live_migrate, "SETTLE_TIMEOUT_S", 0.05)
    monkeypatch.setitem(live_migrate.LiveMigrate.ask.__kwdefaults__, "timeout_s", 0.2)
    return world.boot(host="lab1")


def power(world, server):
    """On lab1 and on lab2."""
    return tuple(world.guests(host).get(server, {}).get("power") for host in HOSTS[:2])


def statuses(world, server):
    listed = world.request("GET", f"/v2.1/os-migrations?instance_uuid={server}").json()["migrations"]
    return [one["status"] for one in reversed(listed)]


def under_way(world, server, status="running"):
    """Its path, once it is in that state."""
    path = f"/v2.1/servers/{server}/migrations"
    listed = lambda: world.request("GET", path).json()["migrations"]  # noqa: E731
    [one] = wait_until(lambda: [one for one in listed() if one["status"] == status], listed)
    return f"{path}/{one['id']}"


def fault(world, server):
    return wait_until(lambda: world.show(server).get("fault"), "it shows ERROR")["message"]


def when(world, purpose, body, happens):
    """Just before these bytes would arrive."""

    def on_bytes(of, message):
        if of == f"migration {purpose}" and isinstance(message, wire.Data) and bytes(message.body) == body:
            happens()

    world.on_bytes = on_bytes


@contextmanager
def boxes(world, monkeypatch, **hosts):
    """Hosts report these fields."""
    real = FakeDriver.host_state

    def report():
        for name in HOSTS:
            world.machines[name].resources.report()
        world.only(*HOSTS)

    with monkeypatch.context() as patch:
        patch.setattr(FakeDriver, "host_state", lambda driver: replace(real(driver), **hosts.get(driver.host, {})))
        report()
        try:
            yield
        finally:
            patch.undo()
            report()


@pytest.mark.covers("S217", "S180")
def test_it_moves_with_its_address_and_is_never_booted(world, server):
    before = world.show(server)
    after = world.do(server, "os-migrateLive", LIVE)
    assert (after["status"], after["addresses"]) == ("ACTIVE", before["addresses"]) and after[HOST] != "lab1"
    assert statuses(world, server) == ["completed"]
    [action, _] = world.request("GET", f"/v2.1/servers/{server}/os-instance-actions").json()["instanceActions"]
    assert (action["action"], action["message"]) == ("live-migration", None)
    assert world.do(server, "os-migrateLive", LIVE | {"host": "lab1"})[HOST] == "lab1", "and back"


@pytest.mark.parametrize(
    ("version", "body", "status", "words"),
    [
        ("2.24", {"host": None, "block_migration": True}, 400, "disk_over_commit"),
        ("2.24", {"host": None, "block_migration": "auto", "disk_over_commit": False}, 400, "block_migration"),
        ("2.25", LIVE | {"disk_over_commit": False}, 400, "disk_over_commit"),
        ("2.29", TO_LAB2 | {"force": True}, 400, "force"),
        ("2.30", LIVE | {"force": True}, 400, "host must be specified"),
        ("2.68", TO_LAB2 | {"force": True}, 400, "force"),
        ("2.68", LIVE | {"block_migration": False}, 400, "shared storage"),
        ("2.68", LIVE | {"host": "lab1"}, 400, "already"),
        ("2.68", LIVE | {"host": "nowhere"}, 400, "could not be found"),
    ],
)
def test_what_can_not_be_is_refused_before_anything_changes(world, server, version, body, status, words):
    asked = world.ask(server, "live", "POST", "/action", {"os-migrateLive": body}, version)
    assert asked.status == status and words in str(asked.body), asked
    assert statuses(world, server) == [] and world.show(server)["status"] == "ACTIVE"


def test_no_room_is_a_400_below_2_34_and_a_failed_action_from_then_on(world, server):
    world.only("lab1")
    for version, status in (("2.33", 400), ("2.34", 202)):
        asked = world.ask(server, "live", "POST", "/action", {"os-migrateLive": LIVE}, version)
        assert (asked.status, world.rested(server)["status"]) == (status, "ACTIVE")
        assert "No valid host" in world.outcome(asked)[1]
    assert statuses(world, server) == ["error", "error"]


def test_a_named_host_passes_the_filters_unless_it_is_forced(world):
    group = world.request("POST", "/v2.1/os-server-groups", {"server_group": {"name": "g", "policy": "anti-affinity"}})
    hints = {"os:scheduler_hints": {"group": group.json()["server_group"]["id"]}}
    body = {"name": "s", "imageRef": world.image, "flavorRef": "42", "networks": "none"}
    one, _ = (
        world.request("POST", "/v2.1/servers", {"server": body | {"host": host}} | hints).json()["server"]["id"]
        for host in HOSTS[:2]
    )
    world.wait_idle()
    for version, more, host in (("2.30", {}, "lab1"), ("2.30", {"force": True}, "lab2")):
        world.ask(one, "live", "POST", "/action", {"os-migrateLive": TO_LAB2 | more}, version)
        assert world.rested(one)[HOST] == host


def test_progress_is_shown_in_bytes_and_an_abort_leaves_it_where_it_ran(world, server, option):
    option("delays", {"migrate": "600"}, "fake")
    asked = world.act(server, "os-migrateLive", TO_LAB2)
    path = under_way(world, server)
    shown = wait_until(
        lambda: (one := world.request("GET", path)).json()["migration"]["memory_processed_bytes"] and one
    )
    assert shown.json()["migration"].items() >= {"memory_total_bytes": 64 << 20, "dest_compute": "lab2"}.items()
    assert world.show(server)["status"] == "MIGRATING"
    assert [one["id"] for one in world.request("GET", "/v2.1/servers?status=MIGRATING").json()["servers"]] == [server]
    [listed] = world.request("GET", f"/v2.1/os-migrations?instance_uuid={server}").json()["migrations"]
    assert listed["links"][0]["href"] == world.url + path
    with pytest.raises(StartRefused, match="or is being migrated"):
        by_person.reboot(world.machines["lab1"].guests, server, 0)
    assert world.request("DELETE", path).status_code == 202
    assert (world.rested(server)[HOST], statuses(world, server)) == ("lab1", ["cancelled"])
    assert world.outcome(asked)[1] == "the server stays on lab1: the migration was aborted"
    assert [world.request(method, path).status_code for method in ("GET", "DELETE")] == [404, 409]
    assert by_person.reboot(world.machines["lab1"].guests, server, 0).power_state == RUNS


@pytest.mark.parametrize("by", ["a person", "its time-out"])
def test_one_that_is_forced_to_complete_runs_on_at_its_target(world, server, option, monkeypatch, by):
    option("delays", {"migrate": "600"}, "fake")
    world.act(server, "os-migrateLive", TO_LAB2)
    path = under_way(world, server)
    if by == "a person":
        assert world.request("POST", f"{path}/action", {"force_complete": None}).status_code == 202
    else:
        option("live_migration_timeout_action", "force_complete", "libvirt")
        option("live_migration_completion_timeout", 1, "libvirt")
    assert (world.rested(server)["status"], power(world, server)) == ("ACTIVE", (None, RUNS))


def test_one_that_was_forced_and_then_fails_runs_on_at_its_source_without_the_controller(world, server, option):
    option("delays", {"migrate": "600"}, "fake")
    option("fail", {"migrate": "*"}, "fake")
    world.act(server, "os-migrateLive", TO_LAB2)
    wait_until(lambda: server in world.machines["lab1"].guests.outgoing)
    world.kill(CONTROLLER)
    sending = world.machines["lab1"].guests.outgoing[server]
    sending.wish = "force_complete"
    sending.sending.join()
    assert power(world, server) == (RUNS, OFF)


def test_one_that_takes_too_long_is_aborted(world, server, option):
    option("delays", {"migrate": "600"}, "fake")
    option("live_migration_completion_timeout", 1, "libvirt")
    asked = world.act(server, "os-migrateLive", TO_LAB2)
    assert world.rested(server)[HOST] == "lab1" and "not complete after 2 s" in world.outcome(asked)[1]


def test_those_of_one_host_wait_their_turn_and_can_be_aborted_there(world, server, option):
    second, third = world.boot(host="lab1"), world.boot(host="lab1")
    option("delays", {"migrate": "600"}, "fake")
    world.act(server, "os-migrateLive", LIVE)
    first = under_way(world, server)
    for one in (second, third):
        world.act(one, "os-migrateLive", LIVE)
        queued = under_way(world, one, "queued")
    assert world.request("POST", f"{queued}/action", {"force_complete": None}).status_code == 400
    assert [world.request("DELETE", queued, version=version).status_code for version in ("2.64", "2.65")] == [400, 202]
    wait_until(lambda: statuses(world, third) == ["cancelled"])
    assert statuses(world, second) == ["queued"]
    option("delays", {}, "fake")
    world.request("DELETE", first)
    assert world.rested(second)[HOST] != "lab1"


def test_past_its_point_of_no_return_an_abort_is_a_409(world, server):
    with world.held("end_outgoing") as reached:
        world.act(server, "os-migrateLive", TO_LAB2)
        reached()
        answer = world.request("DELETE", under_way(world, server, "post-migrating"))
        assert answer.status_code == 409 and "point of no return" in answer.text
    assert world.rested(server)[HOST] == "lab2"


def test_a_delete_ends_it_on_both_hosts(world, server, option):
    option("delays", {"migrate": "600"}, "fake")
    world.act(server, "os-migrateLive", TO_LAB2)
    wait_until(lambda: server in world.machines["lab1"].guests.outgoing)
    assert world.do(server, "forceDelete")["status"] == "gone" and power(world, server) == (None, None)


@pytest.mark.parametrize("victim", ["lab1", "lab2"])
def test_it_goes_on_when_an_agent_is_started_again(world, server, option, monkeypatch, victim):
    monkeypatch.setattr(live_migrate, "RESTART_S", 60)
    option("delays", {"migrate": "1"}, "fake")
    asked = world.act(server, "os-migrateLive", TO_LAB2)
    wait_until(lambda: server in world.machines["lab1"].guests.outgoing)
    world.kill(victim)
    wait_until(lambda: world.unfinished()[0][2] == "await_agent", world.unfinished)
    assert (power(world, server)[0], statuses(world, server)) == (RUNS, ["running"])
    option("delays", {}, "fake")
    world.start(victim)
    assert (world.rested(server)[HOST], world.outcome(asked)) == ("lab2", ("done", None))
    assert statuses(world, server) == ["completed"]


def test_an_agent_that_dies_of_it_each_time_ends_it(world, server, monkeypatch):
    monkeypatch.setattr(live_migrate, "RESTART_S", 60)
    deaths = []

    def on_point(moment, what, host):
        if what == "host.outgoing.begun":
            deaths.append(host)
            world.crash(host, returns=True)

    world.on_point = on_point
    world.act(server, "os-migrateLive", TO_LAB2)
    assert (world.rested(server)[HOST], power(world, server), deaths) == ("lab1", (RUNS, None), ["lab1"] * 3)


@pytest.mark.parametrize(
    ("cut_at", "host", "boots"), [(None, "lab2", 1), (b"whole", "lab1", 2), (b"O", "lab1", 2), (b"rest", "lab2", 2)]
)
def test_post_copy_goes_on_without_a_pause_and_a_cut_costs_the_memory(
    world, server, option, monkeypatch, cut_at, host, boots
):
    option("delays", {"migrate": "600"}, "fake")
    option("fail", {"pause": "*"}, "fake")
    option("live_migration_permit_post_copy", True, "libvirt")
    with boxes(world, monkeypatch):
        when(world, "control" if cut_at == b"O" else "guest", cut_at, lambda: world.apart.add("lab1"))
        asked = world.act(server, "os-migrateLive", TO_LAB2)
        path = under_way(world, server)
        with world.held("watch_outgoing") as reached:
            reached()
            assert world.request("POST", f"{path}/action", {"force_complete": None}).status_code == 202
            assert "post-copy" in world.request("DELETE", path).json()["conflictingRequest"]["message"]
        assert (world.rested(server)["status"], world.show(server)[HOST]) == ("ACTIVE", host)
        assert world.guests(host)[server]["boots"] == boots
        assert ("reboots" in str(world.outcome(asked)[1])) == (boots == 2)
        option("live_migration_permit_post_copy", False, "libvirt")


def test_a_post_copy_that_a_time_out_began_is_not_aborted(world, server, option, monkeypatch):
    option("delays", {"migrate": "600"}, "fake")
    option("live_migration_permit_post_copy", True, "libvirt")
    option("live_migration_timeout_action", "force_complete", "libvirt")
    option("live_migration_completion_timeout", 1, "libvirt")
    switch, later = FakeMigration.start_post_copy, []
    monkeypatch.setattr(FakeMigration, "start_post_copy", lambda *whose: not later.append(whose))
    with boxes(world, monkeypatch):
        world.act(server, "os-migrateLive", TO_LAB2)
        path = under_way(world, server)
        try:
            wait_until(
                lambda: '"by_post_copy":true' in str(world.sql("SELECT progress FROM migration")).replace(" ", "")
            )
            assert "post-copy" in world.request("DELETE", path).json()["conflictingRequest"]["message"]
        finally:
            switch(*later[0])
            option("live_migration_permit_post_copy", False, "libvirt")
        assert (world.rested(server)["status"], world.show(server)[HOST]) == ("ACTIVE", "lab2")


def test_the_two_hosts_finish_it_without_the_controller(world, server):
    when(world, "guest", b"whole", lambda: world.crashes.spawn(world.kill, CONTROLLER))
    world.act(server, "os-migrateLive", TO_LAB2)
    wait_until(lambda: CONTROLLER not in world.machines and power(world, server) == (OFF, RUNS))
    with pytest.raises(StartRefused, match="or is being migrated"):
        by_person.start(world.machines["lab1"].guests, server)
    world.heal()
    assert world.rested(server)[HOST] == "lab2"


def test_a_rebooted_source_does_not_resume_a_guest_that_has_left_even_if_the_database_has_lost_the_move(
    world, server, monkeypatch
):
    monkeypatch.setattr(start_permission, "grant", lambda *_: start_permission.LEASE_MS)
    with world.held("end_outgoing") as reached:
        world.act(server, "os-migrateLive", TO_LAB2)
        reached()
        adopt.adopt(world.machines["lab1"].guests, resume=True)
        assert power(world, server) == (OFF, RUNS)


def test_where_the_sources_word_is_lost_the_controller_carries_it(world, server):
    when(world, "control", b"O", lambda: world.apart.add("lab1"))
    with world.held("end_incoming") as reached:
        world.act(server, "os-migrateLive", TO_LAB2)
        reached()
        assert power(world, server) == (OFF, PAUSED)
    assert (world.rested(server)[HOST], power(world, server)) == ("lab2", (None, RUNS))


def test_where_the_targets_answer_is_lost_the_source_runs_on_and_nobody_waits_for_the_target(world, server):
    when(world, "guest", b"whole", lambda: (world.apart.add("lab2"), world.cut.add("lab2")))
    world.act(server, "os-migrateLive", TO_LAB2)
    assert (world.rested(server)["status"], power(world, server)) == ("ACTIVE", (RUNS, PAUSED))


@pytest.mark.parametrize(("then", "ends_on"), [("it is back", "lab1"), ("it is fenced", "lab2")])
def test_a_guest_stays_paused_while_its_source_is_silent(world, server, then, ends_on):
    when(world, "guest", b"whole", lambda: (world.apart.add("lab1"), world.cut.add("lab1")))
    world.act(server, "os-migrateLive", TO_LAB2)
    assert "waiting for lab1: the server is paused on lab2" in fault(world, server)
    assert power(world, server) == (RUNS, PAUSED)
    listed = {
        status: world.request("GET", f"/v2.1/servers?status={status}").json() for status in ("ERROR", "MIGRATING")
    }
    assert [len(one["servers"]) for one in listed.values()] == [1, 0]
    for action, body in (("reboot", {"type": "HARD"}), ("os-resetState", {"state": "active"}), ("evacuate", {})):
        assert world.act(server, action, body).status == 409
    if then == "it is fenced":
        world.fence("lab1")
    else:
        world.cut.clear()
    assert (world.rested(server)["status"], world.show(server)[HOST]) == ("ACTIVE", ends_on)


def test_a_source_that_rebooted_starts_nothing_while_the_target_may_run_it(world, server):
    when(world, "control", b"A", lambda: (world.apart.add("lab2"), world.cut.add("lab2")))
    asked = world.act(server, "os-migrateLive", TO_LAB2)
    assert "the server is off on lab1, and may run on lab2" in fault(world, server)
    lab1 = world.machines["lab1"]
    with pytest.raises(StartRefused, match="may already be running on lab2"):
        lab1.conductor().may_start(server, lab1.records.highest(server))
    world.fence("lab2")
    assert (world.rested(server)["status"], power(world, server)[0]) == ("ACTIVE", RUNS)
    assert "lab2 was fenced: the server reboots" in world.outcome(asked)[1]


def test_a_host_that_may_have_the_guest_neither_leaves_nor_is_forgotten_when_it_is_evicted(world, server):
    when(world, "control", b"A", lambda: (world.apart.add("lab2"), world.cut.add("lab2")))
    world.act(server, "os-migrateLive", TO_LAB2)
    assert "data written since the migration will be lost" in fault(world, server)
    assert departure.forget_evicted(world.store, ["lab2"]) == []
    for host in ("lab1", "lab2"):
        with pytest.raises(Busy, match="only disk"):
            departure.leave(world.machines[CONTROLLER].context, host)
    world.heal()
    assert world.rested(server)[HOST] == "lab2"


def test_a_source_that_leaves_before_anything_is_sent_leaves_its_server_in_error(world, server):
    with world.held("prepare_incoming", "after") as reached:
        world.act(server, "os-migrateLive", TO_LAB2)
        reached()
        departure.leave(world.machines[CONTROLLER].context, "lab1")
    delete.remove(world.machines["lab1"].guests, server)
    world.machines["lab1"].resources.report()
    assert (world.rested(server)["status"], world.show(server)[HOST]) == ("ERROR", None)
    world.clear()


def test_none_begins_from_a_host_that_is_still_fenced(world, server):
    world.fence("lab1")
    asked = world.act(server, "os-migrateLive", TO_LAB2)
    assert world.rested(server)[HOST] == "lab1" and "nova0 fence --undo lab1" in world.outcome(asked)[1]


def test_a_guest_that_has_arrived_and_can_not_be_resumed_is_its_targets_and_shown_as_paused(world, server, option):
    option("fail", {"unpause": "*"}, "fake")
    assert world.do(server, "os-migrateLive", TO_LAB2)[HOST] == "lab2"
    wait_until(lambda: world.compare() or world.show(server)["status"] == "PAUSED")


def test_a_copy_is_not_resumed_whose_source_ran_on_and_died(world, server):
    when(world, "guest", b"whole", lambda: world.apart.add("lab1"))
    with world.held("end_outgoing") as reached:
        world.act(server, "os-migrateLive", TO_LAB2)
        reached()
        world.machines["lab1"].driver.crash(server)
    assert (world.rested(server)[HOST], power(world, server)) == ("lab1", (RUNS, None))


def test_tickets_are_for_this_source_and_this_move_only(world, server):
    with world.held("begin_outgoing") as reached:
        world.act(server, "os-migrateLive", TO_LAB2)
        reached()
        target = world.machines[CONTROLLER].bus.stub(ComputeAPI, "lab2")
        generation = world.machines["lab2"].records.highest(server)
        stolen, early, late = (target.offer_incoming(server, generation, "lab1", MigrationMode()) for _ in range(3))
        with pytest.raises(StreamRefused):
            world.machines["lab3"].bus.open_stream(stolen["guest"])
        control = outgoing.Target(world.machines["lab1"].bus, "lab2", "", early).open("control")
        control.send(b"O")
        with pytest.raises(Exception, match=r"the transfer of \S+ is incomplete"):
            control.recv()
    assert (world.rested(server)[HOST], power(world, server)) == ("lab2", (None, RUNS))
    with pytest.raises(Stale):
        world.machines["lab1"].bus.open_stream(late["guest"]).recv()


NEW = Hardware(
    cpu_mode="baseline",
    cpu_models=("Haswell", "Nehalem"),
    cpu_features=("aes", "avx2", "sse4.2"),
    machine_types={"": "pc-i440fx-8.0", "pc-i440fx-8.0": "pc-i440fx-8.0", "pc-i440fx-7.2": "pc-i440fx-7.2"},
)
OLD = replace(NEW, cpu_models=("Nehalem",), cpu_features=("sse4.2",))


@pytest.mark.covers("S163")
@pytest.mark.parametrize(
    ("odd", "words"),
    [
        ({"hardware": OLD}, "lab2 does not support Haswell, aes, avx2 for guest CPUs"),
        (
            {"hardware": replace(NEW, machine_types={"": "pc-i440fx-7.2"})},
            "lab2 does not support machine type pc-i440fx-8.0",
        ),
        ({"hypervisor_version": 999}, "lab2 has fake 0.0, older than fake 0.1 of lab1"),
        ({"virt_type": "kvm"}, "lab2 is kvm x86_64 nova0, but lab1 is fake x86_64"),
    ],
)
def test_a_box_that_can_not_run_the_guest_is_refused_by_name_and_not_chosen(world, monkeypatch, odd, words):
    alike = {host: {"hardware": NEW} for host in HOSTS}
    with boxes(world, monkeypatch, **alike):
        server = world.boot(host="lab1")
    with boxes(world, monkeypatch, **alike | {"lab2": alike["lab2"] | odd}):
        asked = world.act(server, "os-migrateLive", TO_LAB2)
        assert world.rested(server)[HOST] == "lab1" and words in world.outcome(asked)[1]
        world.only("lab1", "lab2")
        asked = world.act(server, "os-migrateLive", LIVE)
        assert world.rested(server)[HOST] == "lab1" and words in world.outcome(asked)[1]
        world.only(*HOSTS)
        assert world.do(server, "os-migrateLive", LIVE)[HOST] == "lab3"


def test_a_server_gets_what_all_hosts_have_and_keeps_it(world, monkeypatch):
    alike = {host: {"hardware": NEW} for host in HOSTS}
    with boxes(world, monkeypatch, **alike):
        early = world.boot(host="lab1")
    with boxes(world, monkeypatch, **alike | {"lab2": {"hardware": OLD}}):
        late = world.boot(host="lab1")
        pinned = {one: (world.record(one).cpu.model, world.record(one).cpu.features) for one in (early, late)}
        assert pinned == {early: ("Haswell", NEW.cpu_features), late: ("Nehalem", ("sse4.2",))}
        assert world.record(late).machine_type == "pc-i440fx-8.0"
        assert world.do(late, "os-migrateLive", TO_LAB2)[HOST] == "lab2"
        world.do(early, "migrate", {"host": "lab2"})
        assert world.record(early).cpu.model == "Nehalem", "it boots there, and can migrate from then on"
        checker.settle(world)


def test_a_host_that_reports_a_useless_processor_gives_it_to_nobody(world, monkeypatch):
    useless = replace(NEW, cpu_models=("486",), cpu_features=())
    with boxes(world, monkeypatch, lab1={"hardware": NEW}, lab2={"hardware": useless}):
        assert world.record(world.boot(host="lab1")).cpu.model == "Haswell"


@pytest.mark.parametrize("left_by", ["an attempt that failed", "the source", "an evacuation"])
def test_a_disk_that_a_silent_host_kept_goes_also_if_the_server_comes_there_first(world, server, monkeypatch, left_by):
    def not_now(*args, **named):
        raise Busy("it has not come to that yet")

    with monkeypatch.context() as patch:
        patch.setattr(deferred_calls, "deliver", not_now)
        patch.setattr(adopt, "reconcile", lambda guests: None)
        if left_by == "an attempt that failed":
            when(world, "guest", b"whole", lambda: world.apart.add("lab2"))
            world.act(server, "os-migrateLive", TO_LAB2)
            assert world.rested(server)[HOST] == "lab1"
            world.on_bytes = lambda *message: None
            world.apart.clear()
        elif left_by == "the source":
            world.do(server, "os-migrateLive", TO_LAB2)
        else:
            CASES["evacuate"].ask(world, server)
            world.rested(server)
            world.fence("lab1", False)
        back = "lab2" if world.show(server)[HOST] == "lab1" else "lab1"
        world.do(server, "os-migrateLive", LIVE | {"host": back})
        assert world.show(server)[HOST] == back
    checker.settle(world)
