"""Finds file system calls that would block the event loop if a file server hung."""

import os
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from gevent import monkey

import nova0

_thread_id = monkey.get_original("_thread", "get_ident")
SOURCE = Path(nova0.__file__).parent
CALLS = ("stat", "lstat", "open", "mkdir", "rmdir", "unlink", "replace", "rename", "statvfs", "scandir", "listdir")


@contextmanager
def no_access_from_the_loop(directory):
    """Fail if host code other than the fake driver uses a path in `directory` from this thread."""
    loop, found, offloaded = _thread_id(), set(), []

    def watched(call):
        def wrapper(*args, **named):
            if any(isinstance(one, str | Path) and str(one).startswith(str(directory)) for one in args):
                frame, places = sys._getframe(1), []
                while frame:
                    if frame.f_code.co_filename.startswith(str(SOURCE / "host")):
                        places.append(f"{Path(frame.f_code.co_filename).name}:{frame.f_lineno}")
                    frame = frame.f_back
                if _thread_id() != loop:
                    offloaded.append(args)
                elif places and not any(place.startswith("fake") for place in places):
                    found.add(" from ".join(places[:3]))
            return call(*args, **named)

        return wrapper

    with pytest.MonkeyPatch.context() as patch:
        for name in CALLS:
            patch.setattr(os, name, watched(getattr(os, name)))
        yield
    assert not found, sorted(found)
    assert offloaded, "the directory was not used"
