"""Finds the nearly full disks of controllers, hosts, pools and guests."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.health.issues import Issue
from nova0.controller.services import Services
from nova0.objects.diagnostics import FileSystem
from nova0.objects.volume import Pool
from nova0.system import free_space

GIB = 1 << 30
# A disk becomes an issue above this share with less than this free space, and remains one within the second limits.
BEGINS, REMAINS = (0.90, 20 * GIB), (0.85, 30 * GIB)
MAX_ISSUES_PER_SERVER = 4
MAX_UNSEEN_S = 900.0  # A guest's issue outlasts a reboot, a migration or a restart of its host's agent.
FACT = "full_disks"
_CONTROLLER, _STORAGE = "/controller", "/storage"  # The other sources are the names of hosts and the IDs of servers.


class StorageReport(msgspec.Struct):
    """The part of a host's stored report that describes its storage."""

    disk_gb: int = 0
    disk_free_gb: int = 0
    shared_storage: str = ""
    pools: tuple[Pool, ...] = ()


def check(services: Services) -> list[Issue]:
    """Return one issue for each nearly full disk."""
    return services.usage.full_disks() if services.usage else []


def storage_reports() -> dict[str, StorageReport]:
    """Return in a transaction what each host has reported of its storage. A fenced host's report is out of date."""
    found = {}
    for host, text in DATABASE.rows("SELECT host, state FROM host WHERE NOT forced_down ORDER BY host"):
        with suppress(msgspec.MsgspecError, RecursionError):  # `nova0 doctor` names a host whose report is unreadable.
            found[host] = msgspec.json.decode(text, type=StorageReport)
    return found


def is_full(used: int, total: int, was_full: bool) -> bool:
    share, free = REMAINS if was_full else BEGINS
    return total > 0 and used >= share * total and total - used < free


class FullDisks:
    """Remembers the current issues. The store has a copy, so that a restart or a failover does not end them."""

    def __init__(self, store: Store, state_dir: Path, host: str) -> None:
        self._store, self._state_dir, self._host = store, state_dir, host
        self._issues: dict[str, list[Issue]] = {}
        self._stored: dict[str, list[Issue]] = {}
        self._unseen_since: dict[str, float] = {}

    def load(self) -> None:
        row, self._stored = self._store.read(lambda: FactRow.one("name", FACT)), {}
        with suppress(msgspec.ValidationError):
            self._stored = msgspec.convert(row.value if row else {}, dict[str, list[Issue]])
        self._issues = {source: [_keyed(one) for one in some] for source, some in self._stored.items()}

    def save(self) -> None:
        """Write the issues if they have changed, apart from the figures in their titles. Raise StoreUnavailable."""
        issues = {source: [replace(one, title="") for one in some] for source, some in self._issues.items()}
        if issues != self._stored:
            self._store.write(lambda: FactRow.put(name=FACT, value=msgspec.to_builtins(issues)))
            self._stored = issues

    def current(self) -> list[Issue]:
        """Examine the controller's disk and the pools, and return all issues."""
        own = FileSystem.of("", os.statvfs(self._state_dir))
        self._update(_CONTROLLER, [(_state_issue(self._host), own.used_bytes, own.total_bytes)])
        self._update(_STORAGE, _storage(self._store.read(storage_reports), self._has_full_state_disk))
        return list({_identity(one): one for some in self._issues.values() for one in some}.values())

    def observe_host(self, host: str, file_systems: Iterable[FileSystem]) -> None:
        self._update(host, [(_state_issue(host), one.used_bytes, one.total_bytes) for one in file_systems])

    def observe_server(
        self, host: str, server: str, file_systems: tuple[FileSystem, ...], volumes: Mapping[str, str]
    ) -> None:
        """Update the issues of a server whose host has answered. `volumes` maps its attachments to their volumes."""
        if not file_systems:
            now = time.monotonic()
            if server in self._issues and now - self._unseen_since.setdefault(server, now) > MAX_UNSEEN_S:
                self._update(server, [])
            return
        disks, known = [], {issue.key for issue in self._issues.get(server, ())}
        for one in file_systems:
            issue = _guest_issue(host, server, one.path, volumes.get(one.attachment_id or ""))
            if (one.can_grow or issue.key in known) and one.attachment_id in (None, *volumes):
                disks.append((issue, one.used_bytes, one.total_bytes))
        self._update(server, disks, MAX_ISSUES_PER_SERVER)

    def retain(self, sources: set[str]) -> None:
        """Forget the issues of all other hosts and servers."""
        for source in self._issues.keys() - sources - {_CONTROLLER, _STORAGE}:
            self._update(source, [])

    def _update(self, source: str, disks: list[tuple[Issue, int, int]], limit: int | None = None) -> None:
        before = set(map(_identity, self._issues.pop(source, ())))
        self._unseen_since.pop(source, None)
        full = [
            replace(
                one, title=f"{one.title} is {'nearly ' * (used < total)}full: {free_space.amount(total - used)} free"
            )
            for one, used, total in disks
            if is_full(used, total, _identity(one) in before)
        ]
        if full:
            self._issues[source] = full[:limit]

    def _has_full_state_disk(self, host: str) -> bool:
        return any(_identity(one) == _identity(_state_issue(host)) for some in self._issues.values() for one in some)


