"""Automatic evacuation on three hosts with one shared storage, by a fencing command and by hosts that fence themselves
(decision 39). The machine's clock is moved by hand; `cut` is from the controller, `apart` from the other hosts."""

from __future__ import annotations

import logging
from collections import Counter

import pytest
from msgspec.structs import replace

from nova0.controller.compute.operations import evacuate
from nova0.controller.hosts import fence_command, retry
from nova0.controller.hosts.liveness import HostLiveness
from nova0.host.compute import self_fence
from nova0.host.compute.self_fence import SelfFencing
from nova0.host.operations import by_person, start
from nova0.host.volumes.fake import FakeVolumeDriver
from nova0.objects.errors import NoValidHost, StartRefused, VolumeError
from nova0.system import clock
from tests.operations import checker
from tests.operations.client import HOST
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until

SHARING = HOSTS
LEASE_S = 20
OPTS_IN = {"metadata": {"HA_Enabled": "True"}}


@pytest.fixture(scope="module")
def passes(_world):
    """`passes(seconds)`: in steps, in each of which hosts renew their leases and the controller looks."""
    world, ticks, alive, renew = _world, clock.ticks, HostLiveness.alive, SelfFencing._renew
    ahead, rounds = [0.0], Counter()

    def counted(fencing, promise, timeout_s):
        try:
            renew(fencing, promise, 30)
        finally:
            rounds[fencing] += 1

    def let_pass(seconds):
        for _ in range(max(1, round(4 * seconds / LEASE_S))):
            ahead[0] += min(seconds, LEASE_S / 4)
            rounds.clear()
            fencing = [world.machines[host].self_fence for host in HOSTS if host in world.machines]
            wait_until(lambda fencing=fencing: all(rounds[one] > 2 or one._greenlet.dead for one in fencing))
            if controller := world.machines.get(CONTROLLER):
                world.conductor.evacuate_dead_hosts()
                controller.auto_evacuation._working.join()
                world.wait_idle()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(clock, "ticks", lambda: ticks() + ahead[0])
        patch.setattr(HostLiveness, "alive", lambda liveness: alive(liveness) - world.cut)
        patch.setattr(SelfFencing, "_renew", counted)
        patch.setattr(self_fence, "RENEWALS", 1000)
        patch.setattr(evacuate, "UNDO_TIMEOUT_S", 0.05)
        yield let_pass


@pytest.fixture
def servers(world, passes, option):
    """On lab1, which fences itself as the others do: one that opts in, and one that does not."""
    option("self_fence_s", LEASE_S)
    for host in HOSTS:
        world.crash(host, returns=True)
    world.heal()
    made = world.boot(host="lab1", **OPTS_IN), world.boot(host="lab1")
    passes(0)
    yield made
    option("self_fence_s", 0)
    world.heal()
    wait_until(
        lambda: not any(world.machines[host].guests.lease.path.exists() for host in HOSTS), "promises are taken back"
    )
    assert not [one for (one,) in world.sql("SELECT self_fence FROM host") if made[0] in one]


@pytest.fixture
def switch(passes, tmp_path, option, monkeypatch):
    """The folder of a fencing command: it notes its calls in `calls`, and prints `status`."""
    program = tmp_path / "fence"
    program.write_text(f'#!/bin/sh\ncd {tmp_path}; echo "$2 $3" >> calls; [ "$2" = off ] || cat status\n')
    program.chmod(0o700)
    (tmp_path / "calls").touch()
    (tmp_path / "status").write_text("off\n")
    option("fence_command", f"{program} 'a password'")
    monkeypatch.setattr(fence_command, "OFF_WITHIN_S", 0)
    passes(0)  # the controller sees that earlier outages are over
    return tmp_path


def isolate(world, *hosts):
    world.cut.update(hosts)
    world.apart.update(hosts)


def runs_on(world, server):
    return [host for host in HOSTS if world.guests(host).get(server, {}).get("power") == 1]


def evacuations(world, server):
    return [status for (status,) in world.sql("SELECT status FROM migration WHERE instance_uuid = ?", server)]


def test_a_host_that_hears_nobody_cuts_the_power_and_others_begin_after_twice_that(world, servers, passes):
    ours, other = servers
    isolate(world, "lab1")
    passes(LEASE_S + 5)
    assert (runs_on(world, ours), runs_on(world, other), evacuations(world, ours)) == ([], ["lab1"], [])
    with pytest.raises(StartRefused, match="evacuated automatically"):
        by_person.start(world.machines["lab1"].guests, ours)
    passes(LEASE_S + 5)
    assert (evacuations(world, ours), evacuations(world, other)) == (["done"], [])
    assert runs_on(world, ours) == [world.show(ours)[HOST]] != ["lab1"] and runs_on(world, other) == ["lab1"]


