"""Mixes OpenStack, EC2 and S3 calls of several projects with kills, restores, promotions and purges.

NOVA0_TEST_SEED selects the sequence, and NOVA0_TEST_MINUTES the length of the long run. A cloud is too expensive to
start for each example, so the examples of one seed continue in the same cloud, and a failure is not shrunk.
"""

import itertools
import os
import time

import pytest
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule, run_state_machine_as_test

pytest.register_assert_rewrite("tests.contract.world")

from tests.contract.lab import running  # noqa: E402
from tests.contract.world import CONTENT, PROJECTS, World  # noqa: E402

SEED = int(os.environ.get("NOVA0_TEST_SEED", "1"))
EVENTS = ("back_up", "kill", "purge", "restore", "promote")
TENANTS, KINDS = st.integers(0, PROJECTS - 1), st.sampled_from([*CONTENT, "servers", "volumes"])
CALL = st.one_of(
    st.tuples(st.sampled_from(["create", "create", "create", "delete"]), TENANTS, KINDS, st.booleans()),
    st.tuples(st.just("create"), TENANTS, KINDS, st.booleans()),
    st.tuples(st.just("put_object"), TENANTS, st.sampled_from(["a", "b/ü"]), st.binary(max_size=20) | st.none()),
    st.tuples(st.just("attach"), TENANTS),
)
CALLS = st.lists(CALL, min_size=4, max_size=12)


class Stop(BaseException):
    """Ends a run. Hypothesis would repeat an example after an ordinary exception."""


class Machine(RuleBasedStateMachine):
    """Each rule makes some calls, and then causes an event. A promotion or a purge does not wait for the last call."""

    def __init__(self, world, repeats):
        super().__init__()
        self.world, self.repeats = world, repeats

    def perform(self, calls, *event):
        world = self.world
        # Hypothesis likes to repeat a rule, so each event must wait until all others have occurred as often.
        is_ahead = world.counts[event[0]] > min(world.counts[name] for name in EVENTS)
        if is_ahead or (event[0] == "restore" and world.backed_up_at is None):
            return
        try:
            for name, *arguments in (*calls, event):
                print(name, *arguments)
                if name not in ("promote", "purge"):
                    world.settle()
                getattr(world, name)(*map(world.tenant, arguments[:1]), *arguments[1:])
                world.counts[name] += 1
            world.verify(world.live_tenants())
        except Exception as error:
            raise Stop from error
        if all(world.counts[name] == self.repeats for name in EVENTS):
            raise Stop

    @rule(calls=CALLS)
    def back_up(self, calls):
        self.perform(calls, "back_up")

    @rule(calls=CALLS, tenant=TENANTS, kind=KINDS, delay_ms=st.integers(0, 60))
    def kill(self, calls, tenant, kind, delay_ms):
        self.perform(calls, "kill", tenant, kind, delay_ms / 1000)

    @rule(calls=CALLS, tenant=TENANTS, is_killed=st.booleans())
    def purge(self, calls, tenant, is_killed):
        self.perform(calls, "purge", tenant, is_killed)

    @rule(calls=CALLS)
    def restore(self, calls):
        self.perform(calls, "restore")

    @rule(calls=CALLS)
    def promote(self, calls):
        self.perform(calls, "promote")


def explore(folder, number, repeats):
    """Run one seed until each kind of event has occurred `repeats` times."""
    print(f"NOVA0_TEST_SEED={number}")
    options = settings(
        max_examples=10_000,
        stateful_step_count=3,
        phases=[Phase.generate],
        deadline=None,
        database=None,
        suppress_health_check=list(HealthCheck),
    )
    with running(folder / str(number)) as lab:
        world = World(lab)
        with pytest.raises(Stop) as stopped:
            run_state_machine_as_test(seed(number)(lambda: Machine(world, repeats)), settings=options)
        if error := stopped.value.__cause__:
            raise error
    print(dict(world.counts))


def test_each_event_once(tmp_path):
    explore(tmp_path, SEED, repeats=1)


@pytest.mark.long
def test_many_seeds(tmp_path):
    deadline = time.monotonic() + 60 * float(os.environ.get("NOVA0_TEST_MINUTES", "30"))
    for number in itertools.takewhile(lambda _: time.monotonic() < deadline, itertools.count(SEED)):
        explore(tmp_path, number, repeats=4)
