"""Keeps a restore from giving instances rights that were withdrawn after the backup."""

from __future__ import annotations

from collections.abc import Iterator

from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.transfer.comparison import Comparison
from nova0.controller.iam.tables import EntityRow


def carry_over(comparison: Comparison) -> Iterator[str]:
    """Keep all of IAM in its later state, because a new policy can withdraw a right just as a deletion can."""
    for old, new in comparison.pairs(EntityRow, "id"):
        if new is None or new.data != old.data:
            old.delete_instance()
            yield f"IAM {old.kind} {old.name} {'keeps its later settings' if new else 'stays deleted'}"
    for row in comparison.later(EntityRow):
        if ProjectRow.one("id", row.project_id):
            EntityRow.put(**row.__data__)
