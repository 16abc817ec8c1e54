"""Keeps a pool on a hung file server from blocking its host's event loop and reports."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable
from pathlib import Path, PosixPath
from typing import Any

import gevent

from nova0.host.disk import file_server
from nova0.objects.errors import VolumeError

TIMEOUT_S = 5.0


def _off_the_loop(method: Callable[..., Any]) -> Any:
    return lambda path, *args, **named: file_server.call(method, path, *args, **named)


class PoolPath(PosixPath):
    """Runs the methods below in a thread if the path is in a directory that is registered with `file_server`."""

    exists = _off_the_loop(Path.exists)
    glob = _off_the_loop(lambda path, pattern: list(Path.glob(path, pattern)))
    is_dir = _off_the_loop(Path.is_dir)
    mkdir = _off_the_loop(Path.mkdir)
    samefile = _off_the_loop(Path.samefile)
    stat = _off_the_loop(Path.stat)
    touch = _off_the_loop(Path.touch)
    unlink = _off_the_loop(Path.unlink)


class Probe:
    """Measures a directory's file system with a timeout. However long it hangs, only one thread waits for it."""

    def __init__(self, directory: Path) -> None:
        self._directory, self._deadline = directory, 0.0
        self._running: gevent.Greenlet | None = None

    def usage(self) -> tuple[int, int] | None:
        """Return the total and free bytes, or None if the directory is missing. Raises VolumeError or OSError."""
        if self._running is None or self._running.ready():
            self._running = gevent.spawn(file_server.slow_call, self._measure, self._directory)
            self._deadline = time.monotonic() + TIMEOUT_S
        running = self._running
        running.join(max(0.0, self._deadline - time.monotonic()) if file_server.is_remote(self._directory) else None)
        if not running.ready():
            raise VolumeError(f"{self._directory} does not respond: check its disk or file server")
        result: tuple[int, int] | OSError | None = running.get()
        if isinstance(result, OSError):
            raise result
        return result

    @staticmethod
    def _measure(directory: Path) -> tuple[int, int] | OSError | None:
        try:
            if not directory.is_dir():
                return None
            total, _, free = shutil.disk_usage(directory)
        except OSError as error:  # gevent would print an exception that ends a greenlet.
            return error
        return total, free
