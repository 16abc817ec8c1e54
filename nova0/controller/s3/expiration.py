"""Carries out the lifecycle rules of all buckets. The active controller calls `run` every hour."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from msgspec import structs

from nova0.controller.db import slow_clock
from nova0.controller.db.base_table import now
from nova0.controller.db.store import Store
from nova0.controller.s3 import files, lifecycle, versions
from nova0.controller.s3.settings import MAX_RETAINED, STORAGE_CLASSES, LifecycleRule, NoncurrentSchedule, Settings
from nova0.controller.s3.tables import BucketRow, FileRow, ObjectRow, UploadRow

BATCH = 100
MAX_CLOCK_LEAD_S = 2 * 3600  # The slow clock advances once an hour.
MIN_TRANSITION_BYTES = 128 << 10
_EXPIRE = "expire"


def run(store: Store, state_dir: Path) -> None:
    """Apply all rules that are due. A system clock that jumps ahead does not make objects expire at once."""
    moment = min(now(), store.read(slow_clock.shown) + MAX_CLOCK_LEAD_S)
    for bucket in store.read(lambda: BucketRow.where("settings LIKE ?", '%"lifecycle"%', names=("name",))):
        position: tuple[str, int] | None = ("", versions.BEFORE_ALL)
        while position:
            due, position = store.read(partial(_scan, bucket.name, position, moment))
            if due:
                files.remove(store, state_dir, store.write(partial(_apply, bucket.name, due, moment)))
        for upload in store.read(partial(_overdue_uploads, bucket.name, moment)):
            files.remove(store, state_dir, store.write(partial(_abort, upload.id, moment)))


def _scan(name: str, position: tuple[str, int], moment: float) -> tuple[list[ObjectRow], tuple[str, int] | None]:
    """Return the versions of one batch for which an action is due, and the position of the next batch."""
    if not (bucket := BucketRow.one("name", name)) or not (rules := lifecycle.enabled(bucket.settings)):
        return [], None
    prefix = os.path.commonprefix([lifecycle.criteria(rule).prefix or "" for rule in rules])  # noqa: RUF071
    rows = versions.following(name, *max(position, (prefix, versions.BEFORE_ALL)), BATCH)
    due = [row for row in rows if _action(bucket.settings, row, moment)]
    return due, (rows[-1].key, rows[-1].ordinal) if rows and rows[-1].key.startswith(prefix) else None


def _apply(name: str, due: list[ObjectRow], moment: float) -> list[FileRow]:
    """Decide again and act, because the rules and the versions may have changed since the scan."""
    if not (bucket := BucketRow.one("name", name)):
        return []
    edit = versions.Edit(bucket)
    for scanned in due:
        row = versions.find(name, scanned.key, scanned.version_id)
        if not row or not (action := _action(bucket.settings, row, moment)):
            continue
        if action != _EXPIRE:
            row.set(attributes=structs.replace(row.attributes, storage_class=action))
        elif row.is_current:
            edit.delete_key(row.key)
        else:
            edit.remove(row)
    return edit.finish()


def _action(settings: Settings, row: ObjectRow, moment: float) -> str | None:
    """Return _EXPIRE, the storage class to which a version must move, or None."""
    if not (rules := list(lifecycle.matching(settings, row))):
        return None
    if row.is_marker and row.is_latest:
        is_due = any(_removes_marker(rule, row, moment) for rule in rules)
        return _EXPIRE if is_due and len(versions.newest(row.bucket, row.key, 2)) == 1 else None
    is_large = row.size >= MIN_TRANSITION_BYTES
    moving = [
        rule for rule in rules if row.data_id and (is_large or lifecycle.has_size_limit(lifecycle.criteria(rule)))
    ]
    if row.is_current:
        expires = any(lifecycle.due_at(rule.expiration, row) <= moment for rule in rules)
        due = [one.storage_class for rule in moving for one in rule.transition if lifecycle.due_at(one, row) <= moment]
    else:
        is_due_for = partial(_is_due, row, versions.count_newer(row, MAX_RETAINED + 1) - 1, moment)
        expires = any(is_due_for(rule.noncurrent_version_expiration) for rule in rules)
        due = [one.storage_class for rule in moving for one in rule.noncurrent_version_transition if is_due_for(one)]
    if expires:
        return _EXPIRE
    cheapest = max([row.attributes.storage_class, *due], key=STORAGE_CLASSES.index)
    return None if cheapest == row.attributes.storage_class else cheapest


def _removes_marker(rule: LifecycleRule, row: ObjectRow, moment: float) -> bool:
    is_explicit = rule.expiration and rule.expiration.expired_object_delete_marker
    return bool(is_explicit) or lifecycle.due_at(rule.expiration, row) <= moment


def _is_due(row: ObjectRow, newer_noncurrent: int, moment: float, schedule: NoncurrentSchedule | None) -> bool:
    if schedule is None or newer_noncurrent < (schedule.newer_noncurrent_versions or 0):
        return False
    return lifecycle.after_days(row.noncurrent_at or moment, schedule.noncurrent_days) <= moment


def _overdue_uploads(name: str, moment: float) -> list[UploadRow]:
    bucket = BucketRow.one("name", name)
    return [one for one in UploadRow.where("bucket = ?", name) if bucket and _is_overdue(bucket, one, moment)]


def _is_overdue(bucket: BucketRow, upload: UploadRow, moment: float) -> bool:
    deadline = lifecycle.of_upload(bucket.settings, upload)
    return deadline is not None and deadline[0] <= moment


def _abort(upload_id: str, moment: float) -> list[FileRow]:
    if not (upload := UploadRow.one("id", upload_id)):
        return []
    edit = versions.Edit(BucketRow.known("name", upload.bucket))
    if _is_overdue(edit.bucket, upload, moment):
        edit.abort(upload)
    return edit.finish()