@pytest.mark.parametrize("cut", [HOSTS, HOSTS[:2], HOSTS[:1]], ids=["the controller", "two", "one"])
def test_a_host_that_hears_a_majority_runs_on_and_is_not_evacuated(world, servers, passes, cut):
    world.cut.update(cut)
    world.apart.update(set(HOSTS[2:]) - set(cut) if len(cut) > 1 else ())
    passes(3 * LEASE_S)
    assert (runs_on(world, servers[0]), evacuations(world, servers[0])) == (["lab1"], [])


def test_one_that_was_not_evacuated_boots_again_when_the_controller_answers_and_not_before(world, servers, passes):
    ours = servers[0]
    isolate(world, "lab1", "lab2")
    passes(3 * LEASE_S)
    world.apart.clear()
    world.crash("lab1", returns=True)
    passes(LEASE_S)
    assert (runs_on(world, ours), evacuations(world, ours)) == ([], [])
    assert world.machines["lab1"].guests.lease.has_ended_for(ours), "its majority is back too late"
    world.heal()
    wait_until(lambda: runs_on(world, ours) == ["lab1"])
    checker.settle(world)
    assert world.show(ours)["status"] == "ACTIVE"


def test_a_server_that_opts_in_behind_the_cut_is_not_taken_for_off(world, servers, passes):
    isolate(world, "lab1")
    assert world.request("POST", f"/v2.1/servers/{servers[1]}/metadata", OPTS_IN).ok
    passes(3 * LEASE_S)
    assert (runs_on(world, servers[1]), evacuations(world, servers[1])) == (["lab1"], [])


def test_a_host_that_is_back_when_its_evacuation_has_just_begun_starts_nothing(world, servers, passes, monkeypatch):
    ours, refused, schedule = servers[0], [], evacuate.Evacuate.schedule

    def back_first(operation):
        world.heal()
        wait_until(
            lambda: not world.machines["lab1"].guests.lease.cut and world.machines["lab1"].guests.lease.left_s() > 0
        )
        refused.append(runs_on(world, ours))
        return schedule(operation)

    monkeypatch.setattr(evacuate.Evacuate, "schedule", back_first)
    isolate(world, "lab1")
    passes(3 * LEASE_S)
    assert refused == [[]] and evacuations(world, ours) == ["done"]


def test_one_that_is_back_during_an_evacuation_that_fails_boots_again(world, servers, passes, monkeypatch):
    def back_and_no_room(operation):
        world.heal()
        wait_until(
            lambda: not world.machines["lab1"].guests.lease.cut and world.machines["lab1"].guests.lease.left_s() > 0
        )
        raise NoValidHost("No valid host was found.")

    monkeypatch.setattr(evacuate.Evacuate, "schedule", back_and_no_room)
    isolate(world, "lab1")
    passes(3 * LEASE_S)
    checker.settle(world)
    assert (evacuations(world, servers[0]), runs_on(world, servers[0])) == (["failed"], ["lab1"])


def test_an_agent_that_dies_with_its_new_lease_still_knows_what_to_start(world, servers, passes):
    isolate(world, "lab1", "lab2")
    passes(LEASE_S + 5)
    world.machines["lab1"].adoption.close()
    world.heal()
    wait_until(lambda: world.machines["lab1"].guests.lease.left_s() > 0)
    world.crash("lab1", returns=True)
    wait_until(lambda: runs_on(world, servers[0]) == ["lab1"])


def test_a_rescued_server_keeps_its_power_and_a_dead_host_has_no_vote(world, servers, passes):
    rescued = world.boot(host="lab1", **OPTS_IN)
    world.do(rescued, "rescue")
    world.kill("lab3")
    wait_until(lambda: "lab3" not in world.sql("SELECT self_fence FROM host WHERE host = 'lab1'")[0][0])
    isolate(world, "lab1")
    passes(3 * LEASE_S)
    assert (runs_on(world, rescued), runs_on(world, servers[0])) == (["lab1"], ["lab2"])


def test_a_host_that_the_controller_has_never_seen_is_not_switched_off(world, passes, switch):
    world.boot(host="lab1", **OPTS_IN)
    world.kill("lab1")
    world.crash(CONTROLLER, returns=True)
    passes(90)
    assert (switch / "calls").read_text() == "" and "shut down cleanly" in world.conductor.evacuate_dead_hosts()


@pytest.mark.parametrize("why", ["it is suspended", "no host takes it"])
def test_a_host_is_not_switched_off_for_a_server_that_could_not_go(world, passes, switch, why):
    server = world.boot(host="lab1", **OPTS_IN)
    if why == "it is suspended":
        world.do(server, "suspend")
    else:
        world.only("lab1")
    world.cut.add("lab1")
    passes(90)
    assert (switch / "calls").read_text() == ""


def test_a_full_disk_ends_no_lease_and_what_can_not_be_written_is_not_promised(world, servers, passes):
    lab1 = world.machines["lab1"]
    world.full.add("lab1")
    lab1.records.get(servers[1]).instance.metadata["HA_Enabled"] = "True"
    passes(2 * LEASE_S)
    assert runs_on(world, servers[0]) == ["lab1"] and "No space left" in lab1.self_fence.troubles()[0].what
    assert servers[1] not in world.sql("SELECT self_fence FROM host WHERE host = 'lab1'")[0][0]


