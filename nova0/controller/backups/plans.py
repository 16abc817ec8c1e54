"""Adds, changes and removes the plans. Only root may do that, because a backup contains every key of the cloud.

A function without `services` runs inside a transaction.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from nova0.controller.backups.tables import JobRow, PlanRow, PointRow
from nova0.controller.db.activity import records
from nova0.controller.db.activity.table import CANCELLED
from nova0.controller.db.base_table import now
from nova0.controller.db.identity_tables import CredentialRow
from nova0.controller.db.migrations import runner
from nova0.controller.db.sql.connection import Connection
from nova0.controller.db.store import Topic, notify
from nova0.controller.db.transfer.comparison import Comparison
from nova0.controller.errors import ApiError
from nova0.controller.identity.credentials import Vault, ec2_id
from nova0.controller.services import Services
from nova0.objects.backup_plan import MAX_DISKS, Access, Settings
from nova0.objects.errors import RecoveryRefused

MAX_PLANS = 10


def listed() -> list[PlanRow]:
    return PlanRow.where("TRUE ORDER BY created_at, id")


def of_repository(repository_id: str) -> PlanRow | None:
    return next((one for one in listed() if repository_id in (one.repository_id, *one.other_repositories)), None)


def check(id: str | None, destination: str, access_key: str = "", repository_id: str = "") -> None:
    """Raise RecoveryRefused unless a new plan, or the one with this ID, may use the destination."""
    others = [one for one in listed() if one.id != id]
    for one in others:
        if destination == one.destination or repository_id in (one.repository_id, *one.other_repositories):
            raise RecoveryRefused(f"plan {one.id[:8]} already uses {one.destination}: see `nova0 backup-plan set PLAN`")
    if len(others) >= MAX_PLANS:
        raise RecoveryRefused(f"a cloud can have {MAX_PLANS} plans that back up all of it: remove one")
    if access_key and CredentialRow.one("id", ec2_id(access_key)):
        raise RecoveryRefused("the access key belongs to this cloud, whose own buckets cannot hold its backups")


def add(services: Services, access: Access, settings: Settings, warning: str, more: Sequence[str] = ()) -> str:
    """Return the ID of the new plan. `warning` is about the place of the destination, and `more` about its files."""
    columns = _columns(services, access, warning, more)
    _check_settings(settings)

    def transaction() -> str:
        check(None, access.destination, repository_id=access.repository_id)
        notify(Topic.BACKUPS)
        return str(PlanRow.create(settings=settings, **columns).id)

    return services.store.write(transaction)


def change(
    services: Services, id: str, settings: Settings, access: Access | None, warning: str, more: Sequence[str] = ()
) -> None:
    """Replace the settings, and with `access` the destination. Another repository starts without a history."""
    columns = _columns(services, access, warning, more) if access else {}
    _check_settings(settings)

    def transaction() -> None:
        plan, moment = _known(id), now()
        if access:
            _change_repositories(plan, access)
        if settings.schedule().previous(moment) > plan.counted_from:  # The new time first applies tomorrow.
            with suppress(ValueError):
                if not plan.settings.schedule().is_due(plan.counted_from, moment):
                    PlanRow.change({"id": id}, counted_from=moment)
        PlanRow.change({"id": id}, settings=settings, **columns)

    services.store.write(transaction)


def forget_disk(id: str, repository_id: str) -> None:
    """Stop using one of a plan's rotated disks. Its backups stay on it."""
    disks = [(plan := _known(id)).repository_id, *plan.other_repositories]
    if repository_id not in disks:
        raise RecoveryRefused(f"the plan has no disk {repository_id}: its disks are {', '.join(disks)}")
    if len(disks) == 1:
        raise RecoveryRefused(f"disk {repository_id} is the plan's only disk: add another one first")
    disks.remove(repository_id)
    PlanRow.change({"id": id}, repository_id=disks[0], other_repositories=disks[1:])
    PointRow.delete().where(PointRow.plan_id == id, PointRow.repository_id == repository_id).execute()


