"""Validates lifecycle rules, and computes when they apply. `expiration.py` carries them out."""

from __future__ import annotations

import math
from collections.abc import Iterator

from nova0.controller.errors import AwsError
from nova0.controller.s3 import errors
from nova0.controller.s3.settings import STORAGE_CLASSES, Criteria, Lifecycle, LifecycleRule, Schedule, Settings
from nova0.controller.s3.tables import ObjectRow, UploadRow

DAY_S = 86_400
Deadline = tuple[float, str]  # It has a time and the ID of a rule.


def check(lifecycle: Lifecycle) -> None:
    """Raise AwsError unless all rules are valid."""
    ids = [rule.id for rule in lifecycle.rule]
    if len(set(ids)) < len(ids) or max(map(len, ids)) > 255:
        raise AwsError("InvalidArgument", "The ID of each rule must be unique, and can have at most 255 characters.")
    for rule in lifecycle.rule:
        _check_filter(rule)
        _check_actions(rule)


def enabled(settings: Settings) -> list[LifecycleRule]:
    return [rule for rule in settings.lifecycle.rule if rule.status == "Enabled"] if settings.lifecycle else []


def criteria(rule: LifecycleRule) -> Criteria:
    return rule.filter.all_of or rule.filter if rule.filter else Criteria(prefix=rule.prefix)


def has_size_limit(wanted: Criteria) -> bool:
    return bool(wanted.object_size_greater_than is not None or wanted.object_size_less_than is not None)


def matching(settings: Settings, row: ObjectRow) -> Iterator[LifecycleRule]:
    """Yield the enabled rules whose filter selects a version."""
    for rule in enabled(settings):
        wanted = criteria(rule)
        if (
            row.key.startswith(wanted.prefix or "")
            and (wanted.object_size_greater_than is None or row.size > wanted.object_size_greater_than)
            and (wanted.object_size_less_than is None or row.size < wanted.object_size_less_than)
            and all(row.attributes.tags.get(tag.key) == tag.value for tag in wanted.tag)
        ):
            yield rule


def after_days(start: float, days: int) -> float:
    """Add days to a time, and round the result up to midnight in UTC."""
    return (math.ceil(start / DAY_S) + days) * DAY_S


def due_at(schedule: Schedule | None, row: ObjectRow) -> float:
    """Return when an action applies to a latest version. Infinity means never."""
    if schedule and schedule.date:
        return schedule.date.timestamp()
    return after_days(row.modified_at, schedule.days) if schedule and schedule.days is not None else math.inf


def of_object(settings: Settings, row: ObjectRow) -> Deadline | None:
    """Return when a current version expires."""
    deadlines = [(due_at(rule.expiration, row), rule.id) for rule in matching(settings, row)] if row.is_current else []
    return min((one for one in deadlines if one[0] < math.inf), default=None)


def of_upload(settings: Settings, upload: UploadRow) -> Deadline | None:
    """Return when an unfinished upload is aborted."""
    deadlines = (
        (after_days(upload.created_at, abort.days_after_initiation), rule.id)
        for rule in enabled(settings)
        if (abort := rule.abort_incomplete_multipart_upload) and upload.key.startswith(criteria(rule).prefix or "")
    )
    return min(deadlines, default=None)


def _check_filter(rule: LifecycleRule) -> None:
    wanted, given = criteria(rule), rule.filter
    if given and (rule.prefix or (given.all_of and (given.prefix or given.tag or has_size_limit(given)))):
        raise errors.malformed("a rule has either Prefix or Filter, and a filter with And has no other element")
    if len({tag.key for tag in wanted.tag}) < len(wanted.tag):
        raise AwsError("InvalidRequest", "Two tags of a filter have the same key.")
    below = wanted.object_size_less_than
    if below is not None and below <= (wanted.object_size_greater_than or 0):
        raise AwsError("InvalidRequest", "ObjectSizeLessThan must be positive and exceed ObjectSizeGreaterThan.")
    removes_markers = rule.expiration and rule.expiration.expired_object_delete_marker
    if (removes_markers or rule.abort_incomplete_multipart_upload) and (wanted.tag or has_size_limit(wanted)):
        raise AwsError("InvalidRequest", "A rule for delete markers or unfinished uploads can filter only by prefix.")


def _check_actions(rule: LifecycleRule) -> None:
    current, noncurrent = rule.expiration, rule.noncurrent_version_expiration
    abort = rule.abort_incomplete_multipart_upload
    classes = [one.storage_class for one in rule.transition]
    classes += [one.storage_class for one in rule.noncurrent_version_transition]
    if not (current or noncurrent or abort or classes):
        raise AwsError("InvalidRequest", "A rule needs at least one action.")
    if 0 in (
        current and current.days,
        noncurrent and noncurrent.noncurrent_days,
        abort and abort.days_after_initiation,
    ):
        raise AwsError("InvalidArgument", "The number of days until an expiration must be positive.")
    for schedule in rule.transition:
        _check_schedule(schedule, None)
    if current:
        _check_schedule(current, current.expired_object_delete_marker)
    for name in set(classes) - set(STORAGE_CLASSES[2:]):
        raise errors.not_implemented(f"transitions to the storage class {name}")


def _check_schedule(schedule: Schedule, removes_markers: bool | None) -> None:
    count = (schedule.days is not None) + (schedule.date is not None) + bool(removes_markers)
    if count > 1 or (not count and removes_markers is None):
        raise errors.malformed("an action needs exactly one of Days, Date and ExpiredObjectDeleteMarker")
    if schedule.date and (schedule.date.timestamp() % DAY_S or schedule.date.timestamp() < 0):
        raise AwsError("InvalidArgument", "The date of a rule must be a midnight in UTC since 1970.")
