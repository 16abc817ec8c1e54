"""Tests a repository: its blocks, the newest database, and a boot of the servers in the newest backup."""

from __future__ import annotations

import shutil
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import cast

from nova0.controller.db import access
from nova0.controller.db.migrations import runner
from nova0.controller.db.transfer import copying
from nova0.controller.recovery import archive
from nova0.objects.backup import Item
from nova0.objects.backup_plan import Order, Report, Rotation, ServerTest, Unproven
from nova0.processes.backups import disk_files, download_budget
from nova0.processes.backups.boot_test import boot_test
from nova0.processes.backups.client import Client, title
from nova0.processes.backups.download_budget import DAY_S, Budget
from nova0.processes.backups.metering import MeteredStorage
from nova0.repository.maintenance import Verification
from nova0.repository.manifest import Blob, Manifest
from nova0.repository.repository import Repository, block_name
from nova0.repository.storage import Storage
from nova0.system.failure import Failure
from nova0.system.progress import Progress, counted

MAX_REMEMBERED_DAMAGE = 100


class PlanTest:
    """Reads each block at most once. With a budget, it reads only a part of them, and boots only some servers."""

    def __init__(
        self, client: Client, repository: Repository, order: Order, progress: Progress, report: Report
    ) -> None:
        self._client, self._repository, self._order = client, repository, order
        self._progress, self._report, self._state_path = progress, report, Path(order.state_dir)
        self._rotation = report.rotation = order.rotation or Rotation()
        self._results = Counter[str]()

    def run(self) -> Iterator[ServerTest]:
        """Yield the result of each server, and fill in the report."""
        repository, report = self._repository, self._report
        with repository.reading(), self._metered() as meter:
            verification, name = Verification(repository), repository.up_to(None)[0]
            budget, failures = self._budget(verification), list[tuple[str, str, str]]()
            try:
                manifest = repository.manifest(name)
                servers = self._servers(manifest, budget)
                if budget or not isinstance(repository.path, Path):
                    blobs = [manifest.controller, *(blob for one in servers for blob in _disks(manifest, one.id))]
                    meter.uses.update(block_name(id) for blob in blobs for id in blob.blocks.values())
                failures += self._test_database(name, manifest)
                for item in servers:
                    yield self._boot(name, item, meter, failures)
            except Failure as error:  # The newest manifest is damaged, which the verification also reports.
                failures.append((self._key("database"), "the database cannot be opened", str(error)))
            meter.forget()
            blocks = verification.blocks
            verification.read(
                budget.blocks(blocks, repository.intact, meter.downloaded) if budget else blocks, self._progress
            )
            damage = [(self._key("damage"), "the repository is damaged", line) for line in verification.problems()]
        for failure in damage + failures:
            report.fail(*failure)
        self._rotation.damaged = sorted(verification.damaged)[:MAX_REMEMBERED_DAMAGE]
        if not (budget and budget.repeats):
            self._rotation.advanced_at = time.time()
        read = f"{len(repository.intact & blocks)} of the {len(blocks)} blocks in " * bool(budget)
        results = ", ".join(f"{self._results[one]} {one}" for one in ("passed", "failed", "not tested"))
        results += f", {len(report.skipped)} left for later tests by the download budget" * bool(report.skipped)
        backups = counted(len(repository.names()), "backup")
        report.summary = f"read {read}{backups} and the newest database; servers: {results}"

    @contextmanager
    def _metered(self) -> Iterator[MeteredStorage]:
        scratch, storage = self._state_path / "run/backup-test-blocks", self._repository.storage
        shutil.rmtree(scratch, ignore_errors=True)
        scratch.mkdir(mode=0o700)
        self._repository.storage = cast(Storage, meter := MeteredStorage(storage, scratch))
        try:
            yield meter
        finally:
            self._repository.storage = storage
            shutil.rmtree(scratch)
            if self._percent():
                self._rotation.downloads.append((time.time(), meter.downloaded))

    def _percent(self) -> int | None:
        order = self._order
        return None if order.test_scope == "full" else order.settings.budget_percent(order.access.destination)

    def _budget(self, verification: Verification) -> Budget | None:
        def size_of(id: str) -> int:
            return self._repository.index.size(block_name(id))

        if not (percent := self._percent()):
            return None
        days, now = self._order.settings.test_every_days, time.time()
        stored = sum(map(size_of, verification.blocks))
        monthly = download_budget.monthly_bytes(percent, stored, self._repository.manifest_sizes(), days)
        is_early = abs(now - self._rotation.advanced_at) < (days - 1) * DAY_S
        return Budget(self._rotation, monthly, days, now, size_of, self._order.test_scope == "due" and is_early)

    def _servers(self, manifest: Manifest, budget: Budget | None) -> list[Item]:
        servers = {one.id: one for one in manifest.items() if one.kind == "server"}
        if budget is None:
            return list(servers.values())
        blocks = {id: {one for blob in _disks(manifest, id) for one in blob.blocks.values()} for id in servers}
        chosen = budget.servers(blocks, self._order.failed, set(manifest.controller.blocks.values()))
        self._report.skipped = [id for id in servers if id not in chosen]
        self._report.notes += [
            f"{title(servers[id])} is larger than the download budget, so only `nova0 backup test` boots it"
            for id in budget.too_large
        ]
        return [servers[id] for id in chosen]

    def _test_database(self, name: str, manifest: Manifest) -> list[tuple[str, str, str]]:
        self._progress.stage("database")
        try:
            _open_database(self._repository, manifest, self._state_path)
        except Failure as error:
            effect = "the database cannot be opened"
            return [(self._key("database"), effect, f"{name}: {effect}: {error}")]
        return []

    def _boot(self, name: str, item: Item, meter: MeteredStorage, failures: list[tuple[str, str, str]]) -> ServerTest:
        before, report = meter.downloaded, self._report
        outcome = boot_test(self._client, self._repository, self._state_path, self._progress, name, item.id)
        self._results[outcome.result] += 1
        if self._order.settings.budget_percent(self._order.access.destination) and (
            outcome.result != "not tested" or meter.downloaded > before
        ):
            self._rotation.booted[item.id] = time.time()
        if outcome.result == "failed":
            effect = f"{title(item)} does not start"
            failures.append((item.id, effect, f"{effect} from backup {name}: {outcome.detail}"))
        elif outcome.result == "passed":
            report.passed.append(item.id)
        else:
            report.unproven[item.id] = Unproven(detail=outcome.detail)
            report.notes.append(f"{title(item)} was not tested: {outcome.detail}")
        return ServerTest(backup=name, server_id=item.id, result=outcome.result, detail=outcome.detail)

    def _key(self, fault: str) -> str:
        """Return the key of a fault. Each of a plan's rotated disks has its own."""
        return f"{fault} {self._repository.marker.id}" if self._order.access.other_repositories else fault


def _disks(manifest: Manifest, server_id: str) -> list[Blob]:
    volumes = (manifest.volumes[id].disk for id in manifest.volumes_of(server_id).values())
    return [*manifest.servers[server_id].disks.values(), *volumes]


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
