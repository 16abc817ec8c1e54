"""What a process is doing, written to a file when it gets SIGUSR2: OpenStack's Guru Meditation Report."""

from __future__ import annotations

import gc
import logging
import os
import platform
import signal
import sys
import time
import traceback
from collections import Counter
from types import SimpleNamespace

import gevent
from greenlet import greenlet

from nova0 import __version__
from nova0.config import CONF
from nova0.processes.node_options import state_dir
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)
LIBRARIES = ("gevent", "pyzmq", "peewee", "bottle", "msgspec")


def on_signal(name: str) -> None:
    """Each report takes the place of that process's last, log/NAME.report."""
    gevent.signal_handler(signal.SIGUSR2, _write, name)


def _write(name: str) -> None:
    path = state_dir() / "log" / f"{name}.report"
    try:
        atomic_file.write(path, text(name))
    except Exception:  # what a signal's handler raises would end the process
        LOG.exception("cannot write the diagnostic report")
    else:
        LOG.warning("wrote a diagnostic report to %s", path)


def text(name: str) -> str:
    """Secret options are masked, and no variable is shown."""
    from importlib import metadata

    options: list[str] = []
    CONF.log_opt_values(SimpleNamespace(log=lambda _, line, *values: options.append(line % values)), logging.INFO)
    sections = {
        "Process": [f"{name}, pid {os.getpid()}, at {time.strftime('%Y-%m-%d %H:%M:%S UTC', time.gmtime())}"],
        "Versions": [
            f"nova0 {__version__}",
            f"Python {platform.python_version()}",
            *(f"{library} {metadata.version(library)}" for library in LIBRARIES),
        ],
        "Threads and greenlets": _stacks(),
        "Configuration": options,
    }
    return "".join(f"== {title} ==\n" + "\n".join(lines) + "\n\n" for title, lines in sections.items())


def _stacks() -> list[str]:
    """Each once, with how many stand there: a controller may have thousands of greenlets."""
    gc.unfreeze()  # greenlets are found among the collector's objects
    try:
        waiting = [one.gr_frame for one in gc.get_objects() if issubclass(type(one), greenlet) and one.gr_frame]
    finally:
        gc.freeze()
    found = [("thread", frame) for frame in sys._current_frames().values()] + [("greenlet", one) for one in waiting]
    counted = Counter((kind, "".join(traceback.format_stack(frame))) for kind, frame in found)
    return [f"{count} {kind}(s):\n{stack}" for (kind, stack), count in counted.items()]
