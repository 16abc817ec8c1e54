"""Watches the background tasks of a node, and describes those that keep failing, hang or have stopped."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass

import gevent

from nova0.system.clock import utc_minute

FAILING_AFTER_S = 60.0  # A task is reported when its consecutive failures span this time.
RUN_LIMIT_S = 600.0
FINISHED_AFTER_S = 300.0  # Until then, a new greenlet can continue the task of one that has returned.
MAX_CAUSE_LENGTH = 300
_causes: ContextVar[list[str]] = ContextVar("causes")


@dataclass
class _Task:
    greenlet: gevent.Greenlet
    limit_s: float = RUN_LIMIT_S
    deadline: float | None = None  # It is set during a run.
    ended: float = 0.0
    first_failure: float | None = None
    since: float = 0.0  # This is the time of day at which the first failure or the current run began.
    cause: str = ""

    def is_failing(self, now: float) -> bool:
        """Return whether the last run has failed. That is forgotten if the task has had no reason to run since."""
        return self.first_failure is not None and (self.deadline is not None or now - self.ended < 2 * self.limit_s)


class Tasks:
    """The tasks of one node. Every loop that runs without a user must put each of its rounds into `run`."""

    def __init__(self) -> None:
        self._tasks: dict[str, _Task] = {}
        # Each run is inside this context, which gets the task's name and the list of the run's errors.
        self.observe: Callable[[str, list[str]], AbstractContextManager[object]] = lambda name, causes: nullcontext()

    @contextmanager
    def run(self, name: str, limit_s: float = RUN_LIMIT_S) -> Iterator[None]:
        """Record the outcome of one run, and let its exception pass. A run that exceeds `limit_s` is overdue.

        The limit must not be shorter than the task's interval. An error with a true `is_outage` is neither a failure
        nor a success, because another health check reports the unreachable machine or database.
        """
        task = self._tasks.setdefault(name, _Task(gevent.getcurrent()))
        if not task.is_failing(now := time.monotonic()):
            task.first_failure, task.since = None, time.time()
        task.greenlet, task.limit_s, task.deadline = gevent.getcurrent(), limit_s, now + limit_s
        causes: list[str] = []
        token, is_conclusive = _causes.set(causes), False
        try:
            with self.observe(name, causes):
                yield
            is_conclusive = True
        except Exception as error:
            note_failure(error)
            raise
        finally:
            _causes.reset(token)
            task.deadline, task.ended = None, time.monotonic()
            if causes:
                task.first_failure, task.cause = task.first_failure or task.ended, causes[0]
            elif is_conclusive:
                task.first_failure = None

    def problems_by_key(self) -> dict[str, str]:
        """Return one sentence for each task that needs an administrator, and forget the tasks that have finished."""
        found, now = {}, time.monotonic()
        for name, task in list(self._tasks.items()):
            subject, since = f'the task "{name}"', utc_minute(task.since)
            if crash := getattr(task.greenlet, "exception", None):
                found[f"stopped task {name}"] = f"{subject} has stopped (since {since}): {_cause(crash)}"
            elif task.greenlet.dead and now - task.ended > FINISHED_AFTER_S:
                del self._tasks[name]
            elif task.deadline is not None and now > task.deadline:
                found[f"overdue task {name}"] = f"{subject} is overdue (since {since}): its run does not end"
            elif task.is_failing(now) and task.ended - (task.first_failure or now) >= FAILING_AFTER_S:
                found[f"failing task {name}"] = f"{subject} keeps failing (since {since}): {task.cause}"
        return found


def note_failure(error: BaseException) -> None:
    """Count the current run as failed, although it continues after this error. Outside a run, do nothing."""
    causes = _causes.get(None)
    if causes is not None and not causes and not getattr(error, "is_outage", False):
        causes.append(_cause(error))


def _cause(error: BaseException) -> str:
    """Return the error's text if it was written for people. An unexpected error might quote a secret."""
    text = str(error) if isinstance(error, OSError) else getattr(error, "message", "")
    return " ".join(str(text or type(error).__name__).split())[:MAX_CAUSE_LENGTH]
