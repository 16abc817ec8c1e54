"""Runs one job of a plan, as a child of the controller. It reads an `Order` as one line, and writes `Update` lines."""

from __future__ import annotations

import fcntl
import os
import signal
import sys
import threading
import time
import traceback
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, NoReturn

import msgspec

from nova0 import config
from nova0.mesh.errors import MeshError
from nova0.objects.backup_plan import Fault, Order, Report, Restore, Update, is_bucket
from nova0.objects.fields import one_line
from nova0.processes.backups import plan_access, restore_points, restoring, saving
from nova0.processes.backups.plan_test import PlanTest
from nova0.repository import destination, maintenance
from nova0.repository.locks import InUse
from nova0.system import atomic_file
from nova0.system.failure import Failure
from nova0.system.progress import counted

STAGE_INTERVAL_S = 1.0
CLEANUP_TIMEOUT_S = 30.0
MAX_LINES, MAX_LINE_LENGTH = 200, 1000
NICENESS = 10
_LOCKS = {"backup": ["backup"], "test": ["backup", "restore"], "restore": ["restore"]}


class Output:
    """Sends the stages and the results to the controller."""

    def __init__(self, stream: BinaryIO) -> None:
        self._stream, self._sent_at = stream, 0.0

    def stage(self, name: str, detail: str = "") -> None:
        if time.monotonic() - self._sent_at >= STAGE_INTERVAL_S:
            self._sent_at = time.monotonic()
            self.send(Update(stage=_clean([f"{name}: {detail}" if detail else name])[0]))

    def send(self, update: Update) -> None:
        self._stream.write(msgspec.json.encode(update) + b"\n")
        self._stream.flush()


class Job:
    def __init__(self, order: Order, output: Output, report: Report) -> None:
        self._order, self._output, self._report, self._state_path = order, output, report, Path(order.state_dir)
        self._client = plan_access.controller_client(self._state_path)
        self._repository = plan_access.reopen(order.access, self._state_path)
        report.repository_id = self._repository.marker.id

    def run(self) -> None:
        if self._order.restore:
            with self._repository.reading():
                self._restore(self._order.restore)
        elif self._order.kind == "test":
            self._index()
            for one in PlanTest(self._client, self._repository, self._order, self._output, self._report).run():
                self._output.send(Update(test=one))
        else:
            try:
                with self._repository.locked():
                    self._back_up()
                    self._prune()
                    self._measure()
            finally:
                with suppress(Failure, OSError):  # The next job tries again.
                    self._index()

    def _back_up(self) -> None:
        report = self._report
        result = saving.save(self._client, self._repository, self._state_path, self._output, images=True)
        report.backup, report.summary, report.notes = result["name"], saving.describe(result), result["notes"]
        report.warnings = _clean(result["warnings"] + destination.warnings(self._repository))
        for id, line in self._repository.manifest(report.backup).failed.items() if result["failed"] else ():
            report.fail(id, f"{line.partition(': ')[0]} was not saved", f"not saved: {line}")

    def _prune(self) -> None:
        order, report = self._order, self._report
        if not order.trusts_clock:
            report.notes.append("nothing was pruned, because the clock may be wrong: see `nova0 doctor`")
            return
        self._output.stage("prune")
        try:
            pruned, future = maintenance.rotate(
                self._repository, order.settings, order.plan_created_at, order.scheduled_backups
            )
        except InUse as error:  # The next backup prunes.
            report.notes.append(str(error))
            return
        report.summary += f"; pruned {counted(len(pruned), 'backup')}"
        report.notes += [
            f"backup {name} is kept, because it is dated in the future: see `nova0 backup rm`" for name in future
        ]

    def _measure(self) -> None:
        """Record the size of the repository, unless that would cost a request for each block to no purpose."""
        place, index = self._order.access.destination, self._repository.index
        if is_bucket(place) or self._order.settings.budget_percent(place):
            self._report.repository_bytes = sum(map(index.size, index.files()))

    def _index(self) -> None:
        for update in restore_points.updates(self._repository, self._order.known_backups):
            self._output.send(update)

    def _restore(self, wanted: Restore) -> None:
        plan_access.require_backup(self._repository, wanted.backup, wanted.repository_id)
        restore = restoring.DiskRestore(self._client, self._repository, self._state_path, self._output)
        if wanted.mode == "replace":
            restore.one(wanted.backup, "server", wanted.server_id, confirm=lambda _: None)
        elif wanted.mode == "copy":
            restore.copy(wanted.backup, wanted.server_id, wanted.name)
        else:
            restore.disk_as_volume(wanted.backup, "server", wanted.server_id, wanted.device, wanted.name)
        titles = [f"{one['kind']} {one['name'] or one['id']}" for one in restore.results]
        self._report.errors += [
            f"{title}: {restoring.describe(one) if one['has_data'] else one['error']}"
            for title, one in zip(titles, restore.results, strict=True)
            if one["error"]
        ]
        self._report.notes += [note for one in restore.results for note in one["notes"]] + restore.warnings
        new_name = wanted.name and f" as {wanted.name}"
        self._report.summary = f"{', '.join(titles)} from backup {wanted.backup}{new_name}"


def main() -> NoReturn:
    output, report = Output(os.fdopen(os.dup(1), "wb")), Report()
    os.dup2(2, 1)  # Anything that is printed goes to the controller's log.
    if not (line := sys.stdin.buffer.readline()).endswith(b"\n"):
        sys.exit(1)  # The controller has stopped before it sent the order.
    order = msgspec.json.decode(line, type=Order)
    os.nice(NICENESS)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    threading.Thread(target=_end_with_the_controller, daemon=True).start()
    try:
        for name in _LOCKS[order.kind]:  # The process of an interrupted job may still be cleaning up.
            fcntl.flock(os.open(f"{order.state_dir}/run/{name}-job.lock", os.O_RDWR | os.O_CREAT, 0o600), fcntl.LOCK_EX)
        config.load(order.config_files, {"state_path": order.state_dir})
        Job(order, output, report).run()
    except (Failure, MeshError, OSError) as error:
        is_full = order.kind == "backup" and isinstance(error, OSError) and atomic_file.is_full(error)
        report.abort(order.kind, f"{error}{': free space on that disk, or keep fewer backups' * is_full}")
    except Exception as error:  # noqa: BLE001 - The job must report its failure.
        traceback.print_exc()
        report.abort(order.kind, f"{type(error).__name__}: this is a bug in nova0, see the controller's log")
    report.errors, report.notes = _clean(report.errors), _clean(report.notes)
    report.faults = {key: Fault(*_clean([one.effect, one.error])) for key, one in report.faults.items()}
    with suppress(BrokenPipeError):
        output.send(Update(report=report))
    os._exit(0)


def _end_with_the_controller() -> None:
    os.read(0, 1)
    signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)
    time.sleep(CLEANUP_TIMEOUT_S)
    os.killpg(0, signal.SIGKILL)


def _clean(lines: list[str]) -> list[str]:
    more = [f"{len(lines) - MAX_LINES} more lines are omitted"] if len(lines) > MAX_LINES else []
    return [one_line(line)[:MAX_LINE_LENGTH] for line in lines[:MAX_LINES]] + more


if __name__ == "__main__":
    main()
