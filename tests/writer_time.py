"""Fails a test in which one transaction of an API request keeps the database's writing thread for too long.

The measure is the thread's CPU time on the reference machine, so other processes cannot raise it. Garbage collection
and first imports do not count. It covers the test's own process, and the controllers that tests/preloaded.py forks.
"""

import gc
import sys
import time
from _thread import get_native_id
from collections import Counter
from functools import partial

from nova0.controller.db import read_budget
from nova0.controller.db.activity.recording import Recording
from nova0.controller.db.store import Store, around_write
from tests.slowness import slowness

MAX_CPU_S = 1.0
IMPORT_ALLOWANCE_S = 0.1  # Each module that is imported during the transaction adds this to the limit.

violations: list[str] = []
_report_file = None
_collecting_s = Counter()  # The keys are threads.
_write, _run = Store.write, Store._run


class _OfRequest(partial):
    """Marks the closure of an API request."""


def install(report_file=None):
    """Watch all stores of this process. A forked controller appends its violations to `report_file`."""
    global _report_file
    _report_file = report_file
    Store.write, Store._run = _marking_write, _measured_run
    gc.callbacks.append(_count_collection)


def check(report_file=None):
    """Fail if there were violations since the last call, in this process or in its forked controllers."""
    found, violations[:] = violations[:], []
    if report_file and report_file.exists():
        found += report_file.read_text().splitlines()
        report_file.unlink()
    assert not found, f"A request may hold the writer for {MAX_CPU_S} s, so compute before the transaction: {found}"


def _count_collection(phase, info):
    _collecting_s[get_native_id()] += time.thread_time() * (1 if phase == "stop" else -1)


def _work_s():
    return time.thread_time() - _collecting_s[get_native_id()]


def _marking_write(store, closure):
    if not read_budget.for_current_request():
        return _write(store, closure)
    wrap = around_write.get() or (lambda closure: closure)  # The mark must be outside the activity log's wrapper.
    token = around_write.set(lambda closure: _OfRequest(wrap(closure)))
    try:
        return _write(store, closure)
    finally:
        around_write.reset(token)


def closure_of(job):
    """Return the function that was given to the store, without the mark and the activity log's wrapper."""
    function = job.function
    while isinstance(function, partial):
        if isinstance(getattr(function.func, "__self__", None), Recording):
            return function.args[0]
        if not isinstance(function, _OfRequest):
            break
        function = function.func
    return function


def _measured_run(store, job):
    if not isinstance(job.function, _OfRequest) or sys.gettrace() or sys.getprofile():  # A tracer multiplies the cost.
        return _run(store, job)
    began, modules = _work_s(), len(sys.modules)
    _run(store, job)
    used_s, limit_s = _work_s() - began, MAX_CPU_S + IMPORT_ALLOWANCE_S * max(0, len(sys.modules) - modules)
    if used_s > limit_s and used_s > limit_s * slowness():
        violations.append(f"{closure_of(job)!r} used {used_s:.2f} s of CPU time")
        if _report_file:
            with open(_report_file, "a") as file:
                print(violations.pop(), file=file)
