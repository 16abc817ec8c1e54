"""Keeps a daemon running: each is started again in a greenlet of its own, so that one that fails delays no other."""

from __future__ import annotations

import logging
from collections.abc import Callable

import gevent

from nova0.objects.errors import NoSpace, VolumeError
from nova0.objects.fields import one_line

LOG = logging.getLogger(__name__)
PAUSE_S = (0.25, 5.0)  # after a start that failed: first, and longest


class Restarts:
    """`failure`: why the last one failed, for as long as it is tried."""

    def __init__(self, what: str, restart: Callable[[], None]) -> None:
        self._what, self._restart = what, restart
        self._greenlet: gevent.Greenlet | None = None
        self.failure = ""

    def begin(self) -> None:
        if self._greenlet is None or self._greenlet.dead:
            self._greenlet = gevent.spawn(self._until_it_runs)

    def close(self) -> None:
        if self._greenlet is not None:
            self._greenlet.kill()

    def _until_it_runs(self) -> None:
        pause_s = PAUSE_S[0]
        while True:
            try:
                self._restart()
            except (VolumeError, NoSpace, OSError) as error:
                failure = one_line(f"{self._what}: {getattr(error, 'message', error)}")
                if failure != self.failure:
                    LOG.error("%s", failure)
                self.failure = failure
                gevent.sleep(pause_s)
                pause_s = min(2 * pause_s, PAUSE_S[1])
            else:
                self.failure = ""
                return
