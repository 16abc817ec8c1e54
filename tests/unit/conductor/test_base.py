"""The generic operation, its typed state and its typed stubs."""

from msgspec import field

from nova0.controller.conductor import kinds, signals
from nova0.controller.conductor.base import Done, Operation, RetryAfter
from nova0.controller.conductor.state import State
from nova0.controller.db.compute_tables import ActionRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.hosts.stubs import intercept
from nova0.rpcapi.volume import VolumeAPI
from tests.waiting import wait_until


class CountState(State):
    remaining: int = field(name="left", default=0)
    seen: list[int] = field(default_factory=list)
    target: str = ""


class Count(Operation[CountState]):
    kind, subject_kind, steps = "count", "host", ("count",)

    def count(self):
        self.state.seen.append(self.state.remaining)
        self.state.remaining -= 1
        return RetryAfter(seconds=0) if self.state.remaining else Done()

    def gave_up(self, error):
        return lambda: None


def test_an_operation_on_a_host_keeps_its_state_between_runs(cloud, monkeypatch):
    monkeypatch.setitem(kinds.known(), "count", Count)
    columns = {"kind": "count", "subject": "lab1", "subject_kind": "host", "request_id": "r"}
    cloud.store.write(lambda: (OperationRow.create(**columns, data={"left": 2, "unknown": 1}), signals.work_recorded()))
    [row] = wait_until(lambda: cloud.store.read(lambda: OperationRow.where("state = 'done'")))
    assert row.data == {"left": 0, "seen": [2, 1], "unknown": 1}
    assert cloud.store.read(ActionRow.select().count) == 0


def test_a_key_is_present_only_between_assignment_and_deletion():
    data = {"target": "lab1"}
    state = CountState.of(data)
    state.remaining = 0
    del state.target
    state.flush()
    assert (data, state.target) == ({"left": 0}, "")


def test_a_stub_passes_keyword_arguments_by_position():
    stub = intercept(VolumeAPI, lambda *call: call)
    assert stub.create("v") == ("create", "v")
    assert stub.create("v", key="k") == ("create", "v", None, None, "k")
