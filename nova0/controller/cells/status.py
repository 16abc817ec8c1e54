"""Describes the cells in the reports of other features."""

from __future__ import annotations

from nova0.controller.cells.tables import CellRow
from nova0.controller.db.sql.connection import Connection
from nova0.controller.health.issues import Issue
from nova0.controller.services import Services

_SERVERS_BY_CELL = """
    SELECT name, (SELECT count(*) FROM instance WHERE instance.cell = cell.name AND deleted_at IS NULL)
    FROM cell ORDER BY name
"""


def backup_notes(store: Connection) -> list[str]:
    """Name each cell, because a backup has none of its data. The store may have an older schema."""
    return [
        f"not in the backup: cell {name}, with {count} server{'s' * (count != 1)} and its volumes and networks; "
        "run `nova0 backup --all PATH` at that site"
        for name, count in (store.rows(_SERVERS_BY_CELL) if "cell" in store.table_names() else ())
    ]


def unreachable(services: Services) -> list[Issue]:
    """Return one health issue for each cell whose link is down. A cell reports the cells below it."""
    remedy = "check the link and the site's controller; see `nova0 cell list`"
    down = [cell for cell in services.store.read(CellRow.all) if not cell.is_up]
    return [
        Issue(f"cell {cell.name}", f"the cell is unreachable ({cell.error})", remedy, key="unreachable")
        for cell in down
    ]
