"""Gives each simulated process its own event loop, environment, options, standard streams and module variables."""

import io
import itertools
import logging
import os
import shutil
import signal
import sys
import traceback
import weakref
from contextlib import suppress

import gevent
import greenlet
from gevent._hub_local import set_hub
from gevent.event import AsyncResult
from gevent.hub import Hub

from tests.simulation.system.kernel import KERNEL
from tests.simulation.system.loop import Loop

PRIVATE = []  # Each entry has a dictionary, a key, and a function that returns the key's value for a new process.
HUB_PARTS = {}  # Each entry has the name of a hub's attribute, and the class of its replacement.
HOLDERS = {}  # It has the processes that share each descriptor which no file object owns.
IGNORED_SIGNALS = (0, signal.SIGCHLD, signal.SIGCONT, signal.SIGWINCH)
_pids = itertools.count(5_000_000)  # No real process has such an ID.
_ended = []  # Their greenlets stay referenced, because a released greenlet would run its `finally` blocks.
_close, _chdir = os.close, os.chdir


class Stream(io.RawIOBase):
    """A descriptor of a process. A read from a pipe lets other greenlets run."""

    def __init__(self, process, descriptor):
        self._process, self._descriptor = process, descriptor

    readable = writable = lambda self: True

    def fileno(self):
        return self._descriptor

    def readinto(self, buffer):
        data = os.read(self._descriptor, len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def write(self, data):
        return os.write(self._descriptor, data) if self._process.has_turn else len(data)

    def close(self):
        if not self.closed and self._descriptor > 2:
            self._process.release(self._descriptor)
        super().close()


class Process:
    """Runs `main` on a computer, once the kernel gives it a turn. It takes over the three descriptors in `stdio`."""

    def __init__(self, name, computer, main, *, arguments, environment, directory, stdio):
        self.name, self.computer, self.pid, self.parent = name, computer, next(_pids), KERNEL.current
        self.returncode, self.is_stopped, self.has_turn, self.hub = None, False, False, None
        self.directory, self.stdio, self.loop = directory, list(stdio), Loop(self)
        self.handlers, self.wakeup_fd, self.on_end, self.files = {}, -1, [], weakref.WeakKeyDictionary()
        self.started_at, self.exit = computer.monotonic(), AsyncResult()
        self.crash_point = environment.get("NOVA0_CRASH_AT", "").partition(":")
        self.main = greenlet.greenlet(lambda: self._run(main), KERNEL.greenlet)
        own = {
            "argv": list(arguments),
            "stdin": io.TextIOWrapper(io.BufferedReader(Stream(self, 0))),
            "stdout": io.TextIOWrapper(io.BufferedWriter(Stream(self, 1))),
            "stderr": io.TextIOWrapper(Stream(self, 2), write_through=True),
        }
        self.private = [[vars(sys), key, value] for key, value in own.items()]
        self.private.append([vars(os.environ), "_data", {k.encode(): v.encode() for k, v in environment.items()}])
        self.private.append([vars(logging.root), "handlers", []])
        self.private += [[owner, key, make(self)] for owner, key, make in PRIVATE]
        for descriptor in stdio:
            self.hold(descriptor)
        self.proc = KERNEL.root / "proc" / str(self.pid)
        (self.proc / "fd").mkdir(parents=True)
        for file, text in {"cmdline": "\0".join(arguments), "stat": f"{self.pid} (python) S"}.items():
            (self.proc / file).write_text(text)
        KERNEL.processes[self.pid] = self
        KERNEL.wake(self)

    is_runnable = property(lambda self: self.returncode is None and not self.is_stopped)

    def __hash__(self):
        return self.pid

    def hold(self, descriptor):
        HOLDERS.setdefault(descriptor, []).append(self)
        return descriptor

    def release(self, descriptor):
        """Close a descriptor, unless another process has inherited it."""
        if self in (holders := HOLDERS.get(descriptor, ())):
            holders.remove(self)
            if not holders:
                del HOLDERS[descriptor]
                _close(descriptor)

    def take_over(self, previous):
        """Save the variables of the previous process, and put those of this one in their place."""
        for entry in previous.private if previous else ():
            entry[2] = entry[0][entry[1]]
        for owner, key, value in self.private:
            owner[key] = value
        if previous is None or previous.directory != self.directory:
            _chdir(self.directory)
        set_hub(self.hub)

    def assign(self, variables, **values):
        """Set private module variables of a process that does not have the turn."""
        for entry in self.private:
            if entry[0] is variables and entry[1] in values:
                entry[2] = values[entry[1]]

    def resume(self):
        """Give the process one turn."""
        KERNEL.enter(self)
        self.has_turn = True
        greenlet.greenlet.switch(self.main if self.hub is None else self.hub)
        self.has_turn = False

    def send_signal(self, number):
        watcher, handler = self.loop.signals.get(number), self.handlers.get(number)
        if number in (signal.SIGSTOP, signal.SIGCONT):
            self.is_stopped = number == signal.SIGSTOP
            KERNEL.wake(self)
            KERNEL.network_changed()
        elif watcher and watcher.active:
            watcher.notify()
        elif callable(handler):
            self.loop.run_callback(self._handle, handler, number)
        elif number not in IGNORED_SIGNALS and handler != signal.SIG_IGN:
            self.end(-number)

    def end(self, code):
        """End the process without running any more of its code. If it is the caller, this does not return."""
        if self.returncode is not None:
            return
        self.returncode = code
        del KERNEL.processes[self.pid]
        _ended.append((self, greenlet.getcurrent()))
        if self.name.endswith(("/controller", "/host")):
            KERNEL.note(f"{self.name} has ended with {code}")
        for watcher in KERNEL.watchers():
            if watcher.loop is self.loop:
                KERNEL.watch(watcher, False)
        for file in list(self.files):
            with suppress(OSError):
                file.close()
        for descriptor in [one for one, holders in HOLDERS.items() for holder in holders if holder is self]:
            self.release(descriptor)
        for callback in self.on_end:
            callback()
        shutil.rmtree(self.proc)
        if self.parent:
            self.parent.loop.run_callback(self.exit.set, code)
            self.parent.send_signal(signal.SIGCHLD)
        if self.has_turn:
            KERNEL.greenlet.switch()

    def _run(self, main):
        self.hub = Hub(self.loop)
        set_hub(self.hub)
        for name, kind in HUB_PARTS.items():
            setattr(self.hub, name, kind())
        try:
            code = main()
        except SystemExit as ending:
            code = ending.code
        except (Exception, KeyboardInterrupt, gevent.Timeout):
            code = 1
            logging.getLogger("nova0").exception("the process has crashed")
            with suppress(OSError):
                traceback.print_exc()
        with suppress(OSError):
            sys.stdout.flush()
        self.end(code if isinstance(code, int) else int(code is not None))

    def _handle(self, handler, number):
        if self.wakeup_fd >= 0:
            os.write(self.wakeup_fd, bytes([number]))
        try:
            handler(number, None)
        except BaseException as error:
            self.main.throw(error)
