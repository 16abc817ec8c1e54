"""Whose an operation is: its owner's while that one renews its lease, then another controller's; and one at a time."""

from __future__ import annotations

import time
from types import SimpleNamespace

import gevent
import pytest
from gevent.event import Event

from nova0.controller.compute.operations import boot
from nova0.controller.compute.operations.pause import Pause
from nova0.controller.conductor import engine, execution
from nova0.controller.conductor.engine import LEASE_S, Engine
from nova0.controller.db.compute_tables import FaultRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.scheduler.hosts import claims
from nova0.objects.errors import StartRefused
from nova0.objects.states import VmState
from tests import stores
from tests.unit.conductor.conftest import ScriptedHost
from tests.waiting import wait_until

pytestmark = pytest.mark.postgresql


@pytest.fixture
def clock(cloud, monkeypatch):
    """The engines' clock: `ahead` seconds of the true one."""
    made = SimpleNamespace(ahead=0.0)
    monkeypatch.setattr(Engine, "_now", lambda self: cloud.store.clock.now() + made.ahead)
    monkeypatch.setattr(engine, "time", SimpleNamespace(monotonic=lambda: time.monotonic() + made.ahead))
    return made


@pytest.fixture
def other(cloud):
    """Another controller's engine on the same store, to be started."""
    made = Engine(cloud.controller.context, "other#1", cloud.controller.traces)
    yield made
    made.stop(timeout_s=0)


@pytest.fixture
def server(cloud):
    """On lab1, which pauses nothing until `let_go` is set."""
    host, let_go = cloud.host("lab1"), Event()
    uuid = cloud.boot()
    cloud.settled(uuid)
    host.script["pause"] = lambda uuid: let_go.wait(60)
    yield SimpleNamespace(uuid=uuid, host=host, let_go=let_go)
    let_go.set()


def pausing(cloud):
    return cloud.store.read(lambda: OperationRow.get(OperationRow.kind == "pause"))


def begin_to_pause(cloud, server):
    cloud.ask("pause", server.uuid)
    wait_until(lambda: ("pause", server.uuid) in server.host.asked)


def paused(cloud, server):
    return wait_until(lambda: cloud.row(server.uuid).vm_state == VmState.PAUSED)


def test_an_operation_at_work_stays_its_owners_however_long_it_takes(cloud, clock, other, server):
    begin_to_pause(cloud, server)
    other.start()
    for _ in range(4):
        clock.ahead += LEASE_S / 2
        wait_until(lambda: pausing(cloud).lease_until > other._now() + LEASE_S / 2)  # renewed
    assert (pausing(cloud).owner, pausing(cloud).fence) == ("ctl#1", 1)
    server.let_go.set()
    paused(cloud, server)


def test_a_silent_controllers_operation_is_taken_over_when_its_lease_ends_and_not_before(cloud, clock, other, server):
    begin_to_pause(cloud, server)
    cloud.controller.engine._looking.kill()  # from here on it renews nothing
    other.start()
    clock.ahead += LEASE_S / 2
    assert cloud.settled(cloud.boot()).vm_state == VmState.ACTIVE  # so the other has looked
    assert pausing(cloud).owner == "ctl#1"
    clock.ahead += LEASE_S
    wait_until(lambda: pausing(cloud).owner == "other#1")
    server.let_go.set()
    paused(cloud, server)


def test_what_an_earlier_run_of_this_controller_left_is_taken_up_at_once(cloud, server, monkeypatch):
    for module in (engine, execution):  # The lease must not expire while the test waits.
        monkeypatch.setattr(module, "LEASE_S", 86_400.0)
    begin_to_pause(cloud, server)
    cloud.crash()
    cloud.open()
    wait_until(lambda: pausing(cloud).owner == "ctl#2")


