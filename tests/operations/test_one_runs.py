"""Decision 38 as a model: source, target and the controller's own two decisions, under every order in which messages
come, are lost or are late, and hosts crash or are fenced."""

from __future__ import annotations

import itertools

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule, run_state_machine_as_test

from nova0.controller.compute.operations import live_migrate
from nova0.controller.compute.operations.live_migrate import FENCED
from nova0.objects.states import SourceState, TargetOrder, TargetState

FATES = ["answered", "answer lost", "lost", "late"]
STATE = (
    "source",
    "target",
    "left",
    "arrived",
    "word_under_way",
    "ran_on",
    "sends",
    "takes",
    "fenced",
    "late_orders",
    "decided",
)


class Move(RuleBasedStateMachine):
    """A guest is `runs`, `paused`, `off` or, on the target, `none`; by post-copy it is `switched` on the source and
    `partly` on the target. `ran_on`: the source did, after the copy."""

    block = True

    def __init__(self):
        super().__init__()
        self.source, self.target = "runs", "none"
        self.left = self.arrived = self.word_under_way = self.ran_on = False
        self.sends = self.takes = True
        self.fenced, self.late_orders = frozenset(), ()
        self.decided = None

    @rule()
    def all_is_copied(self):
        if not (self.sends and self.takes and (self.source, self.target) == ("runs", "none")):
            return
        self.source, self.target = "paused", "paused"

    @rule()
    def it_is_switched_to_post_copy(self):
        if self.sends and self.takes and (self.source, self.target) == ("runs", "none"):
            self.source, self.target, self.word_under_way = "switched", "partly", True

    @rule()
    def the_rest_comes(self):
        if self.sends and self.takes and self.source == "switched":
            self.source, self.left, self.sends = "off", True, False
            self.target = "runs" if self.arrived else "paused"

    @rule(answer_comes=st.booleans())
    def libvirt_finishes(self, answer_comes):
        if not (self.sends and self.source == "paused"):
            return
        self.sends = False
        if answer_comes:
            self.source, self.left, self.word_under_way = "off", True, True
        else:
            self.source, self.ran_on = "runs", True

    @rule()
    def the_word_comes(self):
        if not self.word_under_way:
            return
        self.word_under_way = False
        self.arrived |= self.target == "partly" and self.takes
        self.resume()

    @rule(fenced=st.booleans())
    def the_source_loses_power(self, fenced):
        self.source, self.left, self.sends = "off", False, False
        self.fenced |= {"source"} if fenced else set()

    @rule(fenced=st.booleans())
    def the_target_loses_power(self, fenced):
        self.target, self.takes = "off", False
        self.fenced |= {"target"} if fenced else set()

    @rule()
    def a_late_order_comes(self):
        if not self.late_orders:
            return
        order, self.late_orders = self.late_orders[0], self.late_orders[1:]
        self.end_incoming(order)

    @rule(to_source=st.sampled_from(FATES), to_target=st.sampled_from(FATES))
    def the_controller_settles(self, to_source="answered", to_target="answered"):
        if self.decided is not None:
            return
        source = self.ask("source", to_source, self.end_outgoing)
        target, order = None, live_migrate.order_for(source, self.block)
        if source != SourceState.RUNS:
            self.late_orders = (self.late_orders + (order,) * (to_target == "late"))[-2:]
            target = self.ask("target", to_target, lambda: self.end_incoming(order))
        self.decided = live_migrate.has_arrived(source, target)
        if self.decided is False and self.source == "off" and "source" not in self.fenced:
            self.source = "runs"  # it is booted again

    def ask(self, host, fate, call):
        if host in self.fenced:
            return FENCED
        answer = call() if fate.startswith("answer") else None
        return answer if fate == "answered" else None

    def end_outgoing(self):
        self.sends = False
        if self.source in ("off", "switched"):
            self.source = "off"
            return SourceState.LEFT if self.left else SourceState.LOST
        self.ran_on |= self.target == "paused"
        self.source = "runs"
        return SourceState.RUNS

    def end_incoming(self, order):
        self.takes = False
        if order == TargetOrder.RESUME:
            self.resume()
        if self.arrived and self.target == "partly":
            self.target = "off"
            return TargetState.BROKEN
        if self.arrived:
            return TargetState.ARRIVED
        if self.target == "paused" and order == TargetOrder.HOLD:
            return TargetState.HELD
        self.target = "none"
        return TargetState.NOTHING

    def resume(self):
        if self.target == "paused":
            self.target, self.arrived = "runs", True

    @invariant()
    def at_most_one_runs(self):
        assert not (self.source == "runs" and (self.target == "runs" or (self.target == "partly" and self.arrived)))

    @invariant()
    def no_write_is_lost_but_with_a_fenced_host(self):
        assert not (self.arrived and self.ran_on) or ("source" in self.fenced and self.block), "or a disk is ruined"
        assert not (self.arrived and self.decided is False) or "target" in self.fenced
        assert self.arrived or not self.decided

    def teardown(self):
        if self.decided is None:
            self.the_controller_settles()
        assert self.decided is not None, "it is settled as soon as both answer"


def every_order(block):
    """Every state that a move can come to, each checked; how many there are."""
    both = [(False,), (True,)]
    arguments = {
        "all_is_copied": [()], "libvirt_finishes": both, "the_word_comes": [()], "a_late_order_comes": [()],
        "it_is_switched_to_post_copy": [()], "the_rest_comes": [()],
        "the_source_loses_power": both, "the_target_loses_power": both,
        "the_controller_settles": list(itertools.product(FATES, FATES)),
    }  # fmt: skip
    move = Move()
    move.block = block
    first = tuple(getattr(move, name) for name in STATE)
    seen, left = {first}, [first]
    while left:
        state = left.pop()
        for event, each in arguments.items():
            for values in each:
                vars(move).update(zip(STATE, state, strict=True))
                getattr(move, event)(*values)
                move.at_most_one_runs()
                move.no_write_is_lost_but_with_a_fenced_host()
                if (now := tuple(getattr(move, name) for name in STATE)) not in seen:
                    seen.add(now)
                    left.append(now)
    return len(seen)


def test_never_two_run_and_no_write_is_lost():
    assert every_order(block=True) > 200 and every_order(block=False) > 200
    run_state_machine_as_test(Move, settings=settings(max_examples=50, deadline=None, database=None))


@pytest.mark.parametrize(
    ("name", "wrong"),
    [
        ("order_for", lambda source, block: TargetOrder.RESUME),
        ("order_for", lambda source, block: TargetOrder.RESUME if source else TargetOrder.HOLD),
        ("order_for", lambda source, block, right=live_migrate.order_for: right(source, True)),
        ("has_arrived", lambda source, target: target == TargetState.ARRIVED),
    ],
    ids=["silence is off", "any off is left", "a shared disk is as old as the memory", "silence is no"],
)
def test_the_model_sees_a_wrong_decision(monkeypatch, name, wrong):
    monkeypatch.setattr(live_migrate, name, wrong)
    with pytest.raises(AssertionError):
        every_order(block=False)
