"""Stops the load balancers of expired projects, and starts them again when a project gets more time."""

from __future__ import annotations

from pathlib import Path

from nova0.controller.auth import expiry
from nova0.controller.balancer.placement import save_and_notify
from nova0.controller.balancer.tables import BalancerRow
from nova0.controller.balancer.tree import begin_revision
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.store import Store


def follow(store: Store, state_dir: Path) -> None:
    """Give a new revision to each load balancer whose project has expired or was extended."""

    def outdated() -> list[BalancerRow]:
        owners = ProjectRow.where("id IN (SELECT project_id FROM balancer)", names=("id", "extra"))
        expired = {row.id for row in owners if expiry.has_passed(row.extra)}
        rows = BalancerRow.where("TRUE", names=("id", "project_id", "is_suspended"))
        return [BalancerRow.known("id", row.id) for row in rows if row.is_suspended != (row.project_id in expired)]

    def switch() -> None:
        for row in outdated():
            row.is_suspended = not row.is_suspended
            begin_revision(row)
            save_and_notify(row)

    if store.read(outdated):
        store.write(switch)
