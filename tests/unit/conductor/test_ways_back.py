"""What operations may do beside going forth: go back, wait for a signal, have others work for them, be cancelled. Shown
by two kinds made for this; `world` is what they leave outside of the store, as guests and disks are."""

from __future__ import annotations

import gevent
import peewee
import pytest
from gevent.event import Event

from nova0.controller.conductor import execution, kinds, operation, signals
from nova0.controller.conductor.operation import Done, Failed, Operation, Wait
from nova0.controller.db.base_table import new_id
from nova0.controller.db.operation_tables import DeferredCallRow, OperationRow
from nova0.controller.errors import Conflict, NotFound
from nova0.rpcapi.conductor import ConductorAPI
from tests.waiting import wait_until

world: set[str] = set()
SERVER, PART = new_id(), new_id()


class Move(Operation):
    kind = "move"
    steps = ("reserve", "copy", "propose", "switch", "finish")
    undo = {"reserve": "release", "copy": "remove"}
    final = "switch"

    def reserve(self):
        world.add("room")
        return Done()

    def copy(self):
        world.add("copy")
        if host := self.data.get("host"):
            self.ask(host, "stop", self.uuid, 1, 0.0)
        if self.data.get("breaks"):
            raise Failed("the disk broke")
        return Done()

    def propose(self):
        return Wait(signal=f"confirm {self.uuid}", then="switch", timeout_s=self.data.get("timeout_s"), or_else="late")

    def late(self):
        raise Failed("nobody confirmed it")

    def switch(self):
        world.add(f"switched by {self.data['signal']}")
        return Done()

    def finish(self):
        return Done()

    def release(self):
        world.discard("room")
        return Done()

    def remove(self):
        world.discard("copy")
        return self.undo_on_host(self.data["host"], "delete", self.uuid, 1) if self.data.get("host") else Done()

    def gave_up(self, error):
        return lambda: None


class Both(Operation):
    kind = "both"
    steps = ("begin", "look")
    undo = {"begin": "nothing"}

    def begin(self):
        return self.child("move", PART, then="look", data=self.data["part"])

    def look(self):
        if self.data["signal"]["state"] != "done":
            raise Failed(f"a part failed: {self.data['signal']['error']}")
        return Done()

    def nothing(self):
        return Done()

    def gave_up(self, error):
        return lambda: None


@pytest.fixture(autouse=True)
def made_for_this(monkeypatch):
    world.clear()
    monkeypatch.setitem(kinds.known(), "move", Move)
    monkeypatch.setitem(kinds.known(), "both", Both)


def begin(cloud, kind="move", subject=SERVER, **data):
    uuid = new_id()

    def closure():
        OperationRow.create(uuid=uuid, kind=kind, subject=subject, subject_kind="test", request_id="r", data=data)
        signals.work_recorded()

    cloud.store.write(closure)
    return uuid


def row(cloud, uuid):
    return cloud.store.read(lambda: OperationRow.known("uuid", uuid))


def wait_for_state(cloud, uuid, *states):
    return wait_until(lambda: found if (found := row(cloud, uuid)).state in states else None)


def confirm(cloud, subject=SERVER):
    return cloud.store.write(lambda: signals.send(f"confirm {subject}", "ann"))


FORTH = [f"move.{step}.{moment}" for step in Move.steps for moment in ("begun", "done", "committed")]
BACK = [f"move.{step}.undo.{moment}" for step in ("copy", "reserve") for moment in ("begun", "done", "committed")]


def dies_at(cloud, monkeypatch, point):
    """The controller ends as by kill -9 the first time it gets there."""
    died = Event()

    def crash_point(name):
        if name == point and not died.is_set():
            died.set()
            cloud.controller.engine._looking.kill(block=False)
            raise gevent.GreenletExit

    monkeypatch.setattr(execution, "crash_point", crash_point)
    return died


def again(cloud, died):
    assert died.wait(20)
    cloud.crash()
    cloud.open()


@pytest.mark.parametrize("point", FORTH)
def test_killed_at_any_point_it_comes_to_its_end(cloud, monkeypatch, point):
    died = dies_at(cloud, monkeypatch, point)
    uuid = begin(cloud)
    if point.split(".")[1] in ("reserve", "copy", "propose"):
        again(cloud, died)
    wait_for_state(cloud, uuid, "waiting")
    assert confirm(cloud) == 1
    if point.split(".")[1] not in ("reserve", "copy", "propose"):
        again(cloud, died)
    assert wait_for_state(cloud, uuid, "done", "failed").state == "done"
    assert world == {"room", "copy", "switched by ann"}


@pytest.mark.parametrize("point", BACK)
def test_killed_on_its_way_back_it_leaves_nothing(cloud, monkeypatch, point):
    died = dies_at(cloud, monkeypatch, point)
    uuid = begin(cloud, breaks=True)
    again(cloud, died)
    found = wait_for_state(cloud, uuid, "done", "failed")
    assert (found.state, found.error, found.undo, world) == ("failed", "the disk broke", [], set())


