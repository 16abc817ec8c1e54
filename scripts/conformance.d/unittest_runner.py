"""Run by a client's own Python: `list PACKAGE` prints the ids of its tests, `run ID...` a line for the outcome of each.
`suite MODULE` runs a whole module, whose own suite classes provide fixtures.

The tests are as their authors wrote them. Only the programs that they call start differently: each is imported once and
forked for every command, for nine tenths of a command are its imports.
"""

import atexit
import contextlib
import functools
import importlib
import json
import os
import pkgutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
import unittest
from pathlib import Path

FORKING = Path(__file__).resolve().parents[2] / "tests/api/forking_client.py"
IMPORTS_ALL = {"openstack": ["command", "list"], "nova": ["help"]}  # a command of each program that does
LONGEST_S = 240  # of one test
Popen = subprocess.Popen


@functools.cache
def forking_program(name):
    """Start the fork server of a program, and return the path of the executable that uses it."""
    directory = tempfile.TemporaryDirectory(prefix="nova0-client-")
    atexit.register(directory.cleanup)
    shim = os.path.join(directory.name, name)
    words = [sys.executable, FORKING, Path(sys.executable).with_name(name), shim, *IMPORTS_ALL[name]]
    server = Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    atexit.register(server.communicate)
    server.stdout.readline()
    return shim


class Forked(Popen):
    """A Popen that starts the programs of IMPORTS_ALL through their fork servers."""

    def __init__(self, words, *more, **how):
        if (name := Path(words[0]).name) in IMPORTS_ALL:
            words, how = [forking_program(name), *words[1:]], {"stdin": subprocess.DEVNULL} | how
        super().__init__(words, *more, **how)


class Result(unittest.TestResult):
    def __init__(self, tests):
        super().__init__()
        self._tests, self._failed, self._began = tests, set(), time.monotonic()

    def startTest(self, test):
        self._began = time.monotonic()
        signal.alarm(LONGEST_S)

    def addSuccess(self, test):
        self._print(test, "passed", "")

    def addSkip(self, test, reason):
        self._print(test, "skipped", str(reason))

    def addError(self, test, err):
        text = "".join(traceback.format_exception(*err))
        print(f"--- {test.id()}\n{text}", file=sys.__stdout__)
        self._print(test, "failed", text.strip().splitlines()[-1])

    addFailure = addError

    def addExpectedFailure(self, test, err):
        self._print(test, "skipped", "its authors expect it to fail")

    addUnexpectedSuccess = addSuccess

    def _print(self, test, outcome, why):
        """What befalls "setUpClass (a.B)" befalls each of its tests; "a.B.tearDownClass" counts as one more test.
        The first failure stands."""
        stage, _, whole = test.id().removesuffix(")").partition(" (")
        if stage.startswith("setUp"):
            names = [name for name in self._tests if name.startswith(f"{whole}.")]
        else:
            names = [f"{whole}.{stage}" if whole else test.id()]
        print(f"{test.id()} took {time.monotonic() - self._began:.1f} s", file=sys.__stdout__)
        for name in names:
            if name not in self._failed:
                print("outcome:", json.dumps([name, outcome, why]), file=sys.__stdout__, flush=True)
            if outcome == "failed":
                self._failed.add(name)


def flat(suite):
    for one in suite:
        yield from flat(one) if isinstance(one, unittest.TestSuite) else [one]


def tests_of(module):
    return flat(unittest.defaultTestLoader.loadTestsFromModule(importlib.import_module(module)))


def too_long(*_):
    signal.alarm(LONGEST_S)  # for its cleanups
    raise TimeoutError(f"the test took more than {LONGEST_S} s")


def main(verb, *names):
    if verb == "list":
        below = pkgutil.walk_packages(getattr(importlib.import_module(names[0]), "__path__", []), f"{names[0]}.")
        for module in [one.name for one in below if ".test_" in one.name] or names:
            with contextlib.suppress(ImportError):  # of a service whose client is not installed
                print(*(f"test: {test.id()}" for test in tests_of(module) if test.id().startswith(module)), sep="\n")
        return
    signal.signal(signal.SIGALRM, too_long)
    if verb == "suite":
        suite = unittest.defaultTestLoader.loadTestsFromName(names[0])
        suite.run(Result([test.id() for test in flat(suite)]))
        return
    modules = dict.fromkeys(name.rsplit(".", 2)[0] for name in names)
    chosen = {test.id(): test for module in modules for test in tests_of(module) if test.id() in names}
    subprocess.Popen = Forked
    unittest.TestSuite(chosen.values()).run(Result(names))


if __name__ == "__main__":
    main(*sys.argv[1:])