def test_who_lost_an_operation_changes_nothing_more(cloud, clock, other, server, monkeypatch):
    """It has the host's answer, and is held up before it writes that down."""
    act, reached, held = Pause.act, [], {"ctl#1": Event(), "other#1": Event()}

    def slow(self):
        done = act(self)
        reached.append(self.row.owner)
        held[self.row.owner].wait(60)
        return done

    monkeypatch.setattr(Pause, "act", slow)
    server.let_go.set()
    cloud.ask("pause", server.uuid)
    wait_until(lambda: reached == ["ctl#1"])
    cloud.controller.engine._looking.kill()
    other.start()
    clock.ahead += 2 * LEASE_S
    wait_until(lambda: reached == ["ctl#1", "other#1"])
    held["ctl#1"].set()
    wait_until(lambda: not cloud.controller.engine._under_way)
    assert (pausing(cloud).state, cloud.row(server.uuid).vm_state) == ("running", VmState.ACTIVE)
    held["other#1"].set()
    paused(cloud, server)


def test_one_operation_at_a_time_on_a_server_in_the_order_they_were_asked(cloud, server):
    stopping, together = Event(), []
    server.host.script |= {"unpause": lambda _: together.append(stopping.wait(0.5)), "stop": lambda _: stopping.set()}
    begin_to_pause(cloud, server)
    cloud.ask("unpause", server.uuid)
    cloud.ask("stop", server.uuid)
    assert cloud.settled(cloud.boot()).vm_state == VmState.ACTIVE  # asked for later, and done
    assert [method for method, uuid in server.host.asked if uuid == server.uuid][-1] == "pause"
    server.let_go.set()
    wait_until(lambda: cloud.row(server.uuid).vm_state == VmState.STOPPED)
    assert [method for method, uuid in server.host.asked if uuid == server.uuid][-3:] == ["pause", "unpause", "stop"]
    assert together == [False]


def test_what_was_asked_anew_goes_on_under_its_new_id_when_controller_and_host_have_crashed(cloud):
    """Under the first one a host that has forgotten it would do it a second time."""
    ids = []

    def start(uuid, generation):
        ids.append(host.bus.caller().request_id)
        if len(ids) == 1:
            raise StartRefused("lab1: no answer from the controller", unanswered=True)
        if len(ids) == 2:
            gevent.sleep(60)

    host = cloud.host("lab1")
    host.script["start"] = start
    uuid = cloud.boot()
    wait_until(lambda: len(ids) == 2)
    cloud.crash()
    cloud.net.kill(host.bus)
    guests = host.guests_here
    host = ScriptedHost(cloud.net, "lab1")
    host.guests_here, host.script["start"] = guests, start
    cloud.open()
    assert cloud.settled(uuid).vm_state == VmState.ACTIVE
    assert ids[0] != ids[1] == ids[2]


def test_a_claim_that_is_lost_again_and_again_ends_the_boot(cloud, monkeypatch):
    cloud.host("lab1")
    tries = []

    def lost(uuid, host, *_):
        tries.append(host)
        raise claims.ClaimLost(host)

    monkeypatch.setattr(claims, "claim", lost)
    monkeypatch.setattr(boot, "CLAIM_TRIES", 3)
    uuid = cloud.boot()
    assert cloud.settled(uuid).vm_state == VmState.ERROR
    fault = cloud.store.read(lambda: FaultRow.get(FaultRow.instance_uuid == uuid).message)
    assert (
        fault.startswith("No valid host was found: every selected host ran out of capacity")
        and len(tries) == 4 * stores.runs()
    )


def test_a_host_keeps_no_answer_that_is_written_down(cloud):
    host = cloud.host("lab1")
    uuid = cloud.boot()
    cloud.settled(uuid)
    for kind, rests in [("pause", VmState.PAUSED), ("unpause", VmState.ACTIVE)] * 3:
        cloud.ask(kind, uuid)
        wait_until(lambda rests=rests: cloud.row(uuid).vm_state == rests)
    wait_until(lambda: not host.bus.requests)