def remove(id: str) -> None:
    """Remove a plan and stop its job. Its repository stays."""
    _known(id).delete_instance()
    _forget_history(id)


def pause() -> None:
    """Pause all plans of a database that is being restored, so that none replaces good backups with empty ones."""
    for job in JobRow.where("finished_at IS NULL"):
        records.end(job.uuid, CANCELLED, "the database was restored")
        job.delete_instance()
    PlanRow.update(is_paused=True).execute()


def resume() -> int:
    """End the pause, and return the number of plans that it had affected."""
    notify(Topic.BACKUPS)
    return PlanRow.change({"is_paused": True}, is_paused=False)


def access_of(plan: PlanRow, state_dir: Path) -> Access | None:
    """Return None if the credential key is lost or damaged."""
    return _unsealed(state_dir, plan.sealed_access, plan.repository_id, plan.other_repositories)


def stored_access(store: Connection, state_dir: Path) -> list[Access]:
    """Return the access of all plans, from a database that a running controller of an earlier release may still use."""
    if PlanRow._meta.table_name not in store.table_names():
        return []
    others = "'[]'" if runner.pending(store) else "other_repositories"
    rows = store.rows(f"SELECT sealed_access, repository_id, {others} FROM cloud_backup_plan ORDER BY created_at, id")  # noqa: S608
    return [found for sealed, id, more in rows if (found := _unsealed(state_dir, sealed, id, json.loads(more)))]


def _unsealed(state_dir: Path, sealed: str, repository_id: str, others: list[str]) -> Access | None:
    with suppress(ApiError):
        if text := Vault(state_dir).opened(sealed):
            access = msgspec.json.decode(text, type=Access)
            return replace(access, repository_id=repository_id, other_repositories=tuple(others))
    return None


def carry_over(comparison: Comparison) -> Iterator[str]:
    """Keep the plans as they were before the restore, so that no backup goes to a former destination."""
    before = {one.id: one.destination for one in listed()}
    for table in (PlanRow, JobRow, PointRow):
        table.delete().execute()
        for row in comparison.later(table):
            table.create(**row.__data__)
    after = {one.id: one.destination for one in listed()}
    yield from (f"backups no longer go to {place}" for id, place in before.items() if after.get(id) != place)
    yield from (f"backups go to {place}" for id, place in after.items() if before.get(id) != place)


def _change_repositories(plan: PlanRow, access: Access) -> None:
    if len(ids := access.repository_ids()) > MAX_DISKS:
        raise RecoveryRefused(f"a plan can rotate {MAX_DISKS} disks: remove one with --forget-disk")
    for repository_id in ids:
        check(plan.id, access.destination, repository_id=repository_id)
    if {plan.repository_id, *plan.other_repositories}.isdisjoint(ids):
        _forget_history(plan.id)
        PlanRow.change({"id": plan.id}, succeeded_at=0.0)


def _columns(services: Services, access: Access, warning: str, more: Sequence[str]) -> dict[str, Any]:
    return {
        "destination": access.destination,
        "repository_id": access.repository_id,
        "is_encrypted": bool(access.recovery_key),
        "sealed_access": Vault(services.state_dir).sealed(msgspec.json.encode(access).decode()),
        "warning": warning,
        "destination_warnings": list(more),
        "other_repositories": list(access.other_repositories),
    }


def _check_settings(settings: Settings) -> None:
    try:
        settings.schedule()
    except ValueError as error:
        raise RecoveryRefused(str(error)) from None


def _known(id: str) -> PlanRow:
    if plan := PlanRow.one("id", id):
        return plan
    raise RecoveryRefused(f"there is no plan {id}")


def _forget_history(id: str) -> None:
    for job in JobRow.where("plan_id = ? AND finished_at IS NULL", id):
        records.end(job.uuid, CANCELLED, "the plan was changed or removed")
    for table in (JobRow, PointRow):
        table.delete().where(table.plan_id == id).execute()
    notify(Topic.BACKUPS)
