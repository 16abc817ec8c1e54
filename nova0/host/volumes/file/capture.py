"""Copies a volume file for a backup, through the storage daemon that has the file open."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from nova0.host.disk.ownership import Owner
from nova0.host.volumes import backup_job
from nova0.host.volumes.serving import NODE, Serving
from nova0.objects.backup import Bitmaps
from nova0.objects.errors import CaptureInterrupted


def copy(
    serving: Serving,
    target: Path,
    owner: Owner,
    bitmaps: Bitmaps,
    started: Callable[[], None],
    check: Callable[[], None],
) -> bool:
    """Run a backup job and return whether it was incremental. A change of the volume's exports interrupts it."""
    with serving.opened():
        execute = _commands(serving)
        try:
            backup_job.cancel(execute)
            incremental = backup_job.can_continue(execute, NODE, bitmaps)
            backup_job.begin(execute, NODE, target, owner, bitmaps, incremental)
            started()
            backup_job.finish(execute, check)
        except BaseException:
            cancel(serving)
            raise
    return incremental


def cancel(serving: Serving) -> None:
    """Remove an unfinished job, which keeps its scratch file open."""
    with suppress(CaptureInterrupted):
        backup_job.cancel(_commands(serving))


def _commands(serving: Serving) -> backup_job.Execute:
    """Return a function that sends commands to the current daemon, and to no successor of it."""
    pid = serving.daemon.pid

    def execute(name: str, arguments: dict[str, Any]) -> Any:
        with serving.lock:
            if pid is None or serving.daemon.pid != pid:
                raise CaptureInterrupted("the volume was attached or detached during the copy")
            return serving.daemon.execute(name, arguments)

    return execute