def test_a_host_is_switched_off_seen_to_be_off_and_evacuated(world, passes, switch, option):
    option("auto_evacuate", True)
    world.machines["lab1"].resources.report()
    runs, stopped = world.boot(host="lab1"), world.boot(host="lab1")
    stays = world.boot(host="lab1", metadata={"HA_Enabled": "False"})
    world.do(stopped, "os-stop")
    world.kill("lab1")
    world.fenced.add("lab1")
    passes(50)
    assert (switch / "calls").read_text() == ""
    passes(30)
    assert (switch / "calls").read_text() == "off lab1\nstatus lab1\n"
    shown = [(world.show(one)["status"], world.show(one)[HOST] == "lab1") for one in (runs, stopped, stays)]
    assert shown == [("ACTIVE", False), ("SHUTOFF", False), ("ACTIVE", True)]


@pytest.mark.parametrize(
    "fails", ["it says on", "it ends with 1", "there is none", "the host is disabled", "all are silent"]
)
def test_silence_alone_evacuates_nothing(world, passes, switch, option, caplog, fails):
    server = world.boot(host="lab1", **OPTS_IN)
    if fails == "it says on":
        (switch / "status").write_text("on, not off\n")
    elif fails == "it ends with 1":
        (switch / "status").unlink()
    elif fails == "there is none":
        option("fence_command", "")
    elif fails == "the host is disabled":
        world.only("lab2", "lab3")
    world.cut.update(HOSTS if fails == "all are silent" else ["lab1"])
    with caplog.at_level(logging.WARNING):
        passes(90)
    assert evacuations(world, server) == [] and world.sql("SELECT host FROM host WHERE forced_down") == []
    assert bool((switch / "calls").read_text()) == fails.startswith("it ") and "a password" not in caplog.text
    assert ("lab1: waiting, because the servers" in world.conductor.evacuate_dead_hosts()) == (
        fails != "all are silent"
    )


def backed(world, keeper):
    kept_there = lambda id: world.sql("SELECT host FROM volume WHERE id = ?", id) == [(keeper,)]  # noqa: E731
    volume = next(filter(kept_there, (world.new_volume(imageRef=world.image) for _ in range(12))))
    root = {"source_type": "volume", "destination_type": "volume", "uuid": volume, "boot_index": 0}
    return world.boot(host="lab1", imageRef="", block_device_mapping_v2=[root], **OPTS_IN)


def test_an_evacuation_waits_while_the_pool_is_full(world, servers, passes, monkeypatch):
    server, pool = backed(world, "lab2"), FakeVolumeDriver.pool
    with monkeypatch.context() as patch:
        patch.setattr(FakeVolumeDriver, "pool", lambda one: replace(pool(one), states=("full",)))
        world.machines["lab2"].resources.report()
        passes(0)
        isolate(world, "lab1")
        passes(2 * LEASE_S + 10)
        assert evacuations(world, server) == [] and "is full" in world.machines[CONTROLLER].auto_evacuation.look()
    world.machines["lab2"].resources.report()
    passes(LEASE_S / 2)
    assert evacuations(world, server) == ["done"]


@pytest.mark.parametrize(("failures", "status"), [(2, "ACTIVE"), (3, "ERROR")])
def test_an_evacuated_server_waits_for_its_volumes(world, servers, passes, monkeypatch, failures, status):
    server, connect, left = backed(world, "lab2"), start._connect_volumes, iter(range(failures))

    def fail_at_first(guests, uuid):
        if uuid == server and guests.host != "lab1" and next(left, None) is not None:
            raise VolumeError("the host of the volume is unreachable")
        connect(guests, uuid)

    monkeypatch.setattr(start, "_connect_volumes", fail_at_first)
    monkeypatch.setattr(retry, "AUTOMATIC_START", retry.RetryPolicy(max_attempts=3))
    passes(0)
    isolate(world, "lab1")
    passes(2 * LEASE_S + 10)
    assert (world.show(server)["status"], bool(runs_on(world, server))) == (status, status == "ACTIVE")


def test_one_whose_root_is_a_volume_goes_too_unless_the_silent_host_keeps_that(world, servers, passes):
    goes, stays = backed(world, "lab2"), backed(world, "lab1")
    passes(0)
    isolate(world, "lab1")
    passes(LEASE_S + 5)
    assert (runs_on(world, goes), evacuations(world, goes)) == ([], [])
    passes(LEASE_S + 5)
    assert (evacuations(world, goes), evacuations(world, stays)) == (["done"], [])
    assert runs_on(world, goes) == [world.show(goes)[HOST]] != ["lab1"]
    world.heal()
    passes(0)
    wait_until(lambda: runs_on(world, stays) == ["lab1"])
