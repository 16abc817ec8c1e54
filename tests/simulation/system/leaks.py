"""Ends the simulation when nova0 reaches something real whose behavior the seed does not fix."""

import _socket
import posix
import socket
import sys
import time
import traceback
from contextlib import contextmanager

import gevent.threadpool

from tests.simulation.system.kernel import KERNEL

CLOCKS = ("time", "monotonic", "perf_counter", "process_time", "thread_time", "clock_gettime")
REAL_CLOCKS = [getattr(time, name + suffix) for name in CLOCKS for suffix in ("", "_ns")]
_FORBIDDEN = {
    "os.fork": "a real process",
    "os.exec": "a real process",
    "os.posix_spawn": "a real process",
    "os.system": "a real process",
    "subprocess.Popen": "a real process",
    "socket.getaddrinfo": "the real resolver",
    "socket.gethostbyaddr": "the real resolver",
    "socket.gethostbyname": "the real resolver",
}
_ADDRESSED = ("socket.bind", "socket.connect", "socket.sendto", "socket.sendmsg")
_allowed, _searched = [], set()
_family, _listdir = _socket.socket.family, posix.listdir


@contextmanager
def allowed():
    _allowed.append(True)
    try:
        yield
    finally:
        _allowed.pop()


def _report(what):
    KERNEL.fail(f"{what} has leaked into the simulation:\n{''.join(traceback.format_stack(limit=12)[:-2])}")


def _audit(event, arguments):
    if event in _FORBIDDEN and not _allowed:
        _report(_FORBIDDEN[event])
    elif event in _ADDRESSED and _family.__get__(arguments[0]) != socket.AF_UNIX:
        _report("a real socket")


def real_clocks():
    """Yield each variable that refers to a real clock, and that clock's index. No module is searched twice."""
    wanted = {id(one): index for index, one in enumerate(REAL_CLOCKS)}
    for name, module in [one for one in sys.modules.items() if one[0] not in _searched]:
        _searched.add(name)
        for key, value in list(getattr(module, "__dict__", {}).items()):
            if id(value) in wanted and not name.startswith(__package__):
                yield vars(module), key, wanted[id(value)]


def guard():
    sys.addaudithook(_audit)
    for module in (gevent.threadpool, gevent._threading):  # gevent has patched all other ways to start a thread.
        module.start_new_thread = lambda *_: _report("a native thread")


def check():
    """Look for the leaks that no audit event reports: a thread of a C library, and a reference to the real clock."""
    if len(_listdir("/proc/self/task")) > 1:
        _report("a native thread")
    for variables, key, _ in real_clocks():
        _report(f"the real clock ({variables['__name__']}.{key})")
