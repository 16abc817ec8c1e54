"""Makes every clock of the standard library show the time of the current process's computer."""

import ctypes
import datetime
import gc
import os
import time

from tests.simulation.system import leaks
from tests.simulation.system.kernel import EPOCH, KERNEL

READING_S = 1e-6  # Each reading takes this long, so that no two are equal and a loop that waits for the clock ends.


def _time():
    KERNEL.now += READING_S
    return KERNEL.current.computer.time() if KERNEL.current else EPOCH


def _monotonic():
    KERNEL.now += READING_S
    return KERNEL.current.computer.monotonic() if KERNEL.current else 0.0


def _clock_gettime(clock):
    if clock == time.CLOCK_BOOTTIME and KERNEL.current:
        return _monotonic() + KERNEL.current.computer.suspended_s
    return _time() if clock == time.CLOCK_REALTIME else _monotonic()


def _cpu_time():
    return 0.0


def install():
    os.environ["TZ"] = "UTC"
    time.tzset()
    clocks = (_time, _monotonic, _monotonic, _cpu_time, _cpu_time, _clock_gettime)
    replacements = [one for read in clocks for one in (read, lambda *which, read=read: int(read(*which) * 1e9))]
    for variables, key, index in list(leaks.real_clocks()):
        variables[key] = replacements[index]
    gmtime, strftime = time.gmtime, time.strftime
    time.gmtime = time.localtime = lambda seconds=None: gmtime(_time() if seconds is None else seconds)
    time.strftime = lambda form, moment=None: strftime(form, moment or time.gmtime())
    # The class is changed in place, because libraries in C and Rust do not accept a subclass everywhere.
    [methods] = gc.get_referents(vars(datetime.datetime))
    methods["now"] = classmethod(lambda cls, tz=None: cls.fromtimestamp(_time(), tz))
    methods["utcnow"] = classmethod(lambda cls: cls.now(datetime.UTC).replace(tzinfo=None))
    ctypes.pythonapi.PyType_Modified(ctypes.py_object(datetime.datetime))
