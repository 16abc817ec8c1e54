"""Long work on the loop leaves it to timers and sockets, too."""

import time

import gevent

from nova0.system import threads


def test_a_timer_runs_between_any_few_turns():
    ticks = []

    def tick() -> None:
        while True:
            gevent.sleep(0.001)  # the timer that must not starve
            ticks.append(time.thread_time())

    ticking, began = gevent.spawn(tick), time.thread_time()
    while time.thread_time() - began < 40 * threads.TURN_S:
        threads.let_others()
    ticking.kill()
    assert len(ticks) > 10
