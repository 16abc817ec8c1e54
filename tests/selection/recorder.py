"""A pytest plug-in that measures each test, and saves one record for each test file in `build/test-records`.

Each worker has its own control group, so the figures include daemons and killed processes. The time that the group
spends waiting for a CPU is subtracted, but other work on the machine still raises the elapsed times.
"""

import json
import os
import re
import shutil
import sys
import tempfile
import time
from dataclasses import astuple, dataclass
from pathlib import Path

import gevent
import pytest

from tests import preloaded, tiers
from tests.selection import RECORDS, probes


@dataclass(frozen=True)
class Times:
    cpu_s: float = 0
    elapsed_s: float = 0  # This excludes the time during which a process waited for a CPU.

    def __add__(self, other):
        return Times(self.cpu_s + other.cpu_s, self.elapsed_s + other.elapsed_s)

    def __sub__(self, other):
        return Times(self.cpu_s - other.cpu_s, self.elapsed_s - other.elapsed_s)


class ControlGroup:
    """A new control group that contains this process."""

    def __init__(self):
        mounts = [line.split() for line in Path("/proc/self/mounts").read_text().splitlines()]
        root = next((mount[1] for mount in mounts if mount[2] == "cgroup2"), None)
        if not root or not Path(root, "cpu.pressure").exists() or os.geteuid() != 0:
            raise pytest.UsageError("recording needs root, cgroup v2 and pressure stall information")
        current = re.search(r"^0::/(.*)", Path("/proc/self/cgroup").read_text(), re.M)[1]
        self._path = Path(root, current, f"nova0-tests-{os.getpid()}")
        self._path.mkdir()
        (self._path / "cgroup.procs").write_text("0")
        # Some tests replace `open` or enter a mount namespace.
        self._usage = os.open(self._path / "cpu.stat", os.O_RDONLY)
        self._pressure = os.open(self._path / "cpu.pressure", os.O_RDONLY)

    def times(self) -> Times:
        cpu = int(re.search(rb"usage_usec (\d+)", os.pread(self._usage, 4096, 0))[1])
        stalled = int(re.search(rb"total=(\d+)", os.pread(self._pressure, 4096, 0))[1])
        return Times(cpu / 1e6, time.clock_gettime(time.CLOCK_MONOTONIC) - stalled / 1e6)

    def remove(self):
        for pid in (self._path / "cgroup.procs").read_text().split():
            try:
                (self._path.parent / "cgroup.procs").write_text(pid)
            except ProcessLookupError:
                pass
        self._path.rmdir()


class Recorder:
    def __init__(self, config):
        self._pass = f"{config.option.tier}-{config.option.store}"
        self._store = config.option.store
        self._group = ControlGroup()
        config.add_cleanup(self._group.remove)
        # A shared fork server would run this worker's agents in another worker's control group.
        directory = preloaded.create_directory()
        config.add_cleanup(lambda: shutil.rmtree(directory))
        file = Path(tempfile.mkstemp(prefix="nova0-probes-")[1])
        config.add_cleanup(file.unlink)
        self._probes = probes.Probes(RECORDS, file)
        self._tests, self._setup, self._failed, self._in_fixture = {}, Times(), False, False
        self._statements, self._required, self._test = {}, set(), ""
        gevent.Greenlet.add_spawn_callback(self._note_concurrency)

    def _note_concurrency(self, _):
        """Require the current test on PostgreSQL if a test file, and not nova0 or a harness, starts the greenlet."""
        frame = sys._getframe(1)
        while frame.f_back and frame.f_globals.get("__name__", "").startswith("gevent"):
            frame = frame.f_back
        if os.path.basename(frame.f_code.co_filename).startswith("test_"):
            self._required.add(self._test)

    def pytest_collection_finish(self):
        self._probes.take()

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef):
        """Count a shared fixture as the cost of the file, because any one test of the file may need it."""
        if fixturedef.scope == "function" or self._in_fixture:
            return (yield)
        started, self._in_fixture = self._group.times(), True
        try:
            return (yield)
        finally:
            self._setup += self._group.times() - started
            self._in_fixture = False

    def pytest_runtest_logreport(self, report):
        self._failed = self._failed or report.failed
        if not report.passed:  # Its statements are unknown, and it may run only on PostgreSQL.
            self._required.add(report.nodeid)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item, nextitem):
        started, self._failed = self._group.times() - self._setup, False
        self._test = item.nodeid
        result = yield
        spent = self._group.times() - self._setup - started
        self._statements[item.nodeid] = self._probes.take_statements()
        marks = {mark.name for mark in item.iter_markers()}
        if not self._failed:  # A timeout says nothing about the cost.
            self._tests[item.nodeid] = [tiers.cost_level(marks, self._store), *astuple(spent)]
        if nextitem is None or nextitem.path != item.path:
            self._save(item.nodeid.partition("::")[0])
        return result

    def _save(self, file):
        record = {
            "store": self._store,
            "file": file,
            "setup": astuple(self._setup),
            "tests": self._tests,
            "lines": self._probes.take(),
            "statements": self._statements,
            "required": sorted(self._required),
        }
        (RECORDS / f"{self._pass}-{file.replace('/', '-')}.json").write_text(json.dumps(record))
        self._tests, self._setup, self._statements, self._required = {}, Times(), {}, set()


@pytest.hookimpl(trylast=True)
def pytest_configure(config):
    if hasattr(config, "workerinput") or not config.option.numprocesses:  # pytest-xdist's main process runs no test.
        config.pluginmanager.register(Recorder(config))
