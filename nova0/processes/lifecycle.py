"""The two processes of a machine: `controller` (store, conductor, API) and `host` (what this machine runs).

Each is started by `nova0 up` through `nova0 agent run`, says that it is ready in
<state_path>/run/<name>.json, and ends cleanly on SIGTERM. Killing one leaves the other at work.
"""

from __future__ import annotations

import gc
import logging
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import gevent
import msgspec
from gevent.event import Event

from nova0 import __version__, log
from nova0.config import CONF
from nova0.mesh.errors import MeshError
from nova0.mesh.transport import buffers
from nova0.processes import legacy_lock, report, watchdog
from nova0.processes.node_options import state_dir
from nova0.system import atomic_file, log_files
from nova0.system.threads import offload

logger = logging.getLogger(__name__)
TRIM_INTERVAL_S = 60.0  # The C library keeps freed memory until it is asked to return it.
YOUNG_OBJECTS = 5000  # With the default of 700, a single request for a list causes several garbage collections.


def run(name: str) -> int:
    """Run one of them in the foreground until SIGTERM or SIGINT. 0 on a clean end, 1 when it could not start."""
    if name not in ("controller", "host"):
        print(f"nova0: unknown process {name!r}: must be controller or host", file=sys.stderr)
        return 2
    names = ["controller", "host"] if name == "controller" and CONF.conductor.use_local else [name]
    if name == "controller":
        from nova0.controller.db.backends.options import skip_unused_drivers

        skip_unused_drivers()
    makers = {one: _load(one) for one in names}
    log.setup(
        CONF.log_level, CONF.log_file, most_bytes=CONF.max_logfile_size_mb * 1024 * 1024, kept=CONF.max_logfile_count
    )
    watchdog.begin()
    report.on_signal(name)
    end = Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        gevent.signal_handler(number, end.set)
    try:
        with ExitStack() as locks:
            for one in makers:
                locks.enter_context(only_one(one))
            logger.info("starting the %s process of nova0 %s", name, __version__)
            started = {}
            for one, make in makers.items():
                started[one] = make()
                started[one].start()
            _spare_the_collector()
            with ExitStack() as announcements:
                for one, process in started.items():
                    announcements.enter_context(announced(one, process.facts()))
                while not end.wait(TRIM_INTERVAL_S):
                    offload(buffers.give_back)
            for process in reversed(started.values()):
                process.stop()
    except Exception as error:
        logger.debug("start failed", exc_info=True)
        reason = error.message if isinstance(error, MeshError) else error
        print(f"nova0 {name}: {log_files.plain(str(reason))}", file=sys.stderr, flush=True)
        return 1
    return 0


def _load(name: str) -> Callable[[], Any]:
    """The class of that process, without the other's code. Imports make little garbage: none is looked for."""
    gc.disable()
    try:
        if name == "host":
            from nova0.processes.host_process import HostProcess

            return HostProcess
        from nova0.processes.controller_start import create

        return create
    finally:
        gc.freeze()
        gc.enable()


def _spare_the_collector() -> None:
    """What was made at the start (modules, schemas) stays: the garbage collector need not look through it again and
    again, for 50 ms and more each time, while neither the loop nor any other thread goes on."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(YOUNG_OBJECTS)


@contextmanager
def only_one(name: str) -> Iterator[None]:
    """Hold this machine's lock for the process. Raises RuntimeError naming who holds it."""
    folder = state_dir() / "run"
    folder.mkdir(parents=True, exist_ok=True, mode=0o755)
    named = folder / f"{name}.lock"
    with atomic_file.locked(folder / f"{name}.held") as held:
        if not held or legacy_lock.holder(folder, name):
            pid = named.read_text().strip() if named.exists() else "?"
            raise RuntimeError(f"a {name} is already running (pid {pid}): stop it with `nova0 down`")
        (folder / f"{name}.json").unlink(missing_ok=True)  # of one that was killed, and maybe had this pid
        atomic_file.write(named, str(os.getpid()), 0o644, sync=False)
        yield


@contextmanager
def announced(name: str, facts: dict[str, Any]) -> Iterator[None]:
    """While it holds, <state>/run/<name>.json says that the process is ready."""
    path = state_dir() / "run" / f"{name}.json"
    facts = {"pid": os.getpid(), "ready_at": time.time(), "version": __version__, **facts}
    atomic_file.write(path, msgspec.json.encode(facts), 0o644, sync=False)
    try:
        yield
    finally:
        path.unlink(missing_ok=True)
