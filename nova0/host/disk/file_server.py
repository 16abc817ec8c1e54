"""Keeps a hung file server from blocking the event loop, or the threads that write local files."""

from __future__ import annotations

import errno
import os
import posix
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from gevent import monkey

from nova0.system import free_space, threads
from nova0.system.threads import Aside

T = TypeVar("T")
MAX_THREADS = 16
offload = Aside(MAX_THREADS).offload
_thread_id = monkey.get_original("_thread", "get_ident")
_loop_threads: dict[Path, int] = {}  # directory -> the thread that must not wait for it


def register(directory: Path) -> None:
    """Declare, on the event loop, that a directory is on a network file system."""
    _loop_threads[directory] = _thread_id()


def is_remote(path: Path) -> bool:
    """Return whether the caller is the event loop and `path` is in a registered directory."""
    return any(loop == _thread_id() and path.is_relative_to(top) for top, loop in list(_loop_threads.items()))


def call(function: Callable[..., T], path: Path, *args: Any, **named: Any) -> T:
    """Return `function(path, ...)`. It runs in a separate thread if the path is remote."""
    bound = partial(function, path, *args, **named)
    return offload(bound) if is_remote(path) else bound()


def slow_call(function: Callable[..., T], path: Path, *args: Any, **named: Any) -> T:
    """Return `function(path, ...)` from a thread. A remote path does not occupy the threads for local files."""
    bound = partial(function, path, *args, **named)
    return offload(bound) if is_remote(path) else threads.offload(bound)


def require_space(what: str, path: Path, count: int = 0) -> None:
    """Raise NotEnoughSpace unless `count` bytes can be written at a local or remote path without using the reserve."""
    call(lambda place: free_space.require(what, (Path(place), count)), path)


def exists(path: Path) -> bool:
    """Return whether a local or remote path exists."""
    return call(Path.exists, path)


def supports_direct_io(path: Path) -> bool:
    """Return whether a local or remote file can be opened without the page cache. Raise OSError."""
    try:
        call(lambda place: posix.close(os.open(place, os.O_RDONLY | os.O_DIRECT)), path)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        return False
    return True
