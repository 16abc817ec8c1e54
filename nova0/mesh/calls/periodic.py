"""A method of an agent that is marked `every`, and what came of its last run."""

from __future__ import annotations

import logging
import random
import time

import gevent

from nova0.mesh.mesh_api import TaskReport
from nova0.mesh.surface import Surface
from nova0.system.tasks import RUN_LIMIT_S, Tasks

LOG = logging.getLogger(__name__)


class PeriodicTask:
    def __init__(self, agent: Surface, name: str, seconds: float, watched: Tasks) -> None:
        self._agent, self._name, self._seconds, self._watched = agent, name, seconds, watched
        self._began: float | None = None
        self._took_s, self._result = 0.0, ""

    def keep_running(self) -> None:
        gevent.sleep(random.uniform(0, self._seconds))  # noqa: S311  (spread, not secrecy)
        while True:
            began = time.monotonic()
            try:
                with self._watched.run(f"{self._agent.topic}.{self._name}", max(self._seconds, RUN_LIMIT_S)):
                    returned = getattr(self._agent, self._name)()
                self._result = returned if isinstance(returned, str) else "ok"
            except Exception as error:  # one failing run never stops the next
                LOG.exception(
                    "%s: timer %s failed; next run in %s s", type(self._agent).__name__, self._name, self._seconds
                )
                self._result = f"failed: {type(error).__name__}"  # any member may ask: its words stay in the log
            self._began, self._took_s = began, time.monotonic() - began
            gevent.sleep(self._seconds)

    def report(self) -> TaskReport:
        ago_s = None if self._began is None else time.monotonic() - self._began
        return TaskReport(self._agent.topic, self._name, self._seconds, ago_s, self._took_s, self._result[:256])
