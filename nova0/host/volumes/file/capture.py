"""Copies a volume file for a backup, through the QEMU process that has the file open."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from nova0.host.disk.ownership import Owner
from nova0.host.volumes import backup_job
from nova0.host.volumes.serving import Serving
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
    with serving.opened() as volume:
        execute, node = volume.execute, volume.node
        try:
            backup_job.cancel(execute, volume.job_id)
            incremental = backup_job.can_continue(execute, node, bitmaps)
            backup_job.begin(execute, node, target, owner, bitmaps, incremental, volume.job_id, volume.lend)
            started()
            backup_job.finish(execute, check, volume.job_id)
        except BaseException:
            cancel(serving)
            raise
    return incremental


def cancel(serving: Serving) -> None:
    """Remove an unfinished job, which keeps its scratch file open."""
    if volume := serving.open_volume():
        with suppress(CaptureInterrupted):
            backup_job.cancel(volume.execute, volume.job_id)
