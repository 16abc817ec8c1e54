"""Slots that owners share."""

from contextlib import ExitStack

import gevent
import pytest

from nova0.system.fair_share import Slots, SlotsBusy
from tests.waiting import wait_until

pytestmark = pytest.mark.quick


def test_an_owner_gets_half_of_the_slots_that_the_others_leave():
    slots = Slots(4)
    with ExitStack() as held:
        for owner in "aabc":
            held.enter_context(slots.take(owner, timeout_s=0))
            if owner == "b":
                for refused in "ab":
                    with pytest.raises(SlotsBusy):
                        held.enter_context(slots.take(refused, timeout_s=0))
    with slots.take("a", timeout_s=0), slots.take("a", timeout_s=0):
        pass


def test_owners_take_turns_and_a_cancelled_wait_keeps_no_slot():
    slots, order, waiting = Slots(1), [], set()

    def work(name):
        with slots.take(name[0], on_wait=lambda: waiting.add(name)):
            order.append(name)
            gevent.sleep(0)

    with slots.take("a"):
        workers = [gevent.spawn(work, name) for name in ("a1", "a2", "b1", "b2", "c1", "d1")]
        wait_until(lambda: len(waiting) == len(workers))
        workers.pop().kill()
    gevent.joinall(workers, raise_error=True)
    assert order == ["b1", "c1", "a1", "b2", "a2"]