def _identity(issue: Issue) -> tuple[str, str]:
    return issue.server or issue.host, issue.key


def _keyed(issue: Issue) -> Issue:
    """Use the text as the key. It has no figure, and the stored issues of release 0.4.0 have nothing else."""
    return replace(issue, key=issue.what)


def _issue(host: str, disk: str, title: str, remedy: str, server: str = "") -> Issue:
    return Issue(host, what := f"{disk} is nearly full", remedy, server, key=what, title=title)


def _state_issue(host: str) -> Issue:
    remedy = "enlarge it, or free space with `nova0 image rm NAME`, `nova0 volume rm VOLUME` or `nova0 migrate SERVER`"
    return _issue(host, "the disk of the state directory", f"The disk of {host}", remedy)


def _guest_issue(host: str, server: str, path: str, volume: str | None) -> Issue:
    if volume:
        what, command = f"the file system {path} on volume {volume}", f"nova0 volume extend {volume} GIB"
    else:
        what, command = f"the file system {path}", f"nova0 resize {server} --disk SIZE"
    return _issue(
        host,
        what,
        f"The file system {path} of server {server[:8]}",
        f"delete files in the server, or run `{command}`",
        server,
    )


def _storage(
    reports: dict[str, StorageReport], has_full_state_disk: Callable[[str], bool]
) -> list[tuple[Issue, int, int]]:
    """Return the pools and the shared storage, with used and total bytes. A shared one appears under its first host."""
    found: dict[object, tuple[Issue, int, int]] = {}

    def add(key: object, issue: Issue, total_gb: int, free_gb: int) -> None:
        found.setdefault(key, (issue, (total_gb - free_gb) * GIB, total_gb * GIB))

    for host, report in reports.items():
        if report.shared_storage:
            issue = _issue(
                host, "the shared storage", "The shared storage", "enlarge it, or delete servers with `nova0 rm SERVER`"
            )
            add(report.shared_storage, issue, report.disk_gb, report.disk_free_gb)
        for pool in report.pools:
            is_state_disk = pool.on_state_disk
            if is_state_disk is None:  # For an older host, one issue stands for two disks only while both are full.
                is_state_disk = pool.driver == "file" and pool.total_gb == report.disk_gb and has_full_state_disk(host)
            if not (is_state_disk or pool.driver == "lvm"):  # These have issues of their own.
                remedy = "enlarge it, or free space with `nova0 volume rm VOLUME` or `nova0 volume migrate VOLUME`"
                issue = _issue(host, f"the volume pool {pool.backend}", f"Volume pool {pool.backend} of {host}", remedy)
                add(pool.shared or (host, pool.backend), issue, pool.total_gb, pool.free_gb)
    return list(found.values())
