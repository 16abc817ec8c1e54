"""The planner of `nova0 rebalance`."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from nova0.controller.hosts.balancing import MAX_MEMORY_SHARE, Host, Move, plan
from nova0.objects.diagnostics import GuestLoad


def host(name, *guests, other_mb=0):
    """A host with 10 CPUs and 1000 MiB. Each guest is a pair of busy CPUs and MiB."""
    movable = {f"{name}{n}": GuestLoad(cpus=cpus, memory_mb=mb) for n, (cpus, mb) in enumerate(guests)}
    used = {"cpus_used": sum(one[0] for one in guests), "memory_used_mb": other_mb + sum(one[1] for one in guests)}
    return Host(name=name, cpus=10, memory_mb=1000, movable=movable, **used)


def moves(*hosts, allowed="abc", threshold=0.1):
    return plan(list(hosts), lambda server: list(allowed), threshold)[0]


@pytest.mark.quick
def test_the_busy_server_moves_and_not_the_idle_one():
    assert moves(host("a", (0, 50), (4, 60), (4, 50)), host("b")) == [Move("a2", "a", "b")]


@pytest.mark.quick
def test_nothing_moves_without_a_gain_or_a_destination():
    busy = host("a", (4, 100), (4, 100))
    assert not moves(host("a", (8, 100)), host("b"))
    assert not moves(busy, host("b"), allowed="a")
    assert not moves(busy, host("b"), threshold=0.9)
    assert not moves(host("a", (5, 100), (5, 100)), host("b", other_mb=850))
    assert moves(busy, host("b"), host("c", (1, 10)), allowed="c")[0].destination == "c"


GUESTS = st.lists(st.tuples(st.integers(0, 2), st.integers(0, 200)), max_size=5)


@given(st.tuples(GUESTS, GUESTS, GUESTS))
def test_a_plan_never_makes_things_worse(guests):
    before = [host(name, *own) for name, own in zip("abc", guests, strict=True)]
    planned, after = plan(before, lambda server: "abc", 0.1)
    assert len({one.server_id for one in planned}) == len(planned)
    assert max(one.load for one in after) <= max(one.load for one in before)
    assert sum(one.memory_used_mb for one in after) == sum(one.memory_used_mb for one in before)
    assert all(one.memory_share <= MAX_MEMORY_SHARE for one in after if one.name in {m.destination for m in planned})
