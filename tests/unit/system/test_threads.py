"""Long work on the loop leaves it to timers and sockets, too."""

import subprocess
import sys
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


def test_background_work_does_not_raise_the_priority_of_a_process_under_nice():
    """Only root may do that, so every login failed for another user."""
    code = "import os; from nova0.system.threads import Aside; print(Aside(1).offload(os.nice, 0))"
    done = subprocess.run(["nice", "-n", "39", sys.executable, "-c", code], capture_output=True, text=True)
    assert done.stdout == "19\n", done.stderr
