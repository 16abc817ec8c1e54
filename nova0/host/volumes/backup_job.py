"""Runs QEMU's backup job with persistent dirty bitmaps in a storage daemon or a guest's QEMU."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import gevent

from nova0.host.disk.ownership import Owner
from nova0.host.volumes.storage_daemon import Refused, lent
from nova0.objects.backup import BLOCK_BYTES, Bitmaps
from nova0.objects.errors import VolumeError

JOB = "backup"  # A job and its target node have the same name.
POLL_INTERVAL_S = 0.1
CANCEL_TIMEOUT_S = 60.0

Execute = Callable[[str, dict[str, Any]], Any]  # It runs one QMP command.
Lend = Callable[[Path, Owner], AbstractContextManager[str]]  # It provides a name by which QEMU can open a file.


@dataclass(frozen=True)
class OpenVolume:
    """Refers to a volume in one QEMU process. `execute` raises CaptureInterrupted once that process has closed it."""

    execute: Execute
    node: str
    job_id: str = JOB
    lend: Lend = lent


def can_continue(execute: Execute, node: str, bitmaps: Bitmaps) -> bool:
    """Return whether the bitmap `since` has recorded every write. QEMU marks it inconsistent after a crash."""
    bitmap = _bitmaps(execute, node).get(bitmaps.since)
    return bool(bitmap and bitmap["recording"] and not bitmap.get("inconsistent"))


def begin(
    execute: Execute,
    node: str,
    target: Path,
    owner: Owner,
    bitmaps: Bitmaps,
    incremental: bool,
    job_id: str = JOB,
    lend: Lend = lent,
) -> None:
    """Start to copy `node` into an empty qcow2 image of the same size, and start the new bitmap at the same instant."""
    for name in filter(bitmaps.supersedes, _bitmaps(execute, node)):
        execute("block-dirty-bitmap-remove", {"node": node, "name": name})
    with lend(target, owner) as filename:
        file = {"driver": "file", "filename": filename}
        execute("blockdev-add", {"driver": "qcow2", "node-name": job_id, "file": file, "backing": None})
    job = {"job-id": job_id, "device": node, "target": job_id, "auto-dismiss": False, "sync": "full"}
    if incremental:
        job |= {"sync": "bitmap", "bitmap": bitmaps.since, "bitmap-mode": "never"}
    actions = [{"type": "blockdev-backup", "data": job}]
    if bitmaps.new:
        actions.insert(0, new_bitmap(node, bitmaps.new))
    execute("transaction", {"actions": actions})


def new_bitmap(node: str, name: str) -> dict[str, Any]:
    """Return the action that adds a bitmap. It marks whole blocks, so a backup need not download their rest."""
    bitmap = {"node": node, "name": name, "persistent": True, "granularity": BLOCK_BYTES}
    return {"type": "block-dirty-bitmap-add", "data": bitmap}


def finish(execute: Execute, check: Callable[[], None], job_id: str = JOB) -> None:
    """Wait for the job, and close its target. Raise VolumeError if the job failed, or whatever `check` raises."""
    while (job := _job(execute, job_id)) and job["status"] != "concluded":
        check()
        gevent.sleep(POLL_INTERVAL_S)
    if job is None or "error" in job:
        raise VolumeError(f"the backup job failed: {job['error'] if job else 'it has disappeared'}")
    execute("job-dismiss", {"id": job_id})
    execute("blockdev-del", {"node-name": job_id})


def cancel(execute: Execute, job_id: str = JOB) -> None:
    """Remove the job and its target, if they exist."""
    deadline = time.monotonic() + CANCEL_TIMEOUT_S
    while job := _job(execute, job_id):
        if time.monotonic() > deadline:
            raise VolumeError("a cancelled backup job did not stop: check whether the disk hangs")
        with suppress(Refused):  # The job may have changed its state since the query.
            execute("job-dismiss" if job["status"] == "concluded" else "job-cancel", {"id": job_id})
        gevent.sleep(POLL_INTERVAL_S)
    with suppress(Refused):
        execute("blockdev-del", {"node-name": job_id})


def _job(execute: Execute, job_id: str) -> dict[str, Any] | None:
    return next((job for job in execute("query-jobs", {}) if job["id"] == job_id), None)


def _bitmaps(execute: Execute, node: str) -> dict[str, dict[str, Any]]:
    [found] = (one for one in execute("query-named-block-nodes", {"flat": True}) if one["node-name"] == node)
    return {bitmap["name"]: bitmap for bitmap in found.get("dirty-bitmaps", []) if "name" in bitmap}
