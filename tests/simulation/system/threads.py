"""Runs the code of native threads in greenlets, which start and wake up after a seeded delay."""

import _thread
import itertools

import gevent
import gevent.pool
import gevent.threadpool
from gevent import monkey
from gevent.lock import Semaphore

from tests.simulation.system.kernel import KERNEL
from tests.simulation.system.process import HUB_PARTS

MEAN_DELAY_S = 0.0005
STALL_S, STALL_PROBABILITY = 0.3, 0.002  # A disk or a library call is sometimes much slower.
_numbers = itertools.count(1)


class Greenlet(gevent.Greenlet):
    """A set of these greenlets has an order that does not depend on their addresses."""

    thread_id = None

    def __init__(self, *arguments, **named):
        self._number = next(_numbers)
        super().__init__(*arguments, **named)

    def __hash__(self):
        return self._number


def _delay():
    rng = KERNEL.rng
    gevent.sleep(rng.uniform(0, STALL_S) if rng.random() < STALL_PROBABILITY else rng.expovariate(1 / MEAN_DELAY_S))


def _start_new_thread(function, arguments, named=None):
    def run():
        _delay()
        return function(*arguments, **named or {})

    thread = Greenlet.spawn(run)
    thread.thread_id = hash(thread)
    return thread


def _thread_id():
    return getattr(gevent.getcurrent(), "thread_id", None) or (KERNEL.current.pid if KERNEL.current else 0)


class Lock(Semaphore):
    def acquire(self, blocking=True, timeout=None):
        must_wait = self.locked() and blocking
        is_acquired = super().acquire(blocking, None if timeout == -1 else timeout)
        if must_wait:
            _delay()
        return is_acquired


class ThreadPool:
    def __init__(self, size=10):
        self.hub, self._slots = gevent.get_hub(), Semaphore(size)

    def spawn(self, function, *arguments, **named):
        self._slots.acquire()
        thread = _start_new_thread(function, arguments, named)
        thread.rawlink(lambda _: self._slots.release())
        return thread

    def apply(self, function, arguments=(), named=None):
        return self.spawn(function, *arguments, **named or {}).get()


def install():
    gevent.Greenlet = gevent.pool.Group.greenlet_class = Greenlet
    gevent.spawn, gevent.spawn_later = Greenlet.spawn, Greenlet.spawn_later
    gevent.threadpool.ThreadPool = HUB_PARTS["_threadpool"] = ThreadPool
    monkey.saved["_thread"] |= {"start_new_thread": _start_new_thread, "allocate_lock": Lock, "get_ident": _thread_id}
    monkey.saved["time"]["sleep"] = gevent.sleep
    _thread.get_native_id = _thread_id
