"""Tests a repository: all blocks, the newest database, and a boot of each server in the newest backup."""

from __future__ import annotations

import shutil
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from nova0.cli.backups import disk_files, maintenance
from nova0.cli.backups.boot_test import boot_test
from nova0.cli.backups.client import Client, title
from nova0.cli.backups.manifest import Manifest
from nova0.cli.backups.repository import Repository
from nova0.cli.failure import Failure
from nova0.cli.output import Progress, counted
from nova0.cli.store import access
from nova0.controller.db.migrations import runner
from nova0.controller.db.transfer import copying
from nova0.controller.recovery import archive
from nova0.objects.backup_plan import Report, ServerTest, Unproven


def run(
    client: Client, repository: Repository, state_path: Path, progress: Progress, report: Report
) -> Iterator[ServerTest]:
    """Yield the result of each server, and fill in the report."""
    names = repository.up_to(None)
    for error in maintenance.verify(repository, progress):
        report.fail("damage", "the repository is damaged", error)
    manifest, results = repository.manifest(names[0]), Counter[str]()
    progress.stage("database")
    try:
        _open_database(repository, manifest, state_path)
    except Failure as error:
        report.fail("database", "the database cannot be opened", f"{names[0]}: the database cannot be opened: {error}")
    for item in (one for one in manifest.items() if one.kind == "server"):
        outcome = boot_test(client, repository, state_path, progress, names[0], item.id)
        results[outcome.result] += 1
        if outcome.result == "failed":
            effect = f"{title(item)} does not start"
            report.fail(item.id, effect, f"{effect} from backup {names[0]}: {outcome.detail}")
        elif outcome.result == "passed":
            report.passed.append(item.id)
        else:
            report.unproven[item.id] = Unproven(detail=outcome.detail)
            report.notes.append(f"{title(item)} was not tested: {outcome.detail}")
        yield ServerTest(backup=names[0], server_id=item.id, result=outcome.result, detail=outcome.detail)
    servers = ", ".join(f"{results[name]} {name}" for name in ("passed", "failed", "not tested"))
    report.summary = f"read {counted(len(names), 'backup')} and the newest database; servers: {servers}"


def _open_database(repository: Repository, manifest: Manifest, state_path: Path) -> None:
    """Unpack and migrate the database as a restore would, and check all of it. Raise Failure."""
    scratch = state_path / "run/backup-test"
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir(mode=0o700)
    try:
        disk_files.write(scratch / "tar", manifest.controller.size, repository.extents(manifest.controller))
        with access.refusals():
            archive.unpack(scratch / "tar", scratch, state_path, lambda *_: None)
        with access.connected(scratch / archive.STORE, write=True) as store:
            runner.run(store)
            with store.snapshot():
                copying.present(store)
                [(verdict,)] = store.rows("PRAGMA integrity_check(1)")
        if verdict != "ok":
            raise Failure(verdict)
    finally:
        shutil.rmtree(scratch)
