"""Tells the supervisor that this process's loop turns, and shows every thread's stack when it asks.

The supervisor (`nova0/cli/machine/watchdog.py`) ends a process whose loop has been blocked for too long. It gives the
process a pipe; the loop writes its limit into it every second, and a line missed is a loop that did not turn.
"""

from __future__ import annotations

import contextlib
import faulthandler
import os
import signal
from typing import Any

import gevent
from gevent import monkey
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.system.clock import until_next
from nova0.system.threads import thread

PIPE = "NOVA0_WATCHDOG_FD"  # the environment's name of the pipe; not there: nobody watches
HEARTBEAT_S = 1.0
AWAKE_S = 0.5  # a thread does nothing so often: by it the supervisor sees that the process itself is being run
_sleep = monkey.get_original("time", "sleep")

declare(
    [
        cfg.FloatOpt(
            "watchdog_s",
            default=30.0,
            min=0,
            help="Seconds that the event loop of the controller or host process may be blocked. After that, the "
            "supervisor writes all thread stacks to the process's log and restarts it. Time spent stopped, suspended "
            "or waiting for a CPU does not count. 0: disabled.",
        )
    ]
)


def begin() -> None:
    """From now on the loop's heartbeats go to the supervisor. SIGUSR1 writes all stacks to standard error, the log,
    even while C code keeps the interpreter to itself; so does a crash."""
    faulthandler.enable()
    faulthandler.register(signal.SIGUSR1, all_threads=True)
    given = os.environ.pop(PIPE, "")
    if not given:
        return
    pipe = int(given)
    os.set_inheritable(pipe, False)  # what this process starts is not watched
    os.set_blocking(pipe, False)
    if not CONF.watchdog_s:
        os.close(pipe)
        return
    thread(_stay_awake)
    line = f"{CONF.watchdog_s:g}\n".encode()
    timer: Any = gevent.get_hub().loop.timer(until_next(HEARTBEAT_S), repeat=HEARTBEAT_S)
    timer.start(_send_heartbeat, timer, pipe, line, update=True)
    _send_heartbeat(timer, pipe, line)


def _send_heartbeat(timer: Any, pipe: int, line: bytes) -> None:
    try:
        os.write(pipe, line)
    except BlockingIOError:
        return  # the supervisor is stopped: it has enough to read when it goes on
    except OSError:  # it is gone
        timer.stop()
        with contextlib.suppress(OSError):
            os.close(pipe)


def _stay_awake() -> None:
    while True:
        _sleep(AWAKE_S)