def test_what_waits_holds_nothing_and_ends_in_time(cloud):
    uuid = begin(cloud, timeout_s=3600)
    deadline = wait_for_state(cloud, uuid, "waiting").not_before
    other = begin(cloud, breaks=True)
    wait_for_state(cloud, other, "failed")
    assert row(cloud, uuid).state == "waiting"
    world.update({"room", "copy"})
    cloud.store.write(lambda: OperationRow.change({"uuid": uuid}, not_before=deadline - 3600))  # An hour passes.
    found = wait_for_state(cloud, uuid, "failed")
    assert (found.error, world) == ("nobody confirmed it", set())
    assert confirm(cloud) == 0


def test_a_cancel_ends_the_call_that_is_under_way_and_undoes_the_rest(cloud):
    host, asked, never = cloud.host("lab1"), Event(), Event()
    host.script["stop"] = lambda uuid: (asked.set(), never.wait(30))
    uuid = begin(cloud, host="lab1")
    assert asked.wait(20)
    cloud.controller.engine.cancel(uuid, "ann thought better of it")
    found = wait_for_state(cloud, uuid, "cancelled", "failed", "done")
    assert found.state == "cancelled" and world == set()
    assert ("delete", SERVER) in host.asked
    never.set()


def test_a_cancel_reaches_what_waits_and_is_refused_where_there_is_no_way_back(cloud):
    engine, waits, gone = cloud.controller.engine, begin(cloud), Event()
    wait_for_state(cloud, waits, "waiting")
    engine.cancel(waits, "not wanted")
    assert wait_for_state(cloud, waits, "cancelled").error == "not wanted" and world == set()
    with pytest.raises(Conflict, match="is cancelled already"):
        engine.cancel(waits, "again")
    with pytest.raises(NotFound):
        engine.cancel(new_id(), "none")

    late = begin(cloud)
    wait_for_state(cloud, late, "waiting")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Move, "finish", lambda self: (gone.wait(20), Done())[1])
        confirm(cloud)
        wait_until(lambda: row(cloud, late).step == "finish")
        with pytest.raises(Conflict, match="any more: it has reached step finish"):
            engine.cancel(late, "too late")
        gone.set()
    assert wait_for_state(cloud, late, "done", "cancelled").state == "done"


@pytest.mark.parametrize("breaks", [False, True])
def test_another_operation_does_a_part(cloud, breaks):
    uuid = begin(cloud, "both", part={"breaks": breaks})
    if not breaks:
        wait_until(lambda: confirm(cloud, PART))
    found = wait_for_state(cloud, uuid, "done", "failed")
    assert (found.state, found.error) == (("failed", "a part failed: the disk broke") if breaks else ("done", None))


def test_what_is_cancelled_takes_its_parts_with_it(cloud):
    uuid = begin(cloud, "both", part={})
    wait_until(lambda: "copy" in world)
    cloud.controller.engine.cancel(uuid, "not wanted")
    wait_for_state(cloud, uuid, "cancelled")
    wait_until(lambda: not world)


def test_a_silent_host_keeps_nobody_waiting_and_does_its_part_when_it_is_back(cloud, monkeypatch):
    monkeypatch.setattr(operation, "UNDO_TIMEOUT_S", 0.2)
    host = cloud.host("lab1")
    host.script["stop"] = lambda uuid: (cloud.net.kill(host.bus), gevent.sleep(60))
    monkeypatch.setattr(operation, "HOST_TIMEOUT_S", 0.2)
    uuid = begin(cloud, host="lab1")
    wait_for_state(cloud, uuid, "failed")
    assert cloud.store.read(lambda: DeferredCallRow.select().count()) == 1
    back = cloud.host("lab1")
    back.bus.stub(ConductorAPI).reconcile_guests([])
    wait_until(lambda: ("delete", SERVER) in back.asked)
    wait_until(lambda: not cloud.store.read(lambda: DeferredCallRow.select().count()))


def test_the_store_lets_one_be_at_work_on_a_subject(cloud):
    def two():
        for _ in range(2):
            OperationRow.create(kind="none", subject="one", request_id="r", state="running", owner="x", lease_until=9e9)

    with pytest.raises(peewee.IntegrityError):
        cloud.store.write(two)


def test_any_operation_shows_its_progress_until_it_is_over(cloud, monkeypatch):
    cloud.host("lab1")
    server, reports = cloud.settled(cloud.boot()).uuid, []

    def copy(self):
        reports.append(self.progress)
        for value in ({"percent": 40}, {"percent": float("nan")}, {"percent": "9"}, 7):  # a host may say anything
            self.progress(value)
        wait_until(lambda: cloud.row(server).progress == 40)
        raise Failed("seen")

    monkeypatch.setattr(operation, "PROGRESS_EVERY_S", 0)
    monkeypatch.setattr(Move, "copy", copy)
    assert wait_for_state(cloud, begin(cloud, subject=server), "failed").error == "seen"
    reports[0]({"percent": 50})
    gevent.idle()
    cloud.store.write(lambda: None)
    assert cloud.row(server).progress == 40
