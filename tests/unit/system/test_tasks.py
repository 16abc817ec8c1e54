"""A background task that keeps failing, hangs or has stopped is described, and no loop can leave that out."""

import ast
import errno
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import gevent
import pytest

from nova0.controller.db.store import StoreUnavailable
from nova0.mesh.errors import Unreachable
from nova0.system import tasks
from nova0.system.tasks import Tasks, note_failure

pytestmark = [pytest.mark.quick, pytest.mark.once]
REPO = Path(__file__).parents[3]
EXCEPTIONS = {
    "nova0/controller/db/store.py:_run": "It is part of one transaction.",
    "nova0/host/virt/vmware/session.py:run": "It raises the error again.",
    "nova0/processes/api_workers/pool.py:_keep": "`_live` watches the start of each worker.",
    "nova0/controller/heat/supervisor.py:run": "The check `heat` reports the stored error.",
    "nova0/host/compute/power_watch.py:_tell": "The task compute.sync_power_states repeats its work.",
    "nova0/host/virt/vmware/driver.py:_poll": "The driver reports its last failure.",
}


class Node(Tasks):
    now = 1.0

    def after(self, seconds, error=None, *, is_noted=False):
        self.now += seconds
        with suppress(Exception), self.run("sweep"):
            if error and is_noted:
                note_failure(error)
            elif error:
                raise error
        return self.problems()

    def problems(self):
        return list(self.problems_by_key().values())


@pytest.fixture
def node(monkeypatch):
    made = Node()
    monkeypatch.setattr(tasks, "time", SimpleNamespace(monotonic=lambda: made.now, time=lambda: 1e9 + made.now))
    return made


@pytest.mark.parametrize("is_noted", [False, True])
def test_failures_are_reported_from_when_they_span_a_minute_until_a_success(node, is_noted):
    error = OSError(errno.ENOSPC, "No space left on device")
    assert node.after(0, error, is_noted=is_noted) == node.after(59, error, is_noted=is_noted) == []
    assert node.after(1, error, is_noted=is_noted) == [
        'the task "sweep" keeps failing (since 2001-09-09 01:46 UTC): [Errno 28] No space left on device'
    ]
    assert node.after(1) == node.after(60, error) == []


def test_an_unexpected_error_is_named_but_not_quoted(node):
    node.after(0, KeyError("a password"))
    assert node.after(60, KeyError("a password"))[0].endswith("UTC): KeyError")


@pytest.mark.parametrize("outage", [Unreachable("no controller"), StoreUnavailable("disk full", "free space")])
def test_an_outage_neither_begins_nor_ends_an_issue(node, outage):
    assert node.after(0, outage) == node.after(600, outage) == node.after(1, ValueError()) == []
    assert node.after(60, ValueError()) == node.after(60, outage) != []


def test_failures_that_are_far_apart_do_not_add_up(node):
    assert node.after(0, ValueError()) == node.after(86_400, ValueError()) == []


def test_a_run_that_hangs_is_overdue(node):
    with node.run("sweep", limit_s=100):
        node.now += 101
        assert node.problems() == ['the task "sweep" is overdue (since 2001-09-09 01:46 UTC): its run does not end']
    assert node.problems() == []


def test_a_loop_that_crashed_is_reported_and_one_that_was_stopped_is_forgotten(node, monkeypatch):
    def loop(name):
        with node.run(name):
            pass
        gevent.sleep(3600)

    monkeypatch.setattr(gevent.get_hub(), "exception_stream", None)
    crashed, stopped = gevent.spawn(loop, "crashed"), gevent.spawn(loop, "stopped")
    gevent.sleep(0)
    crashed.kill(KeyError)
    stopped.kill()
    node.now += 3600
    assert node.problems() == ['the task "crashed" has stopped (since 2001-09-09 01:46 UTC): KeyError']


def survives_every_error(loop):
    handlers = [one for node in loop.body if isinstance(node, ast.Try) for one in node.handlers]
    return any(one.type and ast.unparse(one.type) == "Exception" for one in handlers)


def test_every_loop_that_survives_errors_is_watched():
    """Put each round of a new loop into `tasks.run`. Otherwise its failures reach only the log."""
    unwatched = {
        f"{path.relative_to(REPO)}:{function.name}"
        for package in ("agents", "nova0/controller", "nova0/host", "nova0/processes", "nova0/replica")
        for path in (REPO / package).rglob("*.py")
        if "except Exception" in (text := path.read_text()) and "while " in text
        for function in ast.walk(ast.parse(text))
        if isinstance(function, ast.FunctionDef)
        for loop in ast.walk(function)
        if isinstance(loop, ast.While) and survives_every_error(loop) and "tasks.run(" not in ast.unparse(loop)
    }
    assert unwatched == EXCEPTIONS.keys()
