"""No operation holds up others, a hard reboot waits for none, and what can't be recorded or isn't known ends."""

from __future__ import annotations

import time

import gevent
import peewee
import pytest

from nova0.controller.compute.operations.reboot import Reboot
from nova0.controller.conductor import engine, signals
from nova0.controller.db.compute_tables import ActionRow, FaultRow, InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.notifications import outbox
from nova0.controller.scheduler.hosts import claims
from nova0.objects.states import VmState
from tests import stores
from tests.timing import also_timed
from tests.unit.conductor.test_delete_and_power import unfinished
from tests.waiting import wait_until


def faults(cloud, uuid):
    wanted = FaultRow.select(FaultRow.message).where(FaultRow.instance_uuid == uuid)
    return cloud.store.read(lambda: [row.message for row in wanted])


def actions(cloud, uuid):
    """(action, finished, message) of each that its user sees."""
    rows = ActionRow.select().where(ActionRow.instance_uuid == uuid).order_by(ActionRow.id)
    return cloud.store.read(lambda: [(row.action, row.finish_time is not None, row.message) for row in rows])


def settled(cloud):
    cloud.host("lab1")
    uuid = cloud.boot()
    cloud.settled(uuid)
    return uuid


@pytest.mark.covers("S284")
@pytest.mark.parametrize("hanging", ["reboot", "pause", "unpause"])
def test_a_hard_reboot_ends_what_hangs_and_does_not_wait_for_it(cloud, hanging):
    host = cloud.host("lab1")
    uuid = cloud.boot()
    cloud.settled(uuid)
    begun, let_go = gevent.event.Event(), gevent.event.Event()
    host.script[hanging] = lambda uuid: (begun.set(), let_go.wait(30)) if not begun.is_set() else None
    cloud.ask(hanging, uuid, {"hard": False})
    begun.wait(30)
    generation = cloud.row(uuid).generation
    began = time.monotonic()
    cloud.ask("reboot", uuid, {"hard": True})
    wait_until(lambda: not unfinished(cloud))
    print(f"done after {time.monotonic() - began:.2f} s where a {hanging} hangs.")
    assert not let_go.is_set()
    assert [done for _, *done in actions(cloud, uuid)] == [[True, None], [True, "Error"], [True, None]]
    row = cloud.row(uuid)
    assert (row.vm_state, row.task_state, row.generation) == (VmState.ACTIVE, None, generation + 1)
    let_go.set()
    gevent.sleep(0.3)
    assert cloud.row(uuid).vm_state == VmState.ACTIVE and not faults(cloud, uuid), "what was ended wrote after its end"


@pytest.mark.covers("S284")
def test_a_hard_reboot_ends_no_delete_that_was_asked_for_after_it(cloud, monkeypatch):
    uuid = settled(cloud)
    begun, let_go = gevent.event.Event(), gevent.event.Event()
    act = Reboot.act
    monkeypatch.setattr(Reboot, "act", lambda self: (begun.set(), let_go.wait(30), act(self))[-1])
    cloud.ask("reboot", uuid, {"hard": True})
    begun.wait(30)
    cloud.ask("delete", uuid)
    wait_until(lambda: cloud.store.read(lambda: OperationRow.get(OperationRow.kind == "delete").state) != "ready")
    let_go.set()
    wait_until(lambda: not unfinished(cloud))
    assert cloud.row(uuid).vm_state == VmState.DELETED


def test_an_operation_of_an_unknown_kind_ends_and_holds_up_nothing(cloud):
    uuid = settled(cloud)
    cloud.store.write(lambda: OperationRow.create(kind="teleport", subject=uuid, request_id="r", data={}))
    cloud.store.write(signals.work_recorded)
    wait_until(lambda: not unfinished(cloud))
    assert cloud.row(uuid).vm_state == VmState.ERROR
    assert faults(cloud, uuid) == ["unknown operation 'teleport': it was recorded by a newer version of nova0"]
    cloud.ask("stop", uuid)
    wait_until(lambda: cloud.row(uuid).vm_state == VmState.STOPPED)


@pytest.mark.parametrize("data", [{}, {"action_id": "x"}, {"action_id": 10**6}, []], ids=str)
def test_an_operation_whose_record_is_damaged_ends(cloud, data):
    uuid = settled(cloud)
    cloud.store.write(lambda: OperationRow.create(kind="stop", subject=uuid, request_id="r", data=data))
    cloud.store.write(signals.work_recorded)
    wait_until(lambda: not unfinished(cloud))
    row = cloud.row(uuid)
    assert row.task_state is None and row.vm_state in (VmState.ERROR, VmState.STOPPED)


