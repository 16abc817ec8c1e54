"""Schedules the simulated processes of several computers on one thread, by a virtual clock and a seed."""

import heapq
import itertools
import random
import select
import signal
import sys
import traceback
from collections import Counter
from pathlib import Path

import greenlet

from tests.simulation.system.disk import Disk

EPOCH = 2366841600.0  # 2045-01-01 is far enough from today to tell a real timestamp from a simulated one.
CLIENT = "client"  # The test runs on this computer.
TURN_S = 2e-5, 2e-4  # Each turn of a process takes a time in this range.
TURNS_PER_COLLECTION = 20_000
_poll = select.poll


class Failed(BaseException):
    """The simulation cannot continue. No handler in nova0 catches this exception."""


class Computer:
    """The hardware and the operating system of one machine."""

    def __init__(self, name):
        self.name, self.is_on, self.is_full = name, True, False
        self.rate, self.offset_s, self.delay_s = 1.0, 0.0, 0.0  # The delay applies to each of its messages.
        self.boots, self.suspended_s, self._uptime_s, self._since = 0, 0.0, 0.0, 0.0
        self.root = KERNEL.root / "computers" / name  # It replaces /proc, /sys, /run and nova0's part of /etc.
        self.disk = Disk(KERNEL, self.root / "proc/unsynchronized")
        self.power_on()

    def monotonic(self):
        return self._uptime_s + (KERNEL.now - self._since) * self.rate

    def boottime(self):
        return self.monotonic() + self.suspended_s

    def time(self):
        return self._booted_at + self.boottime() + self.offset_s

    def drift(self, rate):
        self._uptime_s, self._since, self.rate = self.monotonic(), KERNEL.now, rate

    def set_clock(self, error_s):
        """Make the time of day wrong by this many seconds."""
        self.offset_s += KERNEL.true_time() + error_s - self.time()

    def power_on(self):
        self.is_on, self.boots, self.suspended_s, self._uptime_s, self._since = (
            True,
            self.boots + 1,
            0.0,
            10,
            KERNEL.now,
        )
        self._booted_at = KERNEL.true_time() - self._uptime_s
        files = {
            "proc/sys/kernel/random/boot_id": f"{KERNEL.rng.getrandbits(128):032x}",
            "proc/stat": "cpu 1 0 1 1 0 0 0 0 0 0",
            "proc/meminfo": "MemTotal: 8000000 kB\nMemAvailable: 6000000 kB\nSwapTotal: 0 kB\nSwapFree: 0 kB",
            "proc/loadavg": "0.00 0.00 0.00 1/1 1",
            "proc/diskstats": "",
            "proc/net/dev": "",
            "proc/uptime": "10.0 10.0",
            "proc/net/route": "",
            "proc/self/mounts": "disk / ext4 rw 0 0",
        }
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text and f"{text}\n")
        KERNEL.network_changed()

    def power_off(self):
        self.is_on = False
        KERNEL.network_changed()
        for process in [one for one in KERNEL.processes.values() if one.computer is self]:
            process.end(-signal.SIGKILL)
        self.disk.lose()


class Kernel:
    def __init__(self):
        self.now, self.skipped_s, self.turns, self.rng, self.root = 0.0, 0.0, 0, random.Random(0), Path()
        self.current, self.greenlet, self.failure = None, greenlet.getcurrent(), None
        self.computers, self.processes, self.partitions = {}, {}, set()
        self.trace, self.counts, self.on_network_change = [], Counter(), []
        self.hashes, self.collect = 0, None
        self._events, self._numbers, self._ready = [], itertools.count(), {}
        self._poll, self._watchers = _poll(), {}

    def true_time(self):
        return EPOCH + self.now + self.skipped_s

    def computer(self, name):
        if name not in self.computers:
            self.computers[name] = Computer(name)
        return self.computers[name]

    def note(self, text):
        """Add a line to the trace."""
        days, seconds = divmod(self.now + self.skipped_s, 86_400)
        text = text.replace(str(self.root), "")
        self.trace.append(f"{days:4.0f}d {seconds:12.6f} {self.current.name if self.current else '-'}: {text}")

    def fail(self, message):
        """End the simulation at once, from any process."""
        self.failure = self.failure or message
        if greenlet.getcurrent() is self.greenlet:
            raise Failed(message)
        self.greenlet.switch()

    def fail_with_traceback(self):
        error = sys.exception()
        frames = traceback.format_tb(error.__traceback__, limit=-3)
        self.fail("".join([*traceback.format_exception_only(error), *frames]).rstrip())

    def suspend(self, seconds):
        """Let time pass as if all computers were suspended: their timers stand still, but their clocks do not."""
        self.skipped_s += seconds
        for computer in self.computers.values():
            computer.suspended_s += seconds * computer.rate
            computer.disk.sync_until(self.now)

    def reaches(self, one, other):
        return one.is_on and other.is_on and frozenset((one.name, other.name)) not in self.partitions

    def network_changed(self):
        for callback in self.on_network_change:
            callback()

    def after(self, seconds, function, *arguments):
        """Schedule a call outside all processes. To cancel it, set the third item of the result to None."""
        heapq.heappush(self._events, event := [self.now + seconds, next(self._numbers), function, arguments])
        return event

    def scheduled(self):
        """Return the objects whose methods are scheduled."""
        return [getattr(event[2], "__self__", None) for event in sorted(self._events)]

    def enter(self, process):
        if process is not self.current:
            process.take_over(self.current)
            self.current = process

    def wake(self, process):
        if process.is_runnable:
            self._ready[process] = None

    def watch(self, watcher, is_active):
        """Start or stop watching a real descriptor. Pipes and UNIX sockets change their state only during a turn."""
        watchers = self._watchers.pop(watcher.fd, [])
        had_any, watchers = bool(watchers), [one for one in watchers if one is not watcher] + [watcher] * is_active
        if watchers:
            self._watchers[watcher.fd], mask = watchers, 0
            for one in watchers:
                mask |= one.mask
            self._poll.register(watcher.fd, mask)
        elif had_any:
            self._poll.unregister(watcher.fd)

    def watchers(self):
        return [one for each in self._watchers.values() for one in each]

    def run(self, main):
        """Run all processes until `main` has ended. Raise Failed."""
        events, ready, rng = self._events, self._ready, self.rng
        while main.returncode is None:
            if self.failure or not (ready or events):
                raise Failed(self.failure or "all processes wait for each other")
            if not ready:
                self.now = max(self.now, events[0][0])
            while events and events[0][0] <= self.now:
                _, _, function, arguments = heapq.heappop(events)
                if function:
                    function(*arguments)
            if ready:
                del ready[process := next(iter(ready)) if len(ready) == 1 else rng.choice(list(ready))]
                self._turn(process)

    def _turn(self, process):
        if process.is_runnable:
            self.now += self.rng.uniform(*TURN_S)
            self.turns += 1
            process.resume()
        if not self.turns % TURNS_PER_COLLECTION:  # Automatic collections would run finalizers at varying moments.
            self.collect()
        for descriptor, events in self._poll.poll(0):
            for watcher in self._watchers[descriptor]:
                if events & (watcher.mask | select.POLLHUP | select.POLLERR | select.POLLNVAL):
                    watcher.notify(events)


KERNEL = Kernel()
