"""A cancel, a signal and a delete meet an operation at the worst moment, and its controller dies at each commit."""

from __future__ import annotations

import itertools

import gevent
import pytest
from gevent.event import Event

from nova0.controller.conductor import signals
from nova0.controller.conductor.operation import Done, Failed, RetryAfter, Wait
from nova0.controller.db.operation_tables import UNFINISHED, DeferredCallRow, OperationRow
from nova0.controller.errors import Conflict
from nova0.controller.notifications import outbox
from nova0.mesh.errors import OutcomeUnknown
from nova0.rpcapi.conductor import ConductorAPI
from tests.unit.conductor.test_ways_back import (
    PART,
    SERVER,
    Both,
    Move,
    begin,
    confirm,
    made_for_this,  # noqa: F401 - a fixture
    row,
    wait_for_state,
    world,
)
from tests.waiting import wait_until

ENDS = ("done", "failed", "cancelled")
MOVED = {"room", "copy", "switched by ann"}


def cancel(cloud, uuid):
    cloud.controller.engine.cancel(uuid, "not wanted")


def hanging(host, method):
    """Set once that host is asked for it; it does not answer."""
    asked = Event()
    host.script[method] = lambda *_: (asked.set(), gevent.sleep(120))
    return asked


@pytest.mark.parametrize(
    "outcome",
    [Wait(signal="never", then="switch"), RetryAfter(seconds=600), RetryAfter(seconds=600, at_work=True), Done()],
    ids=["waits", "later", "later at work", "the final step is next"],
)
def test_a_cancel_that_was_accepted_holds_however_the_step_ends(cloud, monkeypatch, outcome):
    monkeypatch.setattr(Move, "propose", lambda self: (cancel(cloud, self.row.uuid), outcome)[1])
    found = wait_for_state(cloud, begin(cloud, signal="ann"), *ENDS)
    assert (found.state, found.error, world) == ("cancelled", "not wanted", set())


def test_what_waits_before_its_final_step_can_be_cancelled(cloud, monkeypatch):
    monkeypatch.setattr(Move, "propose", lambda self: Wait(signal="never", then="switch"))
    uuid = begin(cloud)
    wait_for_state(cloud, uuid, "waiting")
    cancel(cloud, uuid)
    assert wait_for_state(cloud, uuid, *ENDS).state == "cancelled" and not world


def test_a_failure_past_the_point_of_no_return_undoes_nothing(cloud, monkeypatch):
    def late(self):  # a step beside the row of steps
        with pytest.raises(Conflict):
            cancel(cloud, self.row.uuid)
        raise Failed("the source is silent")

    monkeypatch.setattr(Move, "finish", lambda self: Done(next="late"))
    monkeypatch.setattr(Move, "late", late)
    uuid = begin(cloud)
    wait_until(lambda: confirm(cloud))
    assert (wait_for_state(cloud, uuid, *ENDS).error, world) == ("the source is silent", MOVED)


def test_a_signal_that_was_accepted_wins_over_the_time_out(cloud, monkeypatch):
    engine, accepted = cloud.controller.engine, []
    take = engine._take

    def late_take(due):
        if any(one.state == "waiting" for one in due):
            accepted.append(confirm(cloud))
        return take(due)

    monkeypatch.setattr(engine, "_take", late_take)
    assert wait_for_state(cloud, begin(cloud, timeout_s=0), *ENDS).state == "done" and accepted == [1]


def test_a_cancel_by_another_controller_ends_the_call_and_aborts_the_step_once(cloud, monkeypatch):
    host = cloud.host("lab1")
    asked = hanging(host, "stop")
    monkeypatch.setattr(Move, "aborts", {"copy": "abort"})
    monkeypatch.setattr(Move, "abort", lambda self: self.ask("lab1", "pause", self.uuid, 1), raising=False)
    uuid = begin(cloud, host="lab1")
    assert asked.wait(20)
    cloud.store.write(lambda: OperationRow.change({"uuid": uuid}, cancel="not wanted"))
    assert wait_for_state(cloud, uuid, *ENDS).error == "not wanted"
    assert [method for method, _ in host.asked] == ["stop", "pause", "delete"]


def test_a_parent_goes_back_after_its_child_has(cloud, monkeypatch):
    asked, left = hanging(cloud.host("lab1"), "stop"), []
    monkeypatch.setattr(Both, "nothing", lambda self: (left.append(set(world)), Done())[1])
    uuid = begin(cloud, "both", part={"host": "lab1"})
    assert asked.wait(20)
    cancel(cloud, uuid)
    assert wait_for_state(cloud, uuid, *ENDS).state == "cancelled" and left == [set()]


def test_a_way_back_may_ask_what_its_step_asked(cloud, monkeypatch):
    host = cloud.host("lab1")
    host.guests_here[SERVER] = 1
    monkeypatch.setattr(Move, "remove", lambda self: self.undo_on_host("lab1", "stop", self.uuid, 1, 0.0))
    wait_for_state(cloud, begin(cloud, host="lab1", breaks=True), "failed")
    assert host.asked == [("stop", SERVER)] * 2


@pytest.mark.parametrize("moment", ["waiting", "running"])
def test_a_delete_has_what_it_supersedes_go_back_first(cloud, moment):
    host = cloud.host("lab1")
    server, asked = cloud.settled(cloud.boot()).uuid, hanging(host, "stop")
    uuid = begin(cloud, subject=server, host="lab1" if moment == "running" else None)
    assert asked.wait(20) if moment == "running" else wait_for_state(cloud, uuid, "waiting")
    cloud.ask("delete", server)
    wait_until(lambda: cloud.row(server).deleted_at)
    assert (row(cloud, uuid).state, world) == ("cancelled", set())