@pytest.mark.parametrize("broken", [peewee.IntegrityError, peewee.DataError, ZeroDivisionError])
def test_a_commit_that_fails_for_good_ends_in_a_fault(cloud, monkeypatch, broken):
    cloud.host("lab1")
    tries = []

    def fail(*args):
        tries.append(args)
        raise broken("UNIQUE constraint failed")

    monkeypatch.setattr(claims, "claim", fail)
    uuid = cloud.boot()
    row = cloud.settled(uuid)
    assert row.vm_state == VmState.ERROR and len(tries) == stores.runs()
    assert "UNIQUE constraint failed" in faults(cloud, uuid)[0]


def test_a_failure_that_cannot_be_recorded_either_ends_in_a_fault(cloud, monkeypatch):
    cloud.host("lab1")

    def fail(*args):
        raise peewee.IntegrityError("no")

    monkeypatch.setattr(claims, "claim", fail)
    monkeypatch.setattr(claims, "free", fail)
    uuid = cloud.boot()
    assert cloud.settled(uuid).vm_state == VmState.ERROR and "boot cannot be recorded" in faults(cloud, uuid)[0]


def test_an_operation_that_cannot_be_started_ends_in_a_fault(cloud, monkeypatch):
    cloud.host("lab1")

    def fail(*args):
        raise KeyError("action_id")

    monkeypatch.setattr(engine, "LOOK_S", 0.01)
    monkeypatch.setattr(outbox, "of_operation", fail)  # The cleanup of a failed operation calls it, too.
    uuid = cloud.boot()
    assert cloud.settled(uuid).vm_state == VmState.ERROR and "boot cannot be resumed" in faults(cloud, uuid)[0]
    assert not cloud.store.read(lambda: OperationRow.where("finished_at IS NULL"))


def test_a_store_that_is_busy_ends_nothing(cloud, monkeypatch):
    cloud.host("lab1")
    claim, tries = claims.claim, []

    def busy_once(*args):
        tries.append(args)
        if len(tries) == 1:
            raise peewee.OperationalError("database is locked")
        claim(*args)

    monkeypatch.setattr(claims, "claim", busy_once)
    assert cloud.settled(cloud.boot()).vm_state == VmState.ACTIVE and len(tries) == 2


@also_timed
def test_another_conductors_work_costs_nothing_and_hides_nothing(cloud, timed):
    cloud.host("lab1")
    cloud.settled(cloud.boot())
    later = cloud.store.clock.now() + 3600
    theirs = {"kind": "boot", "request_id": "r", "state": "running", "owner": "other#1", "lease_until": later}
    cloud.store.write(
        lambda: [OperationRow.create(subject=f"s{n}", data={"action_id": 1}, **theirs) for n in range(500)] and None
    )
    mark = cloud.store.commit_mark()
    gevent.sleep(1.5)  # several reads of the store
    print(f"{cloud.store.commit_mark() - mark} commits in 1.5 s")
    assert cloud.store.commit_mark() - mark <= 1
    began = time.monotonic()
    assert cloud.settled(cloud.boot()).vm_state == VmState.ACTIVE
    if timed:
        assert time.monotonic() - began < 5


def test_a_server_that_another_conductor_works_on_waits_until_that_one_is_silent(cloud):
    uuid = settled(cloud)
    theirs = {"kind": "pause", "request_id": "r", "state": "running", "owner": "other#1", "data": {"action_id": 1}}
    later = cloud.store.clock.now() + 3600
    cloud.store.write(lambda: OperationRow.create(subject=uuid, lease_until=later, **theirs) and None)
    cloud.ask("stop", uuid)
    gevent.sleep(0.8)
    assert cloud.row(uuid).vm_state == VmState.ACTIVE
    cloud.store.write(OperationRow.update(lease_until=0.0).where(OperationRow.owner == "other#1").execute)
    wait_until(lambda: cloud.row(uuid).vm_state == VmState.STOPPED)
    assert not unfinished(cloud)


@also_timed
def test_many_slow_hosts_hold_up_no_other(cloud, timed):
    cloud.host("lab1")
    victim = cloud.boot()
    cloud.settled(victim)
    let_go = gevent.event.Event()
    for name in ("lab2", "lab3"):
        cloud.host(name, memory_mb=10**7, vcpus=999).script["prepare"] = lambda uuid: let_go.wait(3600)
    slow = [cloud.boot() for _ in range(260)]
    preparing = InstanceRow.select().where(InstanceRow.task_state == "spawning")
    wait_until(lambda: cloud.store.read(preparing.count) >= 150)
    cloud.ask("delete", victim)
    began = time.monotonic()
    wait_until(lambda: cloud.row(victim).deleted_at)
    took_s = time.monotonic() - began
    assert cloud.store.read(preparing.count) >= 150, "the boots still hang"
    let_go.set()
    for uuid in slow:
        cloud.ask("delete", uuid)
    print(f"deleted after {took_s:.2f} s, beside {len(slow)} boots that hang")
    if timed:
        assert took_s < 5
