"""Implements gevent's event loop for one simulated process."""

import select
import sys
from collections import deque

from tests.simulation.system.kernel import KERNEL

CALLBACKS_PER_TURN = 200
READ, WRITE = 1, 2
VIRTUAL_DESCRIPTORS = {}  # These belong to simulated ZeroMQ sockets.


class Callback:
    __slots__ = ("args", "callback")

    def __init__(self, callback, args):
        self.callback, self.args = callback, args

    def stop(self):
        self.callback = self.args = None

    close = stop
    pending = property(lambda self: self.callback is not None)

    def __bool__(self):
        return self.args is not None


class Watcher:
    """A watcher that calls back after `notify`. It serves as gevent's asynchronous and signal watchers."""

    ref, priority, callback, args, _queued = True, 0, None, None, None

    def __init__(self, loop):
        self.loop = loop

    active = property(lambda self: self.callback is not None)
    pending = property(lambda self: self._queued is not None)

    def start(self, callback, *args):
        self.callback, self.args = callback, args

    def stop(self):
        if self._queued is not None:
            self._queued.stop()
        self.callback = self.args = self._queued = None

    def close(self):
        self.stop()

    def notify(self):
        if self.callback is not None and self._queued is None:
            self._queued = self.loop.run_callback(self._run)

    send = send_ignoring_arg = lambda self, *_: self.notify()

    def _run(self):
        self._queued = None
        self.callback(*self.args)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


class Timer(Watcher):
    _event = None

    def __init__(self, loop, after, repeat):
        self.loop, self._after, self.repeat = loop, after, repeat

    def start(self, callback, *args, update=None):
        if not self.active:
            self._schedule(self._after)
        self.callback, self.args = callback, args

    def again(self, callback, *args, update=None):
        self.stop()
        self._schedule(self.repeat)
        self.callback, self.args = callback, args

    def stop(self):
        if self._event:
            self._event[2:], self._event = (None, ()), None
        super().stop()

    length_s = property(lambda self: self.repeat or self._after)

    def hasten(self, seconds):
        self._event[2] = None
        self._schedule(seconds)

    def _schedule(self, seconds):
        self._event = KERNEL.after(max(seconds, 0) / self.loop.process.computer.rate, self._expire)

    def _expire(self):
        self.notify()
        if self.repeat and self.loop.process.returncode is None:
            self._schedule(self.repeat)

    def _run(self):
        callback, args, self._queued = self.callback, self.args, None
        if not self.repeat:
            self.stop()
        callback(*args)


class Io(Watcher):
    _passes_events = False

    def __init__(self, loop, fd, events):
        self.loop, self.fd, self.events = loop, fd, events

    mask = property(lambda self: select.POLLIN * bool(self.events & READ) | select.POLLOUT * bool(self.events & WRITE))

    def start(self, callback, *args, pass_events=False):
        self.callback, self.args, self._passes_events, self._given = callback, args, pass_events, args
        if self.fd in VIRTUAL_DESCRIPTORS:
            VIRTUAL_DESCRIPTORS[self.fd].watch(self)
        else:
            KERNEL.watch(self, True)

    def stop(self):
        if self.active:
            KERNEL.watch(self, False)
        super().stop()

    def notify(self, events=select.POLLIN):
        if self._passes_events and self.active:
            happened = READ * bool(events & ~select.POLLOUT) | WRITE * bool(events & ~select.POLLIN)
            self.args = (happened & self.events, *self._given)
        super().notify()


class Loop:
    MAXPRI, MINPRI, approx_timer_resolution, default, error_handler = 2, -2, 1e-5, False, None

    def __init__(self, process):
        self.process, self.iteration, self.callbacks, self.signals = process, 0, deque(), {}

    def run(self):
        callbacks = self.callbacks
        while True:
            self.iteration += 1
            for _ in range(CALLBACKS_PER_TURN):
                if not callbacks:
                    break
                queued = callbacks.popleft()
                function, queued.callback = queued.callback, None
                try:
                    if function is not None:
                        function(*queued.args)
                except BaseException:
                    self.handle_error(queued, *sys.exc_info())
                queued.args = function = None
            if callbacks:
                KERNEL.wake(self.process)
            KERNEL.greenlet.switch()

    def run_callback(self, function, *args):
        self.callbacks.append(queued := Callback(function, args))
        if not self.process.has_turn:
            KERNEL.wake(self.process)
        return queued

    run_callback_threadsafe = run_callback

    def handle_error(self, *error):
        self.error_handler.handle_error(*error)

    def timer(self, after, repeat=0.0, ref=True, priority=None):
        return Timer(self, after, repeat)

    def idle(self, ref=True, priority=None):
        return Timer(self, 0, 0)

    check = idle

    def io(self, fd, events, ref=True, priority=None):
        return Io(self, fd, events)

    def async_(self, ref=True, priority=None):
        return Watcher(self)

    def signal(self, number, ref=True, priority=None):
        self.signals[number] = Watcher(self)
        return self.signals[number]

    def now(self):
        return self.process.computer.time()

    def update_now(self):
        """Do nothing, because the virtual clock is always current."""

    def closing_fd(self, fd):
        """Return False, because a descriptor can be closed at once."""
        return False


def expire_timers(min_s):
    """Let each running timer of at least this length expire within three seconds."""
    for timer in [one for one in KERNEL.scheduled() if isinstance(one, Timer) and one.length_s >= min_s]:
        timer.hasten(KERNEL.rng.uniform(0, 3))