def test_a_boot_that_its_user_deletes_is_no_failure_of_its_host(cloud, monkeypatch):
    host, blamed, asked, go_on = cloud.host("lab1"), [], Event(), Event()
    host.script["prepare"] = lambda _: (asked.set(), go_on.wait(20))
    monkeypatch.setattr(cloud.controller.scheduler, "failed", blamed.append)
    server = cloud.boot()
    assert asked.wait(20)
    cloud.ask("delete", server)
    wait_until(lambda: cloud.row(server).task_state == "deleting")
    go_on.set()
    wait_until(lambda: cloud.row(server).deleted_at)
    assert not blamed


def test_a_debt_whose_outcome_is_unknown_is_asked_for_again(cloud, monkeypatch):
    host = cloud.host("lab1")

    def lost_once(*_, **__):
        monkeypatch.setattr(cloud.bus, "stub", stub)
        raise OutcomeUnknown("lab1 was restarted")

    stub, host.guests_here[SERVER] = cloud.bus.stub, 1
    monkeypatch.setattr(cloud.bus, "stub", lost_once)
    cloud.store.write(lambda: DeferredCallRow.create(host="lab1", method="delete", arguments=[SERVER, 1]))
    wait_until(lambda: (host.bus.stub(ConductorAPI).reconcile_guests([]), not host.guests_here)[1])


STORIES = {  # kind, its data, what is done to what waits, how it ends, what it leaves
    "confirmed": ("move", {}, "confirm", "done", MOVED),
    "broken": ("move", {"breaks": True}, None, "failed", set()),
    "timed out": ("move", {"timeout_s": 0}, None, "failed", set()),
    "cancelled": ("move", {}, "cancel", "cancelled", set()),
    "superseded": ("move", {}, "supersede", "cancelled", set()),
    "child confirmed": ("both", {"part": {}}, "confirm", "done", MOVED),
    "child broken": ("both", {"part": {"breaks": True}}, None, "failed", set()),
    "child cancelled": ("both", {"part": {}}, "cancel", "cancelled", set()),
    "parent superseded": ("both", {"part": {}}, "supersede", "cancelled", set()),
}


class Deadly:
    """In place of `Store.write`: the engine dies at the `left`-th moment, of which each of its commits has two."""

    def __init__(self, cloud):
        self.cloud, self.write, self.left, self.dead = cloud, cloud.store.write, 0, False

    def __call__(self, closure):
        self._moment()
        value = self.write(closure)
        self._moment()
        return value

    def _moment(self):
        engine, me = self.cloud.controller.engine, gevent.getcurrent()
        if me is engine._looking or me in engine._pool:
            self.left -= 1
            if self.dead or self.left == 0:
                self.dead = True
                raise gevent.GreenletExit

    def run_until(self, true):
        """Wait until `true` holds in the store, and restart the controller whenever it has died."""
        while wait_until(lambda: self.cloud.store.read(true) or self.dead) and self.dead:
            self.cloud.crash()
            self.dead = False
            self.cloud.open()


@pytest.mark.parametrize("story", STORIES)
def test_killed_before_and_after_every_commit_it_comes_to_the_same_end(cloud, monkeypatch, story):
    kind, data, then, end, left = STORIES[story]
    deadly = Deadly(cloud)
    monkeypatch.setattr(cloud.store, "write", deadly)

    def supersede():
        OperationRow.create(kind="move", subject=SERVER, request_id="r", supersedes=True, data={"idle": True})
        signals.work_recorded()

    reserve = Move.reserve
    monkeypatch.setattr(Move, "reserve", lambda self: Done(next="finish") if "idle" in self.data else reserve(self))
    for moment in itertools.count(1):
        world.clear()
        deadly.left = moment
        uuid = begin(cloud, kind, **data)
        if then:
            deadly.run_until(lambda: OperationRow.get_or_none(kind="move", state="waiting"))
        if then == "confirm":
            assert confirm(cloud, PART if kind == "both" else SERVER)
        elif then == "cancel":
            cancel(cloud, uuid)
        elif then == "supersede":
            cloud.store.write(supersede)
        deadly.run_until(lambda: not OperationRow.select().where(OperationRow.state.in_(UNFINISHED)).exists())
        assert (row(cloud, uuid).state, world) == (end, left), f"killed at moment {moment}"
        if deadly.left > 0:  # it had no more commits
            break
    print(f"{story}: killed at {moment - 1} moments")
    assert moment > 8


def test_a_child_without_a_way_back_runs_to_its_end_and_holds_up_no_cancel(cloud, monkeypatch):
    monkeypatch.setattr(Move, "undo", {})
    uuid = begin(cloud, "both", part={})
    child = wait_until(lambda: cloud.store.read(lambda: OperationRow.get_or_none(parent=uuid, state="waiting")))
    cancel(cloud, uuid)
    assert wait_for_state(cloud, uuid, *ENDS).state == "cancelled" and confirm(cloud, PART) == 1
    assert (wait_for_state(cloud, child.uuid, *ENDS).state, world) == ("done", MOVED)


def test_an_operation_that_cannot_be_taken_up_holds_up_none_beside_it(cloud, monkeypatch):
    def notify(operation, *_):
        if operation.subject == "broken":
            raise ValueError("its row can't be read")

    monkeypatch.setattr(outbox, "of_operation", notify)
    broken = begin(cloud, subject="broken")
    wait_for_state(cloud, begin(cloud), "waiting")
    assert row(cloud, broken).state == "ready"
